package shard

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestStampReportsJumps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var nodeMS int64
		c := newShardClock(func() int64 { return nodeMS }, newStopwatch())
		for _, step := range []struct{ passedMS, nodeMS, wantMS int64 }{
			{1000, 50_000, 2 * maxSkewMS},
			{200, 50_200, 0},
			{100, 59_300, 9000},
			{600, 50_900, 0}, // the shard's clock stands still
			{100, 59_900, 500},
			{100, 60_003, 0},
			{100, 60_106, 6}, // small jumps add up
		} {
			time.Sleep(time.Duration(step.passedMS) * time.Millisecond)
			nodeMS = step.nodeMS
			if _, got := c.stamp(); got != step.wantMS {
				t.Errorf("%+v: the jump is %d", step, got)
			}
		}
		nodeMS += hourMS
		c.heard(nodeMS - 10_000)
		time.Sleep(time.Second)
		nodeMS += 1070
		if _, got := c.stamp(); got != 10_070 {
			t.Errorf("a new leader whose clock is 10,070 ms ahead of the old one's reports a jump of %d", got)
		}
	})
}

func TestJumpOfARecord(t *testing.T) {
	for _, tc := range []struct {
		name   string
		record Record
		want   int64
	}{
		{"none", Record{NowMS: 9000}, 0},
		{"measured", Record{NowMS: 9000, JumpMS: 500}, 500},
		{"at most the advance", Record{NowMS: 1200, JumpMS: 500}, 200},
		{"behind the shard's clock", Record{NowMS: 900, JumpMS: 500}, 0},
	} {
		if got := jumpOf(&tc.record, 1000); got != tc.want {
			t.Errorf("%s: %d, want %d", tc.name, got, tc.want)
		}
	}
}

// A RATE gives no token when all clocks are set ahead by more than its period, whether the leader or its successor sees that first.
func TestRateHoldsWhenClocksJump(t *testing.T) { onFakeClock(t, testRateHoldsWhenClocksJump) }

func testRateHoldsWhenClocksJump(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	var offsetMS atomic.Int64
	start := time.Now()
	c.tune = func(id string, cfg *Config) {
		withStreams(id, cfg)
		cfg.Clock = func() int64 { return 1_000_000 + time.Since(start).Milliseconds() + offsetMS.Load() }
		cfg.Level = func() uint8 { return 4 }
	}
	c.startAll()
	name := streamNames(1)[0]
	c.write(c.ids, "XGROUP", "CREATE", name, "g", "0", "MKSTREAM", "RATE", "2/1h")
	for i := range 5 {
		c.write(c.ids, "XADD", name, "*", "job", fmt.Sprint(i))
	}
	up := c.ids
	want := func(when string, n int) {
		t.Helper()
		reply := c.write(up, "XREADGROUP", "GROUP", "g", "c", "STREAMS", name, ">")
		if got := strings.Count(reply, "job"); got != n {
			t.Fatalf("%s: %d deliveries, want %d", when, got, n)
		}
	}
	want("at first", 2)
	offsetMS.Add(2 * hourMS)
	want("after a jump", 0)
	c.converge()

	old := c.leader().id
	c.stop(old)
	offsetMS.Add(2 * hourMS)
	up = c.others(old)
	want("after a jump during a failover", 0)
	c.converge(up...)
}
