package shard

import (
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/base/level"
)

// Retention takes no young entry when the clocks step ahead, whichever leader sees that first. Idle time is no step.
func TestAgesHoldWhenClocksStep(t *testing.T) { onFakeClock(t, testAgesHoldWhenClocksStep) }

func testAgesHoldWhenClocksStep(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	var offsetMS atomic.Int64
	start := time.Now()
	c.tune = func(id string, cfg *Config) {
		withStreams(id, cfg)
		cfg.Clock = func() int64 { return 1_800_000_000_000 + time.Since(start).Milliseconds() + offsetMS.Load() }
		cfg.Level = func() uint8 { return level.AgesOutlastSteps }
	}
	c.startAll()
	name := streamNames(1)[0]
	c.write(c.ids, "XADD", name, "*", "f", "v")
	c.write(c.ids, "XCFGSET", name, "TRIM-MAXAGE", "60s")
	want := func(when string, up []string, after time.Duration, length string) {
		t.Helper()
		c.write(up, "XLEN", name)
		time.Sleep(after)
		if got := c.write(up, "XLEN", name); got != length {
			t.Fatalf("%s: XLEN is %q, want %q", when, got, length)
		}
		c.converge(up...)
	}
	offsetMS.Add(2 * hourMS)
	want("after a step", c.ids, 2*time.Second, ":1\r\n")

	old := c.leader().id
	c.stop(old)
	offsetMS.Add(2 * hourMS)
	want("after a step during a failover", c.others(old), 2*time.Second, ":1\r\n")

	for _, id := range c.others(old) {
		c.stop(id)
	}
	offsetMS.Add(2 * hourMS)
	for _, id := range c.ids {
		c.start(id)
	}
	want("after a start with wrong clocks", c.ids, 2*time.Second, ":1\r\n")
	want("at its true age", c.ids, time.Minute, ":0\r\n")
}
