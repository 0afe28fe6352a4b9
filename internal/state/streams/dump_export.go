package streams

import (
	"bytes"
	"fmt"
	"math"

	"millrace/internal/state/keyspace"
	"millrace/stream/rdb"
)

// holder is a stream that has entries of an exported stream, with the Tx that can read them.
type holder struct {
	tx *Tx
	h  *Head
}

// exportStream returns all of the stream h but its entries, and the streams that hold these.
func (tx *Tx) exportStream(h *Head) (*rdb.Stream, []holder, error) {
	if h.isRoot() {
		return tx.exportPartitioned(h)
	}
	d := tx.newDumper(h, rdb.Budget{Left: math.MaxInt})
	d.out.Policy, d.out.Tiered = h.exportedPolicy(), h.policy.localRules(h).tiers()
	s, err := d.rest()
	return s, []holder{{tx, h}}, err
}

// exportedPolicy returns the rules of h. No file has stream-policies, so its rules count as the stream's own.
// The local limits stay behind, because they suit only the disks of this cluster.
func (h *Head) exportedPolicy() []byte {
	if p := h.policy; p != nil && (p.own.withoutLocal() != ruleSet{} || p.given.withoutLocal() != ruleSet{}) {
		return new(p.withoutLocal()).append(nil)
	}
	return h.policy.rules()
}

// exportChunks yields the entries of holders in chunks of Redis's usual size. It notes one deadline of an entry in s, if there is any.
// It returns an error unless it finds as many entries as s counts, because a file with a gap looks complete.
func exportChunks(name []byte, holders []holder, s *rdb.Stream, yield func(*rdb.Chunk) bool) error {
	c, more, found := new(rdb.Chunk), true, uint64(0)
	err := walkMerged(holders, func(id ID, raw []byte) (bool, error) {
		found++
		words, err := entryWords(bytes.Clone(raw))
		if err != nil {
			return false, err
		}
		if atMS := endOf(raw); atMS != 0 && s.Ends == nil {
			s.Ends = []rdb.End{{ID: rdb.ID(id), AtMS: atMS}}
		}
		c.Entries, c.Bytes = append(c.Entries, rdb.Entry{ID: rdb.ID(id), Words: words, EndMS: endOf(raw)}), c.Bytes+len(raw)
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
