package streams

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
)

// A stream with TRIM-MAXBYTES, FULL-BYTES or tiering knows how many bytes its entries take. Other streams do not, so that
// their heads stay as they are. When such a rule is set, _DUE adds up the chunks, some at a time.

// sizesHead is the part of a policy about bytes.
//
//	+---------------+-----------------+
//	| bytes uvarint | upTo: short ID  |
//	+---------------+-----------------+
type sizesHead struct {
	bytes uint64 // sum of the sizes of all chunks that begin before upTo
	upTo  ID     // 0-0: none was counted; MaxID: all were
}

func (s *sizesHead) append(b []byte) []byte {
	return s.upTo.appendShort(binary.AppendUvarint(b, s.bytes))
}

func readSizes(r *keyspace.Reader) sizesHead {
	return sizesHead{bytes: r.Uvarint(), upTo: readShortID(r)}
}

// complete reports whether bytes is that of the whole stream.
func (s *sizesHead) complete() bool { return s.upTo == MaxID }

// size returns how many bytes the live entries of c take: their share of the listpack in which Redis would store the
// chunk. For example, a chunk had four entries of 4,000 bytes in all. After an XDEL of one it has 3,000.
func (c *chunk) size() uint64 {
	if c.Total == 0 || c.Live == c.Total {
		return c.Bytes * min(c.Live, 1)
	}
	return c.Bytes * c.Live / c.Total
}

// sizeOf returns the size of a chunk of h, or zero if bytes does not include it.
func (h *Head) sizeOf(c *chunk) uint64 {
	if h.policy == nil || !c.First.Less(h.policy.sizes.upTo) {
		return 0
	}
	return c.size()
}

// appendSized is appendChunk for a stream with a policy.
func (tx *Tx) appendSized(h *Head, id ID, words [][]byte, size uint64) error {
	first, before := h.Tail.First, h.sizeOf(&h.Tail)
	if err := tx.appendChunk(h, id, words, size); err != nil {
		return err
	}
	if h.Tail.First == first {
		h.policy.sizes.bytes -= before
	}
	h.policy.sizes.bytes += h.sizeOf(&h.Tail)
	return nil
}

// resize counts that c, a chunk of h, is about to be stored in place of its former record.
func (tx *Tx) resize(h *Head, c *chunk) error {
	if h.policy == nil || !c.First.Less(h.policy.sizes.upTo) {
		return nil
	}
	old := h.Tail
	switch {
	case c.First == h.Tail.First:
	case h.front.Live > 0 && c.First == h.front.First:
		old = h.front
	default:
		v, ok, err := tx.KV.Get(tx.idKey(h, kindChunk, c.First))
		if err == nil && !ok {
			err = fmt.Errorf("stream: %q has no chunk %v", h.Name, c.First)
		}
		if err == nil {
			old, err = decodeChunk(c.First, v)
		}
		if err != nil {
			return err
		}
	}
	h.addSize(c, c.size()-old.size())
	return nil
}

// addSize counts n more bytes for the chunk c of h. n wraps around for fewer.
func (h *Head) addSize(c *chunk, n uint64) {
	h.policy.sizes.bytes += n
	if h.isCold(c.First) {
		h.tier.bytes += n
	}
}

// measure adds up to most chunks of h that were not counted so far. It returns how many it read.
func (tx *Tx) measure(h *Head, most int) (n int, err error) {
	s := &h.policy.sizes
	tx.dirty(h)
	if h.Tail.First.Less(s.upTo) { // the chunks that were still to be counted are gone
		s.upTo = MaxID
		return 1, nil
	}
	if h.Chunks > 1 {
		front, err := tx.frontChunk(h)
		if err != nil {
			return 0, err
		}
		lo, hi := tx.bounds(h, kindChunk, maxID(s.upTo, front.First), h.Tail.First)
		err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
			if n >= most {
				return false, nil
			}
			c, err := decodeChunk(idOfKey(key), value)
			if c.First == front.First {
				c = front // its record may be old
			}
			if c.First == h.Tail.First || err != nil {
				return false, err
			}
			n++
			h.addSize(&c, c.size())
			s.upTo, err = c.First.Succ()
			return true, err
		})
		if err != nil || n >= most {
			return n, err
		}
	}
	h.addSize(&h.Tail, h.Tail.size())
	s.upTo = MaxID
	return n + 1, nil
}
