package test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/state/statetest"
)

// countingBatch counts the reads and the point tombstones of writes.
type countingBatch struct {
	kv.Batch
	iterators, deletes *int
}

func (b countingBatch) Iter(lo, hi []byte) (kv.Iterator, error) {
	*b.iterators++
	return b.Batch.Iter(lo, hi)
}

func (b countingBatch) Delete(key []byte) error {
	*b.deletes++
	return b.Batch.Delete(key)
}

func TestCappedStreamSeldomReads(t *testing.T) {
	const limit, adds = 300, 900
	value := strings.Repeat("v", 1024) // so that a chunk has three entries
	for _, trim := range []string{"MAXLEN ~ 300", "MAXLEN 300", "MINID ~ FLOOR", "MINID FLOOR", ""} {
		r := statetest.NewRig(t)
		addSized(r, "s", limit, len(value))
		if trim == "" {
			r.Do("XCFGSET s TRIM-MAXLEN 300")
		}
		r.State.Reset() // the chunks are from before a restart
		var iterators, deletes int
		for i := 1; i <= adds; i++ {
			line := fmt.Sprintf("XADD s %s %d-0 k %s", strings.Replace(trim, "FLOOR", fmt.Sprint(i), 1), limit+i, value)
			r.Commit(func(b kv.Batch) error {
				_, _, err := r.State.Apply(countingBatch{b, &iterators, &deletes}, r.NowMS, statetest.Commands(line))
				return err
			})
		}
		if length := r.Do("XLEN s").Int; length > limit+4 || iterators > adds/30 || deletes > adds/2 {
			t.Errorf("%q keeps %d entries, with %d iterators and %d tombstones", trim, length, iterators, deletes)
		}
		r.Check(t)
	}
}

// TestFrontsChangeNothing runs random trims on a replica that keeps its caches, on one without rooms, and on one that
// restarts before each command and now and then gets a snapshot.
func TestFrontsChangeNothing(t *testing.T) {
	for seed, at := range []uint8{level.Three, level.Five, level.Six, level.Six} {
		rnd := rand.New(rand.NewPCG(uint64(seed), 93))
		rigs := []*statetest.Rig{statetest.NewRig(t), statetest.NewRig(t), statetest.NewRig(t)}
		rigs[1].State.LimitFronts(func() int { return 0 })
		last, limit := 0, 100
		for step := range 900 {
			var cmds [][][]byte
			switch p := rnd.IntN(200); {
			case p < 8:
				cmds = statetest.Commands(fmt.Sprint("XDEL s ", last-rnd.IntN(min(last, limit)+1)))
			case p < 10 && last > 0:
				cmds = append(cmds, statetest.Argv("RESTORE", "s", "0", string(rigs[0].Do("DUMP s").Str), "REPLACE"))
			case p < 12:
				limit = []int{0, 5, 40, 100, 100, 200}[rnd.IntN(6)]
				cmds = statetest.Commands("_DUE")
			case p < 14:
				cmds = statetest.Commands(fmt.Sprint("XDEL s ", last), fmt.Sprint("XSETID s ", max(last-1, 0), " MAXDELETEDID 0-1"))
			default:
				for range 1 + rnd.IntN(1+seed%2*3) { // only odd seeds make blocks
					last++
					how := []string{"=", "~"}[rnd.IntN(2)]
					trim := []string{fmt.Sprint("MAXLEN ", how, " ", limit), fmt.Sprint("MINID ", how, " ", max(last-limit, 0))}[rnd.IntN(2)]
					cmds = append(cmds, statetest.Commands(fmt.Sprint("XADD s ", trim, " ", last, " k v", strings.Repeat("v", rnd.IntN(1500))))...)
				}
			}
			if step%300 == 299 {
				rigs[2] = rigs[2].FromSnapshot(t)
			}
			rigs[2].State.Reset()
			var results [3]string
			for i, r := range rigs {
				r.NowMS = int64(1000 * (step + 1))
				r.State.SetLevel(at)
				replies := r.Apply(cmds...)
				results[i] = fmt.Sprint(replies, r.State.Spent())
			}
			if results[0] != results[1] || results[0] != results[2] {
				t.Fatalf("seed %d, step %d: the replies and units are %q", seed, step, results)
			}
			if step%50 == 49 {
				statetest.SameRecords(t, rigs[0], rigs[1])
				statetest.SameRecords(t, rigs[0], rigs[2])
				rigs[0].Check(t)
			}
		}
	}
}

func TestFrontsStayWithinTheirMemory(t *testing.T) {
	const budget, count = 20 << 10, 20
	r := statetest.NewRig(t)
	r.State.LimitFronts(func() int { return budget })
	for i := range count {
		addSized(r, fmt.Sprint("s", i), 150, 2000)
	}
	for length := 149; length > 0; length -= 3 {
		for i := range count {
			r.Do(fmt.Sprint("XTRIM s", i, " MAXLEN ", length))
		}
		if n := LongFrontBytes(r.State.LastCall()); n > budget {
			t.Fatalf("the fronts take %d bytes", n)
		}
	}
}
