package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/streamid"
)

// addBlock adds the entries first-0 to last-0 to s in one record. Each has its number as its value, after pad.
func addBlock(r *statetest.Rig, first, last int, pad string) {
	var cmds [][][]byte
	for i := first; i <= last; i++ {
		cmds = append(cmds, statetest.Argv("XADD", "s", fmt.Sprintf("%d-0", i), "f", fmt.Sprint(pad, i)))
	}
	record(r, &counts{}, cmds)
}

// eachStored calls f on the records of entries and holes, with their keys in words, such as "block 3-0".
func eachStored(r *statetest.Rig, f func(what string, key, value []byte)) {
	it, err := r.DB.NewIter(nil)
	if err != nil {
		r.T.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if w := strings.Fields(state.PrintKey(it.Key())); w[0] == "entry" || w[0] == "block" || w[0] == "holes" {
			f(w[0]+" "+w[3], it.Key(), it.Value())
		}
	}
}

// stores fails the test unless the state is consistent and has exactly these records of entries and holes.
func stores(r *statetest.Rig, want string) {
	r.T.Helper()
	var got []string
	eachStored(r, func(what string, _, _ []byte) { got = append(got, what) })
	if strings.Join(got, ", ") != want {
		r.T.Fatalf("stored: %s\nwant:   %s", strings.Join(got, ", "), want)
	}
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		r.T.Fatal(err)
	}
}

// dueAfter lets time pass, and does the work of the agenda as a leader would. It reports whether there was any.
func dueAfter(r *statetest.Rig, ms int64) (worked bool) {
	for r.NowMS += ms; ; worked = true {
		argv, _, err := r.State.Due(r.Reader(), r.NowMS)
		if err != nil {
			r.T.Fatal(err)
		}
		if argv == nil {
			return worked
		}
		r.Apply(argv)
	}
}

func TestBoundsOfBlocks(t *testing.T) {
	r := statetest.NewRig(t)
	addBlock(r, 1, 257, "")
	addBlock(r, 258, 262, strings.Repeat("v", 10_000))
	addBlock(r, 263, 264, strings.Repeat("v", 17_000))
	stores(r, "block 128-0, block 256-0, entry 257-0, block 260-0, block 262-0, entry 263-0, entry 264-0")
}

// Release 0.1 must be able to read all that records of level 2 write.
func TestLevelTwoHasNoBlocks(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(2)
	r.Do("_setting stream-node-max-entries 1")
	addBlock(r, 1, 6, "")
	r.Do("XTRIM s MAXLEN ~ 5")
	if dueAfter(r, 60_000) {
		t.Fatal("a trim of level 2 has put the stream on the agenda")
	}
	r.State.SetLevel(3)
	addBlock(r, 7, 8, "")
	stores(r, "entry 1-0, entry 2-0, entry 3-0, entry 4-0, entry 5-0, entry 6-0, block 8-0")
	if got, want := r.Show("XREVRANGE s 7 6"), `[["7-0", ["f", "7"]], ["6-0", ["f", "6"]]]`; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
}

func TestDeletedEntriesLeaveTheirBlocks(t *testing.T) {
	r := statetest.NewRig(t)
	addBlock(r, 1, 3, "")
	addBlock(r, 4, 7, "")
	addBlock(r, 8, 13, "")
	r.Do("XDEL s 2-0 1-0 9-0")
	stores(r, "block 3-0, block 7-0, block 13-0, holes 13-0")
	r.Do("XDEL s 3-0 5-0")
	r.Do("XTRIM s MINID 6")
	stores(r, "block 7-0, block 13-0, holes 7-0, holes 13-0")
	entries, watched := r.Show("XRANGE s - +"), r.Show("_MODIFIED s")

	if dueAfter(r, 29_999) {
		t.Fatal("blocks are written again at once")
	}
	r.NowMS++
	r.Apply(state.WithoutSpace(statetest.Argv("_DUE")))
	stores(r, "block 7-0, block 13-0, holes 7-0, holes 13-0")
	dueAfter(r, 30_000)
	stores(r, "block 7-0, block 11-0, block 13-0")
	eachStored(r, func(what string, key, value []byte) {
		for _, gone := range []string{`"4"`, `"5"`, `"9"`} {
			if text := state.PrintRecord(key, value); strings.Contains(text, gone) {
				t.Errorf("%s still has %s: %s", what, gone, text)
			}
		}
	})
	if r.Show("XRANGE s - +") != entries || r.Show("_MODIFIED s") != watched {
		t.Fatal("a command sees that blocks were written again")
	}
	if dueAfter(r, 1<<30) {
		t.Fatal("the stream stays on the agenda")
	}
}

