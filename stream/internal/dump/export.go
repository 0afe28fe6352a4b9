package dump

import (
	"bytes"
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
	own, inherited := p.Own.WithoutLocal(), p.Inherited().WithoutLocal()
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

// Export fills in out with the stream h. The entries are read only when the caller ranges over out.Chunks.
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

// RuleOf returns the options that stream-policies give to h, without the local limits.
func RuleOf(tx *store.Tx, h *store.Head) (protocol.Options, error) {
	p, err := retention.ShownPolicy(tx, h)
	if err != nil {
		return nil, err
	}
	return protocol.RetentionOf(&rdb.Stream{Policy: p.Given.Encoded()}), nil
}
