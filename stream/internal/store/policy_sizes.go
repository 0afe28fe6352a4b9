package store

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A stream with TRIM-MAXBYTES, FULL-BYTES or tiering knows how many bytes its entries take. Other streams do not, so that
// their heads stay as they are. When such a rule is set, _DUE adds up the chunks, some at a time.

// SizesHead is the part of a policy about bytes.
//
//	+---------------+-----------------+
//	| bytes uvarint | upTo: short ID  |
//	+---------------+-----------------+
type SizesHead struct {
	Bytes uint64      // sum of the sizes of all chunks that begin before UpTo
	UpTo  streamid.ID // 0-0: none was counted; streamid.Max: all were
}

func (s *SizesHead) append(b []byte) []byte {
	return s.UpTo.AppendShort(binary.AppendUvarint(b, s.Bytes))
}

func readSizes(r *keyspace.Reader) SizesHead {
	return SizesHead{Bytes: r.Uvarint(), UpTo: protocol.ReadShortID(r)}
}

// Complete reports whether Bytes is that of the whole stream.
func (s *SizesHead) Complete() bool { return s.UpTo == streamid.Max }

// Measured reports whether the sizes of all chunks of h are counted.
func (h *Head) Measured() bool { return h.Policy != nil && h.Policy.Sizes.Complete() }

// Size returns how many bytes the live entries of c take: their share of the listpack in which Redis would store the
// chunk. For example, a chunk had four entries of 4,000 bytes in all. After an XDEL of one it has 3,000.
func (c *Chunk) Size() uint64 {
	if c.Total == 0 || c.Live == c.Total {
		return c.Bytes * min(c.Live, 1)
	}
	return c.Bytes * c.Live / c.Total
}

// ShareOf returns n * part / whole. part is at most whole, which is not zero.
func ShareOf(n, part, whole uint64) uint64 {
	hi, lo := bits.Mul64(n, part)
	q, _ := bits.Div64(hi, lo, whole)
	return q
}

// SizeOf returns the size of a chunk of h, or zero if SizesHead.Bytes does not include it.
func (h *Head) SizeOf(c *Chunk) uint64 {
	if h.Policy == nil || !c.First.Less(h.Policy.Sizes.UpTo) {
		return 0
	}
	return c.Size()
}

// appendSized is appendChunk for a stream with a policy.
func (tx *Tx) appendSized(h *Head, id streamid.ID, words [][]byte, size uint64) error {
	first, before := h.Tail.First, h.SizeOf(&h.Tail)
	if err := tx.appendChunk(h, id, words, size); err != nil {
		return err
	}
	if h.Tail.First == first {
		h.Policy.Sizes.Bytes -= before
	}
	h.Policy.Sizes.Bytes += h.SizeOf(&h.Tail)
	return nil
}

// resize counts that c, a chunk of h, is about to be stored in place of its former record.
func (tx *Tx) resize(h *Head, c *Chunk) error {
	if h.Policy == nil || !c.First.Less(h.Policy.Sizes.UpTo) {
		return nil
	}
	old := h.Tail
	switch {
	case c.First == h.Tail.First:
	case h.Front.Live > 0 && c.First == h.Front.First:
		old = h.Front
	default:
		v, ok, err := tx.KV.Get(tx.IDKey(h, KindChunk, c.First))
		if err == nil && !ok {
			err = fmt.Errorf("stream: %q has no chunk %v", h.Name, c.First)
		}
		if err == nil {
			old, err = DecodeChunk(c.First, v)
		}
		if err != nil {
			return err
		}
	}
	h.AddSize(c, c.Size()-old.Size())
	return nil
}

// AddSize counts n more bytes for the chunk c of h. n wraps around for fewer.
func (h *Head) AddSize(c *Chunk, n uint64) {
	h.Policy.Sizes.Bytes += n
	if h.IsCold(c.First) {
		h.Tier.Bytes += n
	}
}
