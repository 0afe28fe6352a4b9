package shard

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/protocol/call"
	"millrace/raftlog/disk/crashfs"
)

// TestDuePowerCut cuts the power at each sync while entries are promoted and others become dead letters. After each
// cut the work goes on, and nothing is missing or there twice.
func TestDuePowerCut(t *testing.T) {
	const entries = 600 // more than one _DUE takes
	key := streamNames(1)[0]
	dead := "{" + key + "}:dead"
	var nowMS atomic.Int64
	nowMS.Store(1_000_000)
	start := func(t *testing.T, fs vfs.FS) *testCluster {
		c := newTestCluster(t, "a")
		c.fsOf = func(string) vfs.FS { return fs }
		c.tune = func(id string, cfg *Config) { withStreams(id, cfg); cfg.Clock = nowMS.Load }
		c.startAll()
		return c
	}
	finish := func(t *testing.T, c *testCluster) {
		c.eventually("nothing is pending or scheduled", func() bool {
			return c.read("XPENDING", key, "g", "-", "+", "1")+c.read("XSCHED", "LIST", key) == "*0\r\n*0\r\n"
		})
		if got := c.read("XLEN", key) + c.read("XLEN", dead); got != fmt.Sprintf(":%d\r\n:%d\r\n", 2*entries, entries) {
			t.Errorf("entries and letters: %q", got)
		}
	}

	var mu sync.Mutex
	var clones []vfs.FS
	mem, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(79, 80))
	onFakeClock(t, func(t *testing.T) {
		c := start(t, crashfs.Wrap(mem, func(string) {
			mu.Lock()
			defer mu.Unlock()
			if nowMS.Load() > 1_000_000 {
				clones = append(clones, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * rng.IntN(3), RNG: rng}))
			}
		}))
		write := func(line string) { c.leader().mustDo(t, call.Write, strings.Fields(line)...) }
		for range entries {
			write("XADD " + key + " * f v")
			write("XADD " + key + " DELAY 100 * f v")
		}
		write("XGROUP CREATE " + key + " g 0")
		write("XGROUP CFGSET " + key + " g ACK-TIMEOUT 100 MAX-DELIVERIES 1 DEAD-LETTER " + dead)
		write("XREADGROUP GROUP g c STREAMS " + key + " >")
		nowMS.Add(1000)
		finish(t, c)
		c.stop("a")
	})
	if len(clones) < 3 {
		t.Fatalf("only %d syncs", len(clones))
	}
	for i, fs := range clones {
		runOnFakeClock(t, fmt.Sprint(i), func(t *testing.T) {
			if err := diagnose(fs); err != nil {
				t.Error(err)
			}
			finish(t, start(t, fs))
		})
	}
}
