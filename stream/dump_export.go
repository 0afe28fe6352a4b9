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
func Export(r kv.Reader, first, last uint16, nowMS int64, visit func(*rdb.Key) error) error {
	s := NewState(first, last)
	return s.reading(r, nowMS).eachName(0, func(_ place, name []byte) (bool, error) {
		tx := s.reading(r, nowMS) // one for each name, because it keeps the heads that it has read
		h, err := tx.head(name)
		if err != nil || h == nil {
			return true, err
		}
		k := &rdb.Key{Name: name, ExpireAtMS: h.ExpireAtMS}
		var walkErr error
		switch {
		case h.Type == TypeString:
			k.String, err = tx.stringValue(h)
		case h.hasElements():
			err = tx.exportElements(h, k)
		default:
			k.Stream, err = tx.newDumper(h, rdb.Budget{Left: math.MaxInt}).rest()
			if err == nil && h.policy != nil && !h.policy.empty() { // no file has stream-policies, so its rules count as the stream's own
				k.Stream.Policy = h.policy.ruleSet.append(nil)
			}
			if err == nil {
				rewindParked(k.Stream)
			}
			k.Chunks = func(yield func(*rdb.Chunk) bool) { walkErr = firstError(walkErr, tx.exportChunks(h, k.Stream, yield)) }
		}
		if err == nil {
			err = visit(k)
		}
		return true, firstError(err, walkErr)
	})
}

// exportChunks yields the entries of h in chunks of Redis's usual size. It notes one deadline of an entry in s, if there is any.
func (tx *Tx) exportChunks(h *Head, s *rdb.Stream, yield func(*rdb.Chunk) bool) error {
	c, more := new(rdb.Chunk), true
	err := tx.walkEntries(h, ID{}, MaxID, false, func(id ID, raw []byte) (bool, error) {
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
	if err == nil && len(c.Entries) > 0 {
		yield(c)
	}
	return err
}

// exportElements reads a hash or a sorted set with the command that has no bound on its size.
func (tx *Tx) exportElements(h *Head, k *rdb.Key) error {
	argv := [][]byte{[]byte("ZSCAN"), h.Name, []byte("0"), []byte("COUNT"), []byte("100")}
	if h.Type == TypeHash {
		argv[0] = []byte("HSCAN")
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
