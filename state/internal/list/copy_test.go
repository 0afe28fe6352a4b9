package list_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/state/statetest"
)

// TestCopiesChangeNothing runs random commands on a replica with room for copies, on one with little, and on one that restarts before each.
func TestCopiesChangeNothing(t *testing.T) {
	rnd := rand.New(rand.NewPCG(9, 3))
	rigs := []*statetest.Rig{statetest.NewRig(t), statetest.NewRig(t), statetest.NewRig(t)}
	rigs[1].State.LimitCopies(func() int { return 16_000 })
	common := []string{"LREM k 0 %d", "LREM k 1 %d", "LREM k -1 %d", "LPUSH k %d", "RPUSH k %d"}
	rare := []string{
		"LSET k 20 %d", "LINSERT k BEFORE %d 7", "LINSERT k AFTER %d 8", "LPOP k", "RPOP k 3", "LTRIM k 2 -3", "LMOVE k k LEFT RIGHT",
		"COPY k {k}2 REPLACE", "LREM {k}2 0 %d", "LPUSH {k}2 %d", "RENAME {k}2 k",
	}
	for step := range 3000 {
		line := common[rnd.IntN(len(common))]
		if rnd.IntN(6) == 0 {
			line = rare[rnd.IntN(len(rare))]
		}
		cmds := statetest.Commands(strings.Replace(line, "%d", fmt.Sprint(rnd.IntN(200)), 1))
		if step%2 == 0 { // a transaction
			cmds = append(cmds, statetest.Commands(fmt.Sprint("LPOS k ", rnd.IntN(200), " COUNT 0"))...)
		}
		rigs[2].State.Reset()
		var results [3]string
		for i, r := range rigs {
			replies := r.Apply(cmds...)
			results[i] = fmt.Sprint(replies, r.State.Spent())
		}
		if results[0] != results[1] || results[0] != results[2] {
			t.Fatalf("step %d, %q: the replies and units are %q", step, cmds, results)
		}
	}
	statetest.SameRecords(t, rigs[0], rigs[1])
	statetest.SameRecords(t, rigs[0], rigs[2])
}

type iterCounter struct {
	kv.Batch
	n *int
}

func (b iterCounter) Iter(lo, hi []byte) (kv.Iterator, error) {
	*b.n++
	return b.Batch.Iter(lo, hi)
}

func TestRunningJobsAreSearchedInMemory(t *testing.T) {
	const jobs = 200
	for budget, copied := range map[int]bool{1 << 20: true, 1 << 10: false} {
		r := statetest.NewRig(t)
		r.State.LimitCopies(func() int { return budget })
		for job := range jobs {
			r.Do(fmt.Sprint("LPUSH k ", job))
		}
		iterators := 0
		for job := range jobs {
			r.Commit(func(b kv.Batch) error {
				cmds := statetest.Commands(fmt.Sprint("LREM k 0 ", job*7%jobs), "LPUSH k new")
				_, _, err := r.State.Apply(iterCounter{b, &iterators}, r.NowMS, cmds)
				return err
			})
		}
		if copied != (iterators < jobs/10) {
			t.Errorf("with %d bytes, %d jobs take %d iterators", budget, jobs, iterators)
		}
	}
}