// The source of a mirror deletes entries too. The copy frees their space, and then rests.
func TestMirroredStreamsAreReclaimed(t *testing.T) {
	r := statetest.NewRig(t)
	addBlock(r, 1, 4, "")
	r.Do("XDEL s 2-0")
	r.Do("_MIRROR m following s host:1 c")
	dueAfter(r, 30_000)
	stores(r, "block 3-0, entry 4-0")
	if dueAfter(r, 60_000) {
		t.Error("the stream stays on the agenda")
	}
}

// One _DUE writes at most about 2 MiB, however many blocks have holes.
func TestReclaimWorksInSteps(t *testing.T) {
	r := statetest.NewRig(t)
	ids := ""
	for i := range 200 {
		addBlock(r, 3*i+1, 3*i+3, "")
		ids += fmt.Sprintf(" %d-0", 3*i+2)
	}
	r.Do("XDEL s" + ids)
	r.NowMS += 30_000
	r.Do("_DUE SHORT")
	holes := 0
	eachStored(r, func(what string, _, _ []byte) { holes += strings.Count(what, "holes") })
	if holes < 150 || holes == 200 {
		t.Fatalf("%d of 200 blocks have holes after one step", holes)
	}
	dueAfter(r, 0)
	eachStored(r, func(what string, _, _ []byte) {
		if !strings.HasPrefix(what, "entry") {
			t.Fatalf("%s is left", what)
		}
	})
}

// Reclaim and a duty with a backlog are due in the same millisecond. The stream stays on the agenda until both are done.
func TestReclaimBesideADuty(t *testing.T) {
	r := statetest.NewRig(t)
	addBlock(r, 1, 3, "")
	r.Do("XDEL s 2-0")
	r.Apply(slices.Repeat([][][]byte{statetest.Argv("XADD", "s", "PX", "30000", "*", "f", "v")}, 2000)...)
	dueAfter(r, 30_000)
	stores(r, "entry 1-0, entry 3-0")
}

// An EXEC that is undone leaves the entries of the calls before it in the record, and none of its own.
func TestUndoKeepsEarlierEntries(t *testing.T) {
	w := newTwin()
	w.state.BeginRecord()
	w.call(t, 1, statetest.Argv("XADD", "s", "1-0", "f", "v"))
	w.call(t, 1, statetest.Argv("XADD", "s", "2-0", "f", "v"))
	w.state.LowerBudgets(0, 8<<20)
	huge := statetest.Argv("SETRANGE", "x", "4000000", "x")
	if _, refusal, err := w.state.Apply(w.kv, 1, [][][]byte{statetest.Argv("XADD", "s", "3-0", "f", "v"), huge, huge, huge}); refusal == nil || err != nil {
		t.Fatal(refusal, err)
	}
	got := w.record(t, 1, [][][]byte{statetest.Argv("XADD", "s", "2-1", "f", "w"), statetest.Argv("XRANGE", "s", "2", "+")})[1]
	if want := `[["2-0", ["f", "v"]], ["2-1", ["f", "w"]]]`; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	w.commit(t)
}

// A block that cannot be decoded is an error of each command that meets it, and never a gap.
func TestDamagedBlock(t *testing.T) {
	r := statetest.NewRig(t)
	addBlock(r, 1, 2, "")
	addBlock(r, 3, 4, "")
	addBlock(r, 5, 6, "")
	eachStored(r, func(what string, key, value []byte) {
		if what == "block 4-0" {
			if err := r.DB.Set(key, value[1:], pebble.NoSync); err != nil {
				t.Fatal(err)
			}
		}
	})
	for _, line := range []string{"XRANGE s - +", "XREVRANGE s + -", "XRANGE s 3 3", "XREAD STREAMS s 2", "DUMP s"} {
		replies, _, err := r.State.Read(r.Reader(), r.NowMS, [][][]byte{statetest.Argv(strings.Fields(line)...)})
		if err == nil || !strings.Contains(err.Error(), "block 4-0") {
			t.Errorf("%s: %v, %v", line, replies, err)
		}
	}
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	if _, _, err := r.State.Apply(pebblekv.NewBatch(b), r.NowMS, statetest.Commands("XDEL s 3-0")); err == nil || !strings.Contains(err.Error(), "block 4-0") {
		t.Errorf("XDEL: %v", err)
	}
}

// A walk that comes to a block which its own command has removed does not see the entries that were deleted before.
func TestWalkOverARemovedBlock(t *testing.T) {
	w := newTwin()
	w.record(t, 1, [][][]byte{statetest.Argv("XADD", "s", "1", "f", "v")})
	w.record(t, 1, [][][]byte{statetest.Argv("XADD", "s", "2", "f", "v"), statetest.Argv("XADD", "s", "3", "f", "v")})
	w.record(t, 1, [][][]byte{statetest.Argv("XDEL", "s", "2")})
	seen, err := WalkAndDelete(inCall(w.state, w.kv, 0), "s", streamid.ID{MS: 3})
	if err != nil || slices.Contains(seen, streamid.ID{MS: 2}) {
		t.Fatalf("the walk sees %v: %v", seen, err)
	}
	w.commit(t)
}
