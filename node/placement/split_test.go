package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// split splits a shard before slot at, as the controller does.
func (m *meta) split(t fataler, shard uint32, at uint16) {
	t.Helper()
	s := m.Map().Shard(shard)
	m.must(t, "SHARD.SPLIT", fmt.Sprint(shard), fmt.Sprint(s.Version), fmt.Sprint(at))
	end := End{At: at, Heir: m.Map().Shard(shard).Heir}
	m.must(t, end.argv(shard, s.Replicas)...)
}

// layout shows the shards and their slots, and the ended shards.
func layout(m *Map) string {
	var b strings.Builder
	for _, s := range m.Shards {
		fmt.Fprintf(&b, "%d:%d-%d ", s.ID, s.First, s.Last)
	}
	for _, e := range m.Ended {
		fmt.Fprintf(&b, "%d→%d ", e.ID, e.Heir)
	}
	return strings.TrimSpace(b.String())
}

func TestSplit(t *testing.T) {
	m := newCluster(t, 2, 2, "a", "b", "c")
	m.must(t, "SHARD.FOUNDED", "1")
	m.must(t, "SHARD.FOUNDED", "2")
	m.split(t, 1, 4096)
	if got, want := layout(m.Map()), "3:0-4095 4:4096-8191 2:8192-16383 1→3"; got != want {
		t.Fatalf("%s, want %s", got, want)
	}
	tab := NewTable(m.Map())
	for slot, want := range map[uint16]uint32{0: 3, 4095: 3, 4096: 4, 8191: 4, 8192: 2, 16383: 2} {
		if s := tab.Shard(slot); s.ID != want || tab.ShardByID(want) != s {
			t.Errorf("slot %d is of shard %d, not %d", slot, s.ID, want)
		}
	}
	// Those who had the shard have both heirs. The leaders are spread.
	left, right := m.Map().Shard(3), m.Map().Shard(4)
	if names(left.Replicas) != "a b" || names(right.Replicas) != "b a" && names(right.Replicas) != "a b" || left.Founded || left.Parent != 1 {
		t.Errorf("heirs at %q and %q, parent %d", names(left.Replicas), names(right.Replicas), left.Parent)
	}
	if left.Preferred != left.Founders[0] || right.Preferred != right.Founders[0] {
		t.Error("the preferred leader is not the first founder, which calls the first election")
	}
	if got := names(tab.Replicas(1)); got != "a b" {
		t.Errorf("the ended shard is at %q", got)
	}

	// Nothing changes when the end is reported again, and IDs are never used again.
	before := m.Map()
	m.must(t, slices.Concat([]string{"SHARD.ENDED", "1", "4096", "3"}, ids("a", "b"))...)
	if m.Map() != before {
		t.Error("the same end changes the map twice")
	}
	m.must(t, "SHARD.FOUNDED", "3")
	m.must(t, "SHARD.GONE", "1")
	m.must(t, "SHARD.GONE", "1")
	m.split(t, 3, 64)
	if got, want := layout(m.Map()), "5:0-63 6:64-4095 4:4096-8191 2:8192-16383 3→5"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// TestSplitTakenBack shows that the end of a shard's log counts, whatever the map wishes by then.
func TestSplitTakenBack(t *testing.T) {
	m := newCluster(t, 2, 1, "a", "b")
	m.must(t, "SHARD.FOUNDED", "1")
	m.must(t, "SHARD.FOUNDED", "2")
	version := func(shard uint32) string { return fmt.Sprint(m.Map().Shard(shard).Version) }
	m.must(t, "SHARD.SPLIT", "1", version(1), "64")
	m.must(t, "SHARD.SPLIT", "1", version(1), "0")
	m.must(t, "SHARD.SPLIT", "2", version(2), "8256")
	if h := m.Map().Shard(2).Heir; h != 5 {
		t.Errorf("the heirs of shard 2 begin with %d, and shards 3 and 4 may exist", h)
	}
	m.must(t, "SHARD.ENDED", "1", "64", "3", id("a"))
	if got, want := layout(m.Map()), "3:0-63 4:64-8191 2:8192-16383 1→3"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestSplitRefusals(t *testing.T) {
	m := newCluster(t, 2, 2, "a", "b", "c")
	m.must(t, "SHARD.FOUNDED", "1")
	version := fmt.Sprint(m.Map().Shard(1).Version)
	for _, c := range []struct{ line, want string }{
		{"SHARD.SPLIT 9 1 64", "ERR no shard"},
		{"SHARD.SPLIT 1 1 64", "STALE shard 1"},
		{"SHARD.SPLIT 1 " + version + " x", "ERR \"x\" is not a slot"},
		{"SHARD.SPLIT 1 " + version + " 65", "ERR shard 1 can be split at each multiple of 64 from 64 to 8128, not at 65"},
		{"SHARD.SPLIT 1 " + version + " 8192", "ERR shard 1 can be split"},
		{"SHARD.SPLIT 2 " + fmt.Sprint(m.Map().Shard(2).Version) + " 8256", "ERR shard 2 has not had a leader yet"},
		{"SHARD.ENDED 9 64 10 " + id("a"), "ERR no shard 9"},
		{"SHARD.ENDED 1 64 3 " + id("a"), "ERR 3 is not the ID of an heir"},
		{"SHARD.GONE x", "ERR \"x\" is not a shard"},
	} {
		v, err := m.apply(strings.Fields(c.line)...)
		if err != nil || !v.IsErr() || !strings.HasPrefix(string(v.Str), c.want) {
			t.Errorf("%s: %s, %v, want %s", c.line, v.Str, err, c.want)
		}
	}
	m.must(t, "SHARD.SPLIT", "1", version, "64")
	if v, _ := m.apply("SHARD.SPLIT", "1", fmt.Sprint(m.Map().Shard(1).Version), "128"); !strings.HasPrefix(string(v.Str), "ERR shard 1 is being split at slot 64") {
		t.Errorf("a second split: %s", v.Str)
	}
	m.must(t, slices.Concat([]string{"SHARD.ENDED", "1", "64", "3"}, ids("a", "b"))...)
	m.must(t, "SHARD.FOUNDED", "4")
	if v, _ := m.apply("SHARD.SPLIT", "4", fmt.Sprint(m.Map().Shard(4).Version), "128"); !strings.HasPrefix(string(v.Str), "ERR a replica of shard 1, from which shard 4 was split") {
		t.Errorf("a split of an heir: %s", v.Str)
	}
}
