package statetest

import (
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state"
)

// CountedBatch is a batch that counts the records that its iterators pass, tombstones
// included.
type CountedBatch struct {
	pebblekv.Batch
	Passed *int
}

func (b CountedBatch) Iter(lo, hi []byte) (kv.Iterator, error) {
	it, err := b.R.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	return countedIter{it, b.Passed}, err
}

type countedIter struct {
	*pebble.Iterator
	passed *int
}

func (it countedIter) Close() error {
	stats := it.Stats()
	*it.passed += stats.ForwardStepCount[pebble.InternalIterCall] + stats.ReverseStepCount[pebble.InternalIterCall] +
		int(stats.InternalStats.PointsCoveredByRangeTombstones)
	return it.Iterator.Close()
}

// Passed runs a command and returns the number of records that its iterators passed.
func (r *Rig) Passed(line string) int {
	r.T.Helper()
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	n := 0
	kv := CountedBatch{pebblekv.NewBatch(b), &n}
	argv := Argv(strings.Fields(line)...)
	c, refusal := state.Lookup(argv)
	if refusal != nil {
		r.T.Fatal(*refusal)
	}
	if !c.Is(command.Write) {
		v, refusal, err := r.State.Read(kv, r.NowMS, [][][]byte{argv})
		if err != nil || refusal != nil || v[0].IsErr() {
			r.T.Fatalf("%s: %v, %v, %v", line, v, refusal, err)
		}
		return n
	}
	v, _, err := r.State.Apply(kv, r.NowMS, [][][]byte{argv})
	if err == nil {
		err = r.State.Flush(kv)
	}
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	if err != nil || v[0].IsErr() {
		r.T.Fatalf("%s: %v, %v", line, v, err)
	}
	r.State.Committed()
	return n
}

// OpsBatch counts the operations of a command on a Pebble batch. The steps of an iterator include
// those over deleted keys, which Pebble makes by itself.
type OpsBatch struct {
	pebblekv.Batch
	Ops     int
	Lookups int // calls of Get and Iter
}

func (c *OpsBatch) Get(key []byte) ([]byte, bool, error) {
	c.Ops++
	c.Lookups++
	return c.Batch.Get(key)
}

func (c *OpsBatch) Set(key, value []byte) error {
	c.Ops++
	return c.Batch.Set(key, value)
}

func (c *OpsBatch) Delete(key []byte) error {
	c.Ops++
	return c.Batch.Delete(key)
}

func (c *OpsBatch) DeleteRange(lo, hi []byte) error {
	c.Ops++
	return c.Batch.DeleteRange(lo, hi)
}

func (c *OpsBatch) Iter(lo, hi []byte) (kv.Iterator, error) {
	c.Lookups++
	it, err := c.Batch.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	return opsIter{it.(*pebble.Iterator), c}, nil
}

// opsIter adds its steps to the count of its batch when it is closed.
type opsIter struct {
	*pebble.Iterator
	c *OpsBatch
}

func (i opsIter) Close() error {
	s := i.Stats()
	for _, n := range [...][pebble.NumStatsKind]int{s.ForwardSeekCount, s.ReverseSeekCount, s.ForwardStepCount, s.ReverseStepCount} {
		i.c.Ops += max(n[pebble.InternalIterCall], n[pebble.InterfaceCall])
	}
	return i.Iterator.Close()
}

// WorksOn runs a command on a state without caches, as after a start, and returns the number of
// its operations. It does not commit them.
func (r *Rig) WorksOn(argv [][]byte) (ops int, reply resp.Value) {
	r.T.Helper()
	c, reply := r.CountsOn(argv)
	return c.Ops, reply
}

// CountsOn is WorksOn with all counts. It runs the commands as one call, and returns the last reply.
func (r *Rig) CountsOn(cmds ...[][]byte) (*OpsBatch, resp.Value) {
	r.T.Helper()
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	c := &OpsBatch{Batch: pebblekv.NewBatch(b)}
	s := state.New(0, kv.Slots-1)
	replies, refusal, err := s.Apply(c, r.NowMS, cmds)
	if err == nil {
		err = s.Flush(c)
	}
	if err != nil {
		r.T.Fatalf("%.100s: %v", cmds, err)
	}
	if refusal != nil {
		return c, *refusal
	}
	return c, replies[len(replies)-1]
}
