package dump

import (
	"bytes"
	"container/heap"
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// Export fills in out with the stream h. The entries are read only when the caller ranges over out.Chunks, and an error
// of that walk goes to walkErr.
func Export(tx *store.Tx, h *store.Head, out *rdb.Key, walkErr *error) error {
	s, holders, err := exportStream(tx, h)
	out.Stream = s
	out.Chunks = func(yield func(*rdb.Chunk) bool) {
		if *walkErr == nil {
			*walkErr = exportChunks(h.Name, holders, s, yield)
		}
	}
	return err
}

// holder is a stream that has entries of an exported stream, with the Tx that can read them.
type holder struct {
	tx *store.Tx
	h  *store.Head
}

// exportStream returns all of the stream h but its entries, and the streams that hold these.
func exportStream(tx *store.Tx, h *store.Head) (*rdb.Stream, []holder, error) {
	if h.IsRoot() {
		return exportPartitioned(tx, h)
	}
	d := NewDumper(tx, h, rdb.Budget{Left: math.MaxInt})
	if err := exportPolicy(tx, h, d.Out); err != nil {
		return nil, nil, err
	}
	s, err := d.rest()
	return s, []holder{{tx, h}}, err
}

// exportPolicy gives s the rules of h. The local limits stay behind, because they suit only the disks of this cluster.
func exportPolicy(tx *store.Tx, h *store.Head, s *rdb.Stream) error {
	p, err := retention.ShownPolicy(tx, h)
	if err != nil {
		return err
	}
	own, inherited := p.Own.WithoutLocal(), inheritedRules(p).WithoutLocal()
	if tx.Level < level.ExportsKeepInheritance {
		own, inherited = p.WithoutLocal(), protocol.RuleSet{}
	}
	s.Policy, s.Inherited, s.Tiered = own.Encoded(), inherited.Encoded(), h.Policy.LocalRules(h).Tiers()
	return nil
}

// exportChunks yields the entries of holders in chunks of Redis's usual size. It notes one deadline of an entry in s, if there is any.
// It returns an error unless it finds as many entries as s counts, because a file with a gap looks complete.
func exportChunks(name []byte, holders []holder, s *rdb.Stream, yield func(*rdb.Chunk) bool) error {
	c, more, found := new(rdb.Chunk), true, uint64(0)
	err := walkMerged(holders, func(id streamid.ID, raw []byte) (bool, error) {
		found++
		words, err := protocol.EntryWords(bytes.Clone(raw))
		if err != nil {
			return false, err
		}
		if atMS := store.EndOf(raw); atMS != 0 && s.Ends == nil {
			s.Ends = []rdb.End{{ID: id, AtMS: atMS}}
		}
		c.Entries, c.Bytes = append(c.Entries, rdb.Entry{ID: id, Words: words, EndMS: store.EndOf(raw)}), c.Bytes+len(raw)
		c.ID = c.Entries[0].ID
		if len(c.Entries) == keyspace.DefaultChunkMaxEntries || c.Bytes >= keyspace.DefaultChunkMaxBytes {
			more, c = yield(c), new(rdb.Chunk)
		}
		return more, nil
	})
	switch {
	case err != nil || !more:
		return err
	case found != s.Length:
		return fmt.Errorf("stream: %q counts %d entries, and the export has found %d", name, s.Length, found)
	case len(c.Entries) > 0:
		yield(c)
	}
	return nil
}

// RuleOf returns the options that stream-policies give to h, without the local limits.
func RuleOf(tx *store.Tx, h *store.Head) (protocol.Options, error) {
	p, err := retention.ShownPolicy(tx, h)
	if err != nil {
		return nil, err
	}
	return protocol.RetentionOf(&rdb.Stream{Policy: p.Given.Encoded()}), nil
}

// walkMerged calls f on the entries of all streams in the order of their IDs, until f returns false or an error. It holds one block of each stream.
func walkMerged(streams []holder, f func(id streamid.ID, raw []byte) (bool, error)) (err error) {
	var opened []*store.EntryIter
	defer func() {
		for _, it := range opened {
			err = keyspace.FirstError(it.Close(), err)
		}
	}()
	var next iterHeap
	for _, s := range streams {
		if s.h.Length == 0 {
			continue
		}
		it, err := s.tx.EntryIter(s.h, streamid.ID{}, streamid.Max)
		if err != nil {
			return err
		}
		if opened = append(opened, it); it.First() {
			next = append(next, it)
		} else if it.Err != nil {
			return it.Err
		}
	}
	heap.Init(&next)
	for len(next) > 0 {
		it := next[0]
		if more, err := f(it.ID(), it.Value()); err != nil || !more {
			return err
		}
		clear(it.Tx.ColdUsed) // otherwise it grows with the stream
		switch {
		case it.Next():
			heap.Fix(&next, 0)
		case it.Err != nil:
			return it.Err
		default:
			heap.Pop(&next)
		}
	}
	return nil
}

// iterHeap is a heap.Interface whose first iterator stands at the least ID.
type iterHeap []*store.EntryIter

func (q *iterHeap) Len() int { return len(*q) }

func (q *iterHeap) Less(i, j int) bool { return (*q)[i].ID().Less((*q)[j].ID()) }

func (q *iterHeap) Swap(i, j int) { (*q)[i], (*q)[j] = (*q)[j], (*q)[i] }

func (q *iterHeap) Push(any) { panic("stream: a merge gains no stream") }

func (q *iterHeap) Pop() any {
	*q = (*q)[:len(*q)-1]
	return nil
}

// inheritedRules returns the rules that are in force only because of stream-policies.
func inheritedRules(p *store.Policy) protocol.RuleSet {
	rules := p.Given
	for _, o := range protocol.LimitOptions {
		if *o.Field(&p.Own) != 0 {
			*o.Field(&rules) = 0
		}
	}
	if p.Own.Refs != 0 {
		rules.Refs = 0
	}
	return rules
}
