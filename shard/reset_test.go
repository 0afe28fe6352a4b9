package shard

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
)

// aheadCluster is a cluster whose clocks can be set ahead together.
type aheadCluster struct {
	*testCluster
	offsetMS atomic.Int64
	heardMS  atomic.Int64 // how far the readings of the other clocks are ahead of that
	level    atomic.Uint32
	names    []string
}

func newAheadCluster(t *testing.T) *aheadCluster {
	c := &aheadCluster{testCluster: newTestCluster(t, "a", "b", "c"), names: streamNames(3)}
	c.level.Store(level.TimeResets)
	start := time.Now()
	c.tune = func(id string, cfg *Config) {
		smallLogs(60)(id, cfg)
		withStreams(id, cfg)
		cfg.Clock = func() int64 { return 1_000_000 + time.Since(start).Milliseconds() + c.offsetMS.Load() }
		cfg.ClockOf = func(string) (int64, bool) { return cfg.Clock() + c.heardMS.Load(), true }
		cfg.Level = func() uint8 { return uint8(c.level.Load()) }
	}
	c.startAll()
	return c
}

// slip adds an entry while the clocks are an hour ahead, and returns the reply.
func (c *aheadCluster) slip(among ...string) string {
	c.offsetMS.Store(hourMS)
	time.Sleep(time.Second) // until the leader has compared the clocks
	defer time.Sleep(time.Second)
	defer c.offsetMS.Store(0)
	return c.write(among, "XADD", c.names[0], "*", "f", "v")
}

func (c *aheadCluster) reset(t *testing.T, among ...string) {
	t.Helper()
	if got := c.leader(among...).mustDo(t, call.Admin, "RESETTIME"); got != "+OK\r\n" {
		t.Fatalf("the reset answers %q", got)
	}
}

// wantRunning checks that a key expires in time, and that no replica is ahead.
func (c *aheadCluster) wantRunning(t *testing.T, when string) {
	t.Helper()
	c.write(c.ids, "SET", c.names[1], "v", "PX", "500")
	time.Sleep(time.Second)
	if got := c.write(c.ids, "SET", c.names[1], "v", "NX", "PX", "1"); got != "+OK\r\n" {
		t.Fatalf("%s, a key has not expired: %q", when, got)
	}
	time.Sleep(time.Second)
	c.converge()
	for id, n := range c.nodes {
		if ms := n.shard.Status().AheadMS; ms != 0 {
			t.Errorf("%s, %s is %d ms ahead", when, id, ms)
		}
	}
}

func TestResetTime(t *testing.T) { onFakeClock(t, testResetTime) }

func testResetTime(t *testing.T) {
	c := newAheadCluster(t)
	first := c.slip(c.ids...)
	if ms := c.leader().shard.Status().AheadMS; ms < hourMS-2000 || ms > hourMS {
		t.Fatalf("the leader is %d ms ahead", ms)
	}
	c.level.Store(level.TimeResets - 1)
	if got := c.leader().mustDo(t, call.Admin, "RESETTIME"); !strings.Contains(got, "feature level") {
		t.Errorf("at a lower level, the reset answers %q", got)
	}
	c.level.Store(level.TimeResets)
	c.reset(t)
	c.reset(t)
	c.wantRunning(t, "after the reset")
	if got, want := c.write(c.ids, "XADD", c.names[0], "*", "f", "v"), strings.Replace(first, "-0", "-1", 1); got != want {
		t.Errorf("the next ID is %q, want %q", got, want)
	}
	view, err := c.leader().shard.BackupView()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	if !strings.Contains(first, fmt.Sprint(view.ClockMS, "-")) {
		t.Errorf("a backup of the moment %d would have the entry %q", view.ClockMS, first)
	}
}

// A replica that is elected before it has applied the reset does not bring the old time back.
func TestResetSurvivesCrashes(t *testing.T) { onFakeClock(t, testResetSurvivesCrashes) }

func testResetSurvivesCrashes(t *testing.T) {
	c := newAheadCluster(t)
	for range 3 {
		c.slip(c.ids...)
		c.converge()
		old := c.leader().id
		c.reset(t)
		c.stop(old) // the others have the record, and may not know that it is committed
		c.leader(c.others(old)...)
		c.start(old)
		c.wantRunning(t, "after a failover")
	}
}

func TestResetComesWithASnapshot(t *testing.T) { onFakeClock(t, testResetComesWithASnapshot) }

func testResetComesWithASnapshot(t *testing.T) {
	c := newAheadCluster(t)
	c.slip(c.ids...)
	c.converge()
	away := c.others(c.leader().id)[0]
	had := c.nodes[away].shard.Applied()
	c.net.isolate(away, c.ids, true, true)
	rest := c.others(away)
	c.reset(t, rest...)
	for i := range 300 {
		c.write(rest, "SET", c.names[2], fmt.Sprint(i))
	}
	c.truncated(c.leader(rest...).id, had+1)
	c.net.isolate(away, c.ids, false, true)
	c.wantRunning(t, "after a snapshot")
	if c.nodes[away].shard.Status().SnapshotsStaged == 0 {
		t.Error("the replica has got no snapshot")
	}
}

// A reset right after the clocks were set waits until the leader has read them again.
func TestResetWithOldReadings(t *testing.T) { onFakeClock(t, testResetWithOldReadings) }

func testResetWithOldReadings(t *testing.T) {
	c := newAheadCluster(t)
	c.heardMS.Store(hourMS)
	time.Sleep(time.Second)
	c.write(c.ids, "XADD", c.names[0], "*", "f", "v")
	time.AfterFunc(time.Second, func() { c.heardMS.Store(0) })
	c.reset(t)
	c.wantRunning(t, "after the reset")
}

// A read alone moves the time of an idle shard ahead. Its reset leaves no trace in the IDs.
func TestResetOfAnIdleShard(t *testing.T) { onFakeClock(t, testResetOfAnIdleShard) }

func testResetOfAnIdleShard(t *testing.T) {
	c := newAheadCluster(t)
	c.write(c.ids, "SET", c.names[2], "v")
	c.offsetMS.Store(hourMS)
	time.Sleep(time.Second)
	c.leader().mustDo(t, call.Read, "GET", c.names[2])
	c.offsetMS.Store(0)
	time.Sleep(time.Second)
	if !c.leader().shard.StandsStill() {
		t.Fatal("the time does not stand still")
	}
	c.reset(t)
	c.wantRunning(t, "after the reset")
	if got := c.write(c.ids, "XADD", c.names[0], "*", "f", "v"); !strings.Contains(got, "\n10") {
		t.Errorf("an entry gets the ID %q", got)
	}
}
