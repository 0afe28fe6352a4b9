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
)

// TestRunsSplit changes pending entries that were delivered together, and shows the runs that are
// stored. A run is shown as cid×deliveries@start, with its IDs if there are others than the start.
func TestRunsSplit(t *testing.T) {
	for _, tc := range []struct{ name, lines, want string }{
		{"delivered", "", "1×1@1-0[1-0 2-0 3-0 4-0 5-0 6-0]"},
		{"two consumers", "XADD s 7-0 f v|XADD s 8-0 f v|XREADGROUP GROUP g d STREAMS s >", "1×1@1-0[1-0 2-0 3-0 4-0 5-0 6-0] 2×1@7-0[7-0 8-0]"},
		{"same consumer and time", "XADD s 7-0 f v|XREADGROUP GROUP g c STREAMS s >", "1×1@1-0[1-0 2-0 3-0 4-0 5-0 6-0 7-0]"},
		{"acknowledge the first", "XACK s g 1-0", "1×1@1-0[2-0 3-0 4-0 5-0 6-0]"},
		{"acknowledge inside", "XACK s g 3-0 5-0", "1×1@1-0[1-0 2-0 4-0 6-0]"},
		{"acknowledge all", "XACK s g 1-0 2-0 3-0 4-0 5-0 6-0", ""},
		{"claim the first", "XCLAIM s g d 0 1-0", "2×2@1-0 1×1@2-0[2-0 3-0 4-0 5-0 6-0]"},
		{"claim inside", "XCLAIM s g d 0 3-0", "1×1@1-0[1-0 2-0] 2×2@3-0 1×1@4-0[4-0 5-0 6-0]"},
		{"claim two inside", "XCLAIM s g d 0 3-0 4-0", "1×1@1-0[1-0 2-0] 2×2@3-0[3-0 4-0] 1×1@5-0[5-0 6-0]"},
		{"claim the last", "XCLAIM s g d 0 6-0", "1×1@1-0[1-0 2-0 3-0 4-0 5-0] 2×2@6-0"},
		{"claim all", "XAUTOCLAIM s g d 0 0", "2×2@1-0[1-0 2-0 3-0 4-0 5-0 6-0]"},
		{"claim after the start is acknowledged", "XACK s g 1-0|XCLAIM s g d 0 2-0", "2×2@2-0 1×1@3-0[3-0 4-0 5-0 6-0]"},
		{"claim the only entry of a run", "XACK s g 1-0 3-0 4-0 5-0 6-0|XCLAIM s g d 0 2-0", "2×2@1-0[2-0]"},
		{"claim between claimed ones", "XCLAIM s g d 0 2-0|XCLAIM s g d 0 4-0|XCLAIM s g d 0 3-0", "1×1@1-0 2×2@2-0[2-0 3-0] 2×2@4-0 1×1@5-0[5-0 6-0]"},
		{"release two", "XNACK s g FAIL IDS 2 2-0 3-0", "1×1@1-0 0×1@2-0 0×1@3-0 1×1@4-0[4-0 5-0 6-0]"},
		{"history", "XREADGROUP GROUP g c COUNT 2 STREAMS s 2-0", "1×1@1-0[1-0 2-0] 1×2@3-0[3-0 4-0] 1×1@5-0[5-0 6-0]"},
		{"deliver again", "XACK s g 2-0 3-0|XGROUP SETID s g 0|XREADGROUP GROUP g d COUNT 3 STREAMS s >", "2×1@1-0[1-0 2-0 3-0] 1×1@4-0[4-0 5-0 6-0]"},
		{"claim what is not pending", "XACK s g 3-0|XCLAIM s g d 0 3-0 FORCE", "1×1@1-0[1-0 2-0] 2×2@3-0 1×1@4-0[4-0 5-0 6-0]"},
	} {
		for _, cold := range []bool{false, true} {
			r := statetest.NewRig(t)
			cmds := "XGROUP CREATE s g 0 MKSTREAM|XADD s 1-0 f v|XADD s 2-0 f v|XADD s 3-0 f v|XADD s 4-0 f v|XADD s 5-0 f v|XADD s 6-0 f v" +
				"|XREADGROUP GROUP g c STREAMS s >|" + tc.lines
			for line := range strings.SplitSeq(strings.TrimSuffix(cmds, "|"), "|") {
				if cold {
					r.State.Reset()
				}
				if v := r.Do(line); v.IsErr() {
					t.Fatalf("%s: %s: %v", tc.name, line, v)
				}
			}
			if got := runs(r, "s"); got != tc.want {
				t.Errorf("%s, cold=%v: the runs are\n%s, not\n%s", tc.name, cold, got, tc.want)
			}
			if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
				t.Errorf("%s, cold=%v: %v", tc.name, cold, err)
			}
		}
	}
}

