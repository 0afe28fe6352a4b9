package placement

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
)

// serves makes this process a version that serves other levels, for the time of a test.
func serves(t *testing.T, r level.Range) {
	old := level.Served
	level.Served = r
	t.Cleanup(func() { level.Served = old })
}

// joinArgs are the words with which a node joins that serves the levels from lo to hi.
func joinArgs(n string, lo, hi int) []string {
	return slices.Concat([]string{"NODE.JOIN", clusterID, id(n)}, addrs(n), []string{"", fmt.Sprint(lo), fmt.Sprint(hi), fmt.Sprintf("0.%d", hi)})
}

// TestLevels upgrades a cluster of three nodes from level 1 to 2, with a step back before the
// end.
func TestLevels(t *testing.T) {
	serves(t, level.Range{Min: 1, Max: 2})
	m := newCluster(t, 1, 3, "a", "b", "c")
	for _, c := range []struct {
		argv []string
		want string // the beginning of the refusal, or "" and then level
		at   uint8
	}{
		{joinArgs("a", 1, 1), "", 1},
		{[]string{"LEVEL.SET", "2", "0.2"}, "ERR no node has a version with a new feature level, so there is nothing to finalize", 1},
		{joinArgs("b", 1, 2), "", 1},
		{[]string{"LEVEL.SET", "2", "0.2"}, "ERR node 61000000 runs 0.1, which serves level 1: upgrade it first", 1},
		{joinArgs("a", 1, 2), "", 1},
		{joinArgs("b", 1, 1), "", 1}, // the way back
		{joinArgs("b", 1, 2), "", 1},
		{[]string{"LEVEL.SET", "2", "0.2"}, "ERR node 63000000 runs ", 1},
		{joinArgs("c", 1, 2), "", 1},
		{[]string{"LEVEL.SET", "3", "0.3"}, `ERR the cluster is at level 1, so that "3" cannot follow`, 1},
		{[]string{"LEVEL.SET", "x", "0.3"}, `ERR the cluster is at level 1, so that "x" cannot follow`, 1},
		{[]string{"LEVEL.AUTO", "x"}, `ERR "x" is neither 0 nor 1`, 1},
		{[]string{"LEVEL.SET", "2", "0.2"}, "", 2},
		{[]string{"LEVEL.SET", "2", "0.2"}, "", 2},
		{joinArgs("b", 1, 1), "MISFIT the cluster is at level 2, and 0.1 serves 1: install 0.2", 2},
		{joinArgs("d", 3, 4), "MISFIT the cluster is at level 2, and 0.4 serves 3-4: install 0.2 and finalize", 2},
		{joinArgs("d", 2, 3), "", 2},
	} {
		v, err := m.apply(c.argv...)
		if err != nil {
			t.Fatalf("%v: %v", c.argv, err)
		}
		if v.IsErr() != (c.want != "") || !strings.HasPrefix(string(v.Str), c.want) || m.Map().Level != c.at {
			t.Fatalf("%v at level %d\n got %s\nwant %s at level %d", c.argv, m.Map().Level, v.Str, c.want, c.at)
		}
	}
}

// TestOldVersionHalts checks that a version without level 2 neither applies the change to it,
// nor reads a map of it.
func TestOldVersionHalts(t *testing.T) {
	serves(t, level.Range{Min: 1, Max: 1})
	m := newCluster(t, 1, 1, "a")
	m.must(t, joinArgs("a", 1, 2)...)
	before := m.Map()
	if _, err := m.apply("LEVEL.SET", "2", "0.2"); !errors.Is(err, level.ErrMisfit) || m.Map() != before {
		t.Fatalf("LEVEL.SET 2: %v, want ErrMisfit", err)
	}
	newer := before.next()
	newer.Level, newer.Release = 2, "0.2"
	_, err := DecodeMap(newer.Append(nil))
	if !errors.Is(err, level.ErrMisfit) || !errors.Is(err, ErrFormat) || !strings.HasSuffix(err.Error(), "serves 1: install 0.2") {
		t.Errorf("a map of level 2: %v", err)
	}
}

// FLUSHDB is allowed in a cluster that is created at its level. An upgrade to that level does not allow it.
func TestFlushDBSetting(t *testing.T) {
	for _, created := range []int{level.Four, level.FlushSetting} {
		m := newMeta()
		m.must(t, slices.Concat([]string{"FOUND", clusterID, "1", "1", "1"}, joinArgs("a", 2, created)[2:])...)
		want := func(on bool) {
			t.Helper()
			if stored, err := DecodeMap(m.Map().Append(nil)); err != nil || stored.Settings.FlushDB != on {
				t.Fatalf("created at level %d: %+v, %v; want flushdb %t", created, stored, err, on)
			}
		}
		if created == level.Four {
			if v, _ := m.apply("SETTINGS.SET", "flushdb", "on", "0"); !strings.Contains(string(v.Str), "needs feature level 5") {
				t.Errorf("at level 4: %s", v.Str)
			}
			want(false)
			m.must(t, joinArgs("a", 2, level.FlushSetting)...)
			m.must(t, "LEVEL.SET", fmt.Sprint(level.FlushSetting), "1.1")
		}
		want(created == level.FlushSetting)
		for _, typed := range []string{"yes", "no", "on"} {
			m.must(t, "SETTINGS.SET", "flushdb", PlainSetting("flushdb", typed), "0")
			want(typed != "no")
		}
		if v, _ := m.apply("SETTINGS.SET", "flushdb", "maybe", "0"); !v.IsErr() {
			t.Errorf("flushdb maybe: %v", v)
		}
	}
}

// The map keeps a node's former address through restarts, once its level has the field.
func TestFormerAddress(t *testing.T) {
	for _, active := range []int{level.Five, level.FormerAddresses} {
		m := newMeta()
		m.must(t, slices.Concat([]string{"FOUND", clusterID, "1", "1", "1"}, joinArgs("a", 2, active)[2:])...)
		want := ""
		if active == level.FormerAddresses {
			want = m.Map().Nodes[0].PeerAddr
		}
		moved := joinArgs("a", 2, active)
		moved[3] = "elsewhere:7947"
		m.must(t, moved...)
		m.must(t, moved...)
		if stored, err := DecodeMap(m.Map().Append(nil)); err != nil || stored.Nodes[0].FormerPeerAddr != want {
			t.Errorf("at level %d: %+v, %v; want %q", active, stored, err, want)
		}
	}
}
