package shard

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// onFakeClock runs a test in a bubble of package synctest. Time passes there only while all goroutines wait. So replicas
// have the timeouts of production, a fault may last for minutes, and a busy machine makes no timer run out.
//
// Three rules follow:
//
//   - A loop must wait for something, or time stands still and the test hangs; see backOff.
//   - Work takes no time, so a test that has to strike in the middle of some work needs a hook, or the real clock.
//   - The test must not call t.Parallel, and uses runOnFakeClock in place of t.Run.
func onFakeClock(t *testing.T, test func(*testing.T)) {
	t.Helper()
	emptyPools()
	defer emptyPools()
	synctest.Test(t, test)
}

// runOnFakeClock is t.Run for a subtest with a fake clock of its own.
func runOnFakeClock(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { onFakeClock(t, test) })
}

// emptyPools empties every sync.Pool, which takes two collections. Pebble keeps channels in pools, and a channel
// must not pass into or out of a bubble.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

// backOff pauses a client whose call has failed. A replica refuses a call at once, so a client that retried without a
// pause would stop the fake clock, and the election that it waits for would never come.
func backOff(err error) {
	if err != nil {
		time.Sleep(netTrip)
	}
}

// hurry suits a cluster to the real clock: its timers are short, and its network has no delay.
func (c *testCluster) hurry() {
	c.timing = Timing{Heartbeat: 150 * time.Millisecond, CommitTimeout: 20 * time.Millisecond, Watch: 50 * time.Millisecond}
	c.net.delay = 0
}