// runs shows the stored runs of the only group of a stream.
func runs(r *statetest.Rig, name string) string {
	r.T.Helper()
	_, prefix, err := keysOf(r.Reader(), []byte(name))
	if err != nil {
		r.T.Fatal(err)
	}
	it, err := r.DB.NewIter(&pebble.IterOptions{LowerBound: append(slices.Clip(prefix), 'p'), UpperBound: append(slices.Clip(prefix), 'q')})
	if err != nil {
		r.T.Fatal(err)
	}
	defer it.Close()
	var out []string
	for ok := it.First(); ok; ok = it.Next() {
		key, value, _ := strings.Cut(state.PrintRecord(it.Key(), it.Value()), ": ")
		start := key[strings.LastIndexByte(key, ' ')+1:]
		var cid, at, deliveries int
		if _, err := fmt.Sscanf(value, "cid=%d time=%d deliveries=%d", &cid, &at, &deliveries); err != nil {
			r.T.Fatalf("%s: %v", value, err)
		}
		_, ids, _ := strings.Cut(value, "ids=")
		out = append(out, strings.TrimSuffix(fmt.Sprintf("%d×%d@%s%s", cid, deliveries, start, ids), "["+start+"]"))
	}
	return strings.Join(out, " ")
}

// TestReadAckOperations counts the operations of a consumer that reads and acknowledges ten entries at
// a time, while the entries of another one are pending. Nothing is looked up, and the entries have three
// keys together.
func TestReadAckOperations(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	for n := range 100 {
		r.Do(fmt.Sprintf("XADD s %d-0 f v", n+1))
	}
	r.Do("XREADGROUP GROUP g other COUNT 10 STREAMS s >")
	r.Do("XREADGROUP GROUP g c COUNT 10 STREAMS s >")
	r.Do("XACK s g" + statetest.IDList(11, 10, 1))
	read := statetest.Argv("XREADGROUP", "GROUP", "g", "c", "COUNT", "10", "STREAMS", "s", ">")
	ack := func(from int) [][]byte {
		return statetest.Argv(strings.Fields("XACK s g" + statetest.IDList(from, 10, 1))...)
	}
	for _, tc := range []struct {
		name string
		cmds [][][]byte
		want writeCount
	}{
		// The head, the group and the consumer are written beside the run.
		{"XREADGROUP", [][][]byte{read}, writeCount{sets: 6}},
		{"XACK", [][][]byte{ack(21)}, writeCount{sets: 3, deletes: 3}},
		{"both in one record", [][][]byte{read, ack(31)}, writeCount{sets: 3}},
	} {
		r.NowMS++
		b := r.DB.NewIndexedBatch()
		c := &writeCounter{Batch: pebblekv.NewBatch(b)}
		for _, argv := range tc.cmds {
			v, _, err := r.State.Apply(c, r.NowMS, [][][]byte{argv})
			if err != nil || v[0].IsErr() || v[0].IsNull() {
				t.Fatalf("%s: %v, %v", argv, v, err)
			}
		}
		if err := r.State.Flush(c); err != nil {
			t.Fatal(err)
		}
		if err := b.Commit(pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		if c.writeCount != tc.want {
			t.Errorf("%s: %+v, not %+v", tc.name, c.writeCount, tc.want)
		}
	}
}

// writeCount is a number of operations of each sort.
type writeCount struct{ gets, sets, deletes int }

// writeCounter is a batch that counts its operations.
type writeCounter struct {
	pebblekv.Batch
	writeCount
}

func (c *writeCounter) Get(key []byte) ([]byte, bool, error) {
	c.gets++
	return c.Batch.Get(key)
}

func (c *writeCounter) Set(key, value []byte) error {
	c.sets++
	return c.Batch.Set(key, value)
}

func (c *writeCounter) Delete(key []byte) error {
	c.deletes++
	return c.Batch.Delete(key)
}
