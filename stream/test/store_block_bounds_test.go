package test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/state"
	"millrace/state/statetest"
)

// MEMORY USAGE counts each entry once against its bound, whether it is stored alone or in a block.
func TestMemoryUsageCountsEntriesOnce(t *testing.T) {
	r := statetest.NewRig(t)
	add := func(first, last int) {
		for ; first < last; first += 10_000 {
			addBlock(r, first, first+9_999, "")
		}
	}
	r.State.SetLevel(2)
	add(1, 60_000)
	r.State.SetLevel(3)
	add(60_001, 90_000)
	if v := r.Do("MEMORY USAGE s SAMPLES 0"); v.IsErr() {
		t.Errorf("90,000 entries: %s", v.Str)
	}
	add(90_001, 110_000)
	if v := r.Do("MEMORY USAGE s SAMPLES 0"); !v.IsErr() {
		t.Errorf("110,000 entries: %v", v)
	}
}

// watchedKV counts range tombstones, and the tombstones within the bounds of iterators.
type watchedKV struct {
	*statetest.MemKV
	deleted         []string
	ranges, crossed int
}

func (w *watchedKV) Delete(key []byte) error {
	w.deleted = append(w.deleted, string(key))
	return w.MemKV.Delete(key)
}

func (w *watchedKV) DeleteRange(lo, hi []byte) error {
	w.ranges++
	return w.MemKV.DeleteRange(lo, hi)
}

func (w *watchedKV) Iter(lo, hi []byte) (kv.Iterator, error) {
	for _, key := range w.deleted {
		if string(lo) <= key && key < string(hi) {
			w.crossed++
		}
	}
	return w.MemKV.Iter(lo, hi)
}

// apply applies each record as a batch of its own, on a state without caches. "; " separates the commands of a record.
func (w *watchedKV) apply(t *testing.T, records ...string) {
	t.Helper()
	for _, record := range records {
		s := state.New(0, kv.Slots-1)
		replies, refusal, err := s.Apply(w, 1_800_000_000_000, statetest.Commands(strings.Split(record, "; ")...))
		if err != nil || refusal != nil || replies[len(replies)-1].IsErr() {
			t.Fatal(record, replies, refusal, err)
		}
		if err := s.Flush(w); err != nil {
			t.Fatal(err)
		}
	}
	if err := state.Check(w.MemKV, 0, kv.Slots-1); err != nil {
		t.Fatal(err)
	}
}

// addsOf returns a record that adds entries to s.
func addsOf(ids string) string {
	return "XADD s " + strings.ReplaceAll(ids, " ", " f v; XADD s ") + " f v"
}

func TestSmallStreamWithHolesNeedsNoRangeTombstone(t *testing.T) {
	for _, records := range [][]string{
		{"XDEL s 2"},
		{"XDEL s 2 5 8"},
		{"XDEL s 2 5 8", "XTRIM s MINID 4"},
		{"XDEL s 2 5", "XTRIM s MINID 7"},
		{"XDEL s 2 5", "XTRIM s MAXLEN 0"},
		{"XDEL s 2 5", "XDEL s 1 3 4 6 7 8 9"},
		{"XDEL s 2", "XSETID s 9 ENTRIESADDED 1000000"},
	} {
		w := &watchedKV{MemKV: statetest.NewMemKV()}
		w.apply(t, addsOf("1 2 3"), addsOf("4 5 6"), addsOf("7 8 9"))
		w.apply(t, append(records, "DEL s")...)
		if left := w.Print(); w.ranges > 0 || strings.Contains(left, "holes") || strings.Contains(left, "block") {
			t.Errorf("%q: %d range tombstones, and these records:\n%s", records, w.ranges, left)
		}
	}
}

// Blocks of IDs that are far apart do not make the look-up of another, deleted entry cross the tombstones behind it.
func TestLookUpBesideWideBlocks(t *testing.T) {
	const ms = 1_000_000
	for name, c := range map[string]struct{ before, after []string }{
		"a jump before":       {before: []string{addsOf("1 1000000-0")}},
		"a jump after":        {after: []string{addsOf("1000400 *")}},
		"jumps on both sides": {[]string{addsOf("1 1000000-0")}, []string{addsOf("1000400 *")}},
		"a jump in sequence":  {before: []string{addsOf("1-0 1-99999999")}},
		"an import before":    {before: []string{addsOf("900000 950000 1000000-0")}},
		"an import after":     {after: []string{addsOf("1000400 1200000")}},
		"a trimmed import":    {[]string{addsOf("900000 950000"), addsOf("950001"), "XTRIM s MAXLEN 1"}, []string{addsOf("1000400 1200000")}},
	} {
		var adds []string
		deletes := "XDEL s"
		for i := range 300 {
			id := fmt.Sprintf("%d-%d", ms+i/100, 2+i)
			adds, deletes = append(adds, addsOf(id)), deletes+" "+id
		}
		w := &watchedKV{MemKV: statetest.NewMemKV()}
		w.apply(t, append(c.before, addsOf("1000000-1"))...)
		w.apply(t, append(adds, addsOf("1000300"))...)
		w.apply(t, append(c.after, deletes)...)
		w.crossed = 0
		if w.apply(t, "XDEL s 1000000-2"); w.crossed > 2 {
			t.Errorf("%s: the look-up crosses %d tombstones", name, w.crossed)
		}
	}
}

// A slow stream gets blocks too, each of at most ten minutes.
func TestBlocksOfASlowStream(t *testing.T) {
	r := statetest.NewRig(t)
	r.Apply(statetest.Commands(strings.Split(addsOf("5000 10000 605000 605001 700000 9000000-0 9000000-16384 9000000-16385"), "; ")...)...)
	stores(r, "block 605000-0, block 700000-0, block 9000000-16384, entry 9000000-16385")
}
