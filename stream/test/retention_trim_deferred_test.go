package test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// opsOf applies records of 50 XADDs each, and returns the number of their operations on the key space.
func opsOf(r *statetest.Rig, adds int, words ...string) int {
	r.T.Helper()
	cmd := [][][]byte{statetest.Argv(append(append([]string{"XADD"}, words...), "*", "data", strings.Repeat("x", 100))...)}
	total := 0
	for range adds / 50 {
		b := r.DB.NewIndexedBatch()
		c := &statetest.OpsBatch{Batch: pebblekv.NewBatch(b)}
		for range 50 {
			if v, _, err := r.State.Apply(c, r.NowMS, cmd); err != nil || v[0].IsErr() {
				r.T.Fatalf("%v, %v", v, err)
			}
		}
		if err := firstError(r.State.Flush(c), b.Commit(pebble.NoSync), b.Close()); err != nil {
			r.T.Fatal(err)
		}
		r.State.Committed()
		total += c.Ops
	}
	return total
}

// TestTrimsOfChunksAreCheap keeps a stream at one length by an approximate MAXLEN. The trims may cost a tenth of the
// operations on the key space that the XADDs cost without them. If each trim searched for the entries that it takes and deleted them one by one, they
// would cost twice as much as the XADDs.
func TestTrimsOfChunksAreCheap(t *testing.T) {
	r := statetest.NewRig(t)
	opsOf(r, 2000, "s", "MAXLEN", "~", "1000")
	plain, trimmed := opsOf(r, 10_000, "plain"), opsOf(r, 10_000, "s", "MAXLEN", "~", "1000")
	if trimmed > plain+plain/10 {
		t.Errorf("10,000 XADDs take %d operations with trims, and %d without", trimmed, plain)
	}
	if err := state.Check(r.Reader(), 0, 16383); err != nil {
		t.Error(err)
	}
}

// TestTrimmedEntriesDoNotReturn gives new entries the IDs of trimmed ones, all in one record. The range tombstone of
// the trimmed entries must not delete the new ones.
func TestTrimmedEntriesDoNotReturn(t *testing.T) {
	r := statetest.NewRig(t)
	fill(r, "s", 1, 2000)
	for _, v := range r.Apply(statetest.Argv("XTRIM", "s", "MAXLEN", "~", "1000"), statetest.Argv("XTRIM", "s", "MAXLEN", "0"),
		statetest.Argv("XSETID", "s", "0-0"), statetest.Argv("XADD", "s", "5-0", "f", "new")) {
		if v.IsErr() {
			t.Fatal(v)
		}
	}
	if got := r.Show("XRANGE s - +"); got != `[["5-0", ["f", "new"]]]` {
		t.Errorf("the stream has %s", got)
	}
	if err := state.Check(r.Reader(), 0, 16383); err != nil {
		t.Error(err)
	}
}

// TestTrimsWriteTheSameBytes applies random commands to two replicas. One of them loses its caches again and
// again, as by a restart. Both must store the same records, because replicas are compared byte by byte.
func TestTrimsWriteTheSameBytes(t *testing.T) {
	for seed := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		steady, forgetful := statetest.NewRig(t), statetest.NewRig(t)
		both := func(line string) {
			t.Helper()
			if a, b := steady.Show(line), forgetful.Show(line); a != b {
				t.Fatalf("seed %d: %s answers %s and %s", seed, line, a, b)
			}
		}
		both(fmt.Sprintf("_SETTING stream-node-max-entries %d", 1+rnd.IntN(40)))
		next := 1
		for range 150 {
			last := next + rnd.IntN(120)
			fill(steady, "s", next, last)
			fill(forgetful, "s", next, last)
			next = last + 1
			most := 1 + rnd.IntN(900)
			both([]string{
				fmt.Sprintf("XTRIM s MAXLEN ~ %d", most), fmt.Sprintf("XTRIM s MAXLEN ~ %d", most), fmt.Sprintf("XTRIM s MAXLEN %d", most),
				fmt.Sprintf("XTRIM s MINID ~ %d", max(0, next-most)), fmt.Sprintf("XTRIM s MINID %d", max(0, next-most)),
				fmt.Sprintf("XDEL s %d %d %d", next-most, next-1, next-rnd.IntN(50)), "COPY s t REPLACE", "DEL s", "XTRIM s MAXLEN ~ 100",
			}[rnd.IntN(9)])
			if rnd.IntN(3) == 0 {
				forgetful.State.Reset()
			}
		}
		if a, b := dump(steady), dump(forgetful); !slices.Equal(a, b) {
			t.Fatalf("seed %d: the replicas have %d and %d records, which differ", seed, len(a), len(b))
		}
		if err := state.Check(steady.Reader(), 0, 16383); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// TestChunksAfterReturn sets the last ID of a stream back and goes on from there. Chunks must not overlap then: a
// trim or an XDEL would find no chunk, and halt the shard on all replicas.
func TestChunksAfterReturn(t *testing.T) {
	for name, lines := range map[string]string{
		"behind deleted entries": `_setting stream-node-max-entries 2; XADD s 1-0 f v; XADD s 100-0 f v; XDEL s 100-0; XSETID s 100-0 MAXDELETEDID 1-0; XSETID s 1-0;
			XADD s 2-0 f v; XADD s 3-0 f v; XADD s 4-0 f v; XTRIM s MAXLEN ~ 1; XDEL s 3-0`,
		"below an empty chunk": `XADD s 50-0 f v; XADD s 60-0 f v; XDEL s 60-0; XTRIM s MINID 55; XSETID s 60-0 MAXDELETEDID 1-0;
			XSETID s 5-0; XADD s 6-0 f v; DUMP s; XDEL s 6-0`,
	} {
		t.Run(name, func(t *testing.T) {
			r := statetest.NewRig(t)
			for line := range strings.SplitSeq(lines, ";") {
				if v := r.Apply(statetest.Argv(strings.Fields(line)...))[0]; v.IsErr() {
					t.Fatalf("%s: %v", strings.TrimSpace(line), v)
				}
				if err := state.Check(r.Reader(), 0, 16383); err != nil {
					t.Fatalf("%s: %v", strings.TrimSpace(line), err)
				}
			}
		})
	}
}

// TestTrimOfRestoredChunk trims a restored stream up to a chunk whose first entry was deleted before the DUMP.
func TestTrimOfRestoredChunk(t *testing.T) {
	r := statetest.NewRig(t)
	r.Apply(statetest.Argv("_setting", "stream-node-max-entries", "3"))
	for id := range 9 {
		r.Apply(statetest.Argv("XADD", "s", fmt.Sprint(id+1, "-0"), "f", "v"))
	}
	r.Apply(statetest.Argv("XDEL", "s", "4-0"))
	dump := r.Apply(statetest.Argv("DUMP", "s"))[0]
	for _, words := range [][]string{
		{"RESTORE", "t", "0", string(dump.Str)}, {"XTRIM", "t", "MAXLEN", "~", "5"}, {"XTRIM", "t", "MAXLEN", "4"}, {"XTRIM", "t", "MAXLEN", "0"},
	} {
		if v := r.Apply(statetest.Argv(words...))[0]; v.IsErr() {
			t.Fatalf("%s: %v", words[0], v)
		}
		if err := state.Check(r.Reader(), 0, 16383); err != nil {
			t.Fatalf("%v: %v", words, err)
		}
	}
}
