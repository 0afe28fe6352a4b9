package shard

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/raftlog/disk"
	"millrace/shard/internal/format"
)

// sampled waits until all replicas have a sample at the same index above after, and returns the nodes
// whose sample differs from that of the first one. look is called for each replica meanwhile.
func (c *testCluster) sampled(after uint64, look func(*Shard)) (differ []string) {
	c.t.Helper()
	c.eventually("a sample on all replicas", func() bool {
		var newest []Digest
		for _, id := range c.ids {
			look(c.nodes[id].shard)
			if all := c.nodes[id].shard.Samples(); len(all) > 0 && all[len(all)-1].Index > after {
				newest = append(newest, all[len(all)-1])
			}
		}
		if len(newest) < len(c.ids) || slices.ContainsFunc(newest, func(d Digest) bool { return d.Index != newest[0].Index }) {
			return false
		}
		for i, d := range newest {
			if d != newest[0] {
				differ = append(differ, c.ids[i])
			}
		}
		return true
	})
	return differ
}

// A replica with other data shows it after a few records: in a new window of the clock, when the shard is idle,
// and after an election.
func TestSamples(t *testing.T) { onFakeClock(t, testSamples) }

func testSamples(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.tune = func(_ string, cfg *Config) { cfg.DigestEvery = 1 << 14 }
	c.startAll()
	if differ := c.sampled(0, func(*Shard) {}); differ != nil {
		t.Fatalf("%v differ from the start", differ)
	}
	n := c.nodes["c"]
	if err := n.state.Set(n.machine.valueKey([]byte("other"), 0), []byte("data"), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	count := 0
	for _, step := range []struct {
		name string
		do   func()
		look func(*Shard)
	}{
		{"a new window", func() { c.clock.Add(sampleWindowMS); c.count(&count, 2) }, func(*Shard) {}},
		{"idle", func() { c.count(&count, 2) }, (*Shard).SampleIfIdle},
		{"an election", func() { c.leader().shard.Restart() }, func(*Shard) {}},
	} {
		c.converged()
		before := c.leader().shard.Applied()
		step.do()
		if differ := c.sampled(before, step.look); !slices.Equal(differ, []string{"c"}) {
			t.Errorf("%s: %v differ", step.name, differ)
		}
	}
}

// converged waits until all replicas have applied the leader's log, whatever their states are.
func (c *testCluster) converged() {
	c.eventually("the same index on all", func() bool {
		last := c.leader().shard.Probe().LastIndex
		return !slices.ContainsFunc(c.ids, func(id string) bool { return c.nodes[id].shard.Applied() != last })
	})
}

// A start takes no sample in the old windows that it replays, and an idle shard takes one only.
func TestSamplesAreFew(t *testing.T) { onFakeClock(t, testSamplesAreFew) }

func testSamplesAreFew(t *testing.T) {
	c := newTestCluster(t, "a")
	c.fsOf = func(string) vfs.FS { return vfs.NewCrashableMem() }
	c.tune = func(_ string, cfg *Config) { cfg.DigestEvery = 1 << 14 }
	c.startAll()
	c.leader().mustDo(t, call.Write, "APPEND", "k", "v")
	if c.leader().shard.digests.samples.wg.Wait(); len(c.leader().shard.Samples()) > 0 {
		t.Error("an only replica has taken a sample")
	}
	if err := c.leader().shard.AddNonvoter(background(t), "b", 0); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		c.leader().mustDo(t, call.Write, "APPEND", "k", "v")
		c.clock.Add(sampleWindowMS)
	}
	c.crash("a")
	s := c.leader().shard
	c.sampled(20, func(*Shard) {})
	for range 5 {
		s.SampleIfIdle()
		s.digests.samples.wg.Wait()
	}
	if got := s.Samples(); len(got) != 1 {
		t.Errorf("%d samples, want only that of the election", len(got))
	}
	old := format.Position{Term: 2, ClockMS: c.clock.Load() - sampleWindowMS}
	if (&sampler{shared: s.shared}).note(format.Position{Term: 1}, old) {
		t.Error("a sample is due at an old record")
	}
}

// Each sample of a large state is bounded, and together they cover all of it.
func TestSampleOfLargeState(t *testing.T) {
	st, err := disk.Open("state", disk.Options{Name: "state", NoWAL: true, FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	const slots, valueBytes, limit = 3, 1000, 2000
	s := &sampler{limit: limit, shared: newShared(&Config{ID: testShard, State: st.DB, LastSlot: slots - 1})}
	for slot := range uint16(slots) {
		key, _ := kv.SlotBounds(slot, slot)
		err = errors.Join(err, st.Set(append(key, 0xff), make([]byte, valueBytes), pebble.NoSync))
	}
	starts := map[uint64]bool{}
	for index := uint64(1); len(starts) < slots && index < 20; index++ {
		err = errors.Join(err, st.Set(s.appliedKey, format.Position{Index: index, Term: 1, Shard: testShard}.Encode(), pebble.NoSync))
		it, err2 := st.NewIter(nil)
		if err != nil || err2 != nil {
			t.Fatal(err, err2)
		}
		got, size, err := s.read(t.Context(), it)
		if err != nil || got.Index != index || size < limit || size >= limit+valueBytes {
			t.Errorf("%+v of %d bytes, %v", got, size, err)
		}
		starts[got.Part] = true
		it.Close()
	}
	if len(starts) != slots {
		t.Errorf("samples began at %v", starts)
	}
}
