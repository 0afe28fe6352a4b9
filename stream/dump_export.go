package stream

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"

	"millrace/kv"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Export calls visit with each key of the slots first to last that is alive at nowMS. The entries of a stream are
// read while visit asks for its chunks. All other parts of one value are in memory. It is for a state that no node uses.
//
// A partitioned stream comes as one stream with the slot of its root. So r must have the keys of all shards, and no change may be under way.
func Export(r kv.Reader, first, last uint16, nowMS int64, visit func(*rdb.Key) error) error {
	return ExportSome(r, first, last, nowMS, func([]byte) bool { return true }, visit)
}

// ExportSome is Export for the keys that wanted accepts. It reads nothing of the others, so it needs none of their cold entries.
func ExportSome(r kv.Reader, first, last uint16, nowMS int64, wanted func(name []byte) bool, visit func(*rdb.Key) error) error {
	s := NewState(first, last)
	return s.reading(r, nowMS).eachName(0, func(_ place, name []byte) (bool, error) {
		if !wanted(name) {
			return true, nil
		}
		tx := s.reading(r, nowMS) // one for each name, because it keeps the heads that it has read
		h, err := tx.head(name)
		if err != nil || h == nil || h.isPartition() {
			return true, err
		}
		k := &rdb.Key{Name: name, ExpireAtMS: h.ExpireAtMS}
		var walkErr error
		switch {
		case h.Type == TypeString:
			k.String, err = tx.stringValue(h)
		case h.Type == TypeList:
			k.Elements = tx.exportList(h, &walkErr)
		case h.hasElements():
			err = tx.exportElements(h, k)
		default:
			var holders []holder
			k.Stream, holders, err = tx.exportStream(h)
			k.Chunks = func(yield func(*rdb.Chunk) bool) {
				if walkErr == nil {
					walkErr = exportChunks(name, holders, k.Stream, yield)
				}
			}
		}
		if err == nil {
			err = visit(k)
		}
		return true, firstError(err, walkErr)
	})
}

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
		if len(c.Entries) == defaultChunkMaxEntries || c.Bytes >= defaultChunkMaxBytes {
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

// exportElements reads a hash, a set or a sorted set with the command that has no bound on its size.
func (tx *Tx) exportElements(h *Head, k *rdb.Key) error {
	argv := [][]byte{[]byte("ZSCAN"), h.Name, []byte("0"), []byte("COUNT"), []byte("100")}
	switch h.Type {
	case TypeHash:
		argv[0] = []byte("HSCAN")
	case TypeSet:
		_, err := tx.inOrder(h, func(member, _ []byte) (bool, error) { // only a record can be refused
			k.Set = append(k.Set, bytes.Clone(member))
			return true, nil
		})
		return err
	}
	for {
		v, err := tx.read(new(invoke(argv)))
		if err != nil || v.IsErr() {
			return firstError(err, fmt.Errorf("export %q: %s", h.Name, v.Str))
		}
		v, _, _ = resp.ParseValue(resp.Encode(v, 2)) // plain strings, in memory of their own
		for pair := range slices.Chunk(v.Elems[1].Elems, 2) {
			if h.Type == TypeHash {
				k.Hash = append(k.Hash, rdb.Field{Name: pair[0].Str, Value: pair[1].Str})
				continue
			}
			score, _ := strconv.ParseFloat(string(pair[1].Str), 64) // the command has printed it
			k.ZSet = append(k.ZSet, rdb.Member{Name: pair[0].Str, Score: score, Text: pair[1].Str})
		}
		if argv[2] = v.Elems[0].Str; string(argv[2]) == "0" {
			return nil
		}
	}
}
