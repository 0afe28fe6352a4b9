package store

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// From level 3 on, the entries that one record appends to one stream are stored together, as a block: one key and one
// value. All replicas apply the same records, so they have the same blocks. A block never grows, and the blocks of a
// stream do not overlap.
//
// The key of a block is that of its last entry, followed by blockSuffix. So one seek to the key of any ID finds
// the block that may hold it. A block of one entry is stored as that entry alone, as all entries are at level 2.
//
//	+---------+---------+-----+--------+--------+-----+----------------+
//	| entry 1 | entry 2 | …   | row 1  | row 2  | …   | bytes of rows  |
//	|         |         |     |        |        |     | u16            |
//	+---------+---------+-----+--------+--------+-----+----------------+
//
//	a row:
//	+---------------------+---------+--------------------+
//	| ms - that before    | seq     | bytes of the entry |
//	| uvarint             | uvarint | uvarint            |
//	+---------------------+---------+--------------------+
//
// The entries have the format of entry.go, so that readers use them where they lie. Field names are repeated, because
// a shared list of them would make each reader build the entry again. Pebble's compression removes them where that pays.
// The format has no version of its own: the version of the stream's head covers it.
//
// The other parts: entry_block_open.go appends, entry_iter.go reads, entry_block_holes.go deletes,
// and entry_reclaim.go frees the space.

const (
	blockSuffix = 'b'

	// MaxBlockEntries is the number of bits in a holes record.
	MaxBlockEntries = 128
	// maxBlockBytes bounds the entries of a block, because the look-up of one entry reads all of them.
	maxBlockBytes = 32 << 10
)

// Block is a decoded block: entries in the order of their IDs.
type Block struct {
	IDs    []streamid.ID
	Values [][]byte
}

// Add appends an entry, whose ID is above all others of b. It does not copy value.
func (b *Block) Add(id streamid.ID, value []byte) {
	b.IDs, b.Values = append(b.IDs, id), append(b.Values, value)
}

// reset removes all entries and keeps the memory of the lists.
func (b *Block) reset() {
	clear(b.Values)
	b.IDs, b.Values = b.IDs[:0], b.Values[:0]
}

// Last returns the ID in the key of b, which must not be empty.
func (b *Block) Last() streamid.ID { return b.IDs[len(b.IDs)-1] }

// Spans reports whether id lies between the first and the last entry of b, both included.
func (b *Block) Spans(id streamid.ID) bool {
	return len(b.IDs) > 0 && !id.Less(b.IDs[0]) && !b.Last().Less(id)
}

// search returns the index of the first entry from id on, and whether that entry is id.
func (b *Block) search(id streamid.ID) (int, bool) {
	return slices.BinarySearchFunc(b.IDs, id, streamid.ID.Compare)
}

// append appends the value of b, which has several entries.
func (b *Block) append(dst []byte) []byte {
	for _, v := range b.Values {
		dst = append(dst, v...)
	}
	start, ms := len(dst), uint64(0)
	for i, id := range b.IDs {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, id.MS-ms), id.Seq)
		dst = binary.AppendUvarint(dst, uint64(len(b.Values[i])))
		ms = id.MS
	}
	return binary.BigEndian.AppendUint16(dst, uint16(len(dst)-start))
}

// Decode replaces b by the block that is stored under the ID last. Its entries share memory with value.
func (b *Block) Decode(last streamid.ID, value []byte) error {
	b.reset()
	end := len(value) - 2
	if end < 0 || end < int(binary.BigEndian.Uint16(value[end:])) {
		return errBlock(last, value)
	}
	start := end - int(binary.BigEndian.Uint16(value[end:]))
	entries, rows := value[:start], keyspace.NewReader(value[start:end])
	most := min(len(rows.Rest)/3, MaxBlockEntries)
	b.IDs, b.Values = slices.Grow(b.IDs, most), slices.Grow(b.Values, most)
	for before := (streamid.ID{}); len(rows.Rest) > 0; {
		id := streamid.ID{MS: before.MS + rows.Uvarint(), Seq: rows.Uvarint()}
		n := rows.Uvarint()
		if rows.Bad || n > uint64(len(entries)) || !before.Less(id) || len(b.IDs) == MaxBlockEntries {
			return errBlock(last, value)
		}
		b.Add(id, entries[:n:n])
		before, entries = id, entries[n:]
	}
	if len(entries) > 0 || len(b.IDs) < 2 || b.Last() != last {
		return errBlock(last, value)
	}
	return nil
}

func errBlock(last streamid.ID, value []byte) error {
	return fmt.Errorf("stream: block %v of %d bytes cannot be decoded", last, len(value))
}

// ParseEntryKey reads the part after the kind of a key of KindEntry. several says that it is the key of a block.
func ParseEntryKey(rest []byte) (id streamid.ID, several, ok bool) {
	several = len(rest) == streamid.Size+1 && rest[streamid.Size] == blockSuffix
	if !several && len(rest) != streamid.Size {
		return streamid.ID{}, false, false
	}
	return streamid.FromBytes(rest), several, true
}

// BlockKey returns the key of the block of several entries that ends with last. It is valid until the next key is built.
func (tx *Tx) BlockKey(h *Head, last streamid.ID) []byte {
	tx.KeyBuf = append(tx.IDKey(h, KindEntry, last), blockSuffix)
	return tx.KeyBuf
}

// AppendEntriesEnd appends the first key after those of the entry id and of a block that ends with it.
func (h *Head) AppendEntriesEnd(dst []byte, id streamid.ID) []byte {
	return append(id.AppendBytes(append(append(dst, h.Prefix...), KindEntry)), blockSuffix+1)
}

// blockSpan is the part of a head that bounds the distance from the first ID of any block to its last. A look-up
// searches no further, so that the look-up of a deleted entry does not cross the tombstones of all that follow.
//
// The blocks of generated IDs lie within one millisecond. Wide blocks, which do not, come from given IDs, as in an import. Only
// look-ups between the first and the last wide block search as far as these reach. For example, after an import of entries that
// are seconds apart, the look-up of an ID that XADD has generated since searches at most 127 sequence numbers.
//
//	+------------+-------------+--------------------------------------------+
//	| ms uvarint | seq uvarint | only if ms is not 0: from, to: short IDs   |
//	+------------+-------------+--------------------------------------------+
type blockSpan struct {
	seq      uint64      // of the blocks within one millisecond
	ms       uint64      // of the wide blocks
	from, to streamid.ID // bound the wide blocks that have live entries, both included
}

// The greatest span of a block. Entries that are five seconds apart still nearly fill one.
const (
	maxSpanMS  = 600_000
	maxSpanSeq = 1 << 14
)

// mayShareBlock reports whether a block may reach from first to last.
func mayShareBlock(first, last streamid.ID) bool {
	if first.MS == last.MS {
		return last.Seq-first.Seq <= maxSpanSeq
	}
	return last.MS-first.MS <= maxSpanMS
}

func (s *blockSpan) append(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, s.ms), s.seq)
	if s.ms == 0 {
		return b
	}
	return s.to.AppendShort(s.from.AppendShort(b))
}

func readSpan(r *keyspace.Reader) (s blockSpan) {
	if s.ms, s.seq = r.Uvarint(), r.Uvarint(); s.ms > 0 {
		s.from, s.to = protocol.ReadShortID(r), protocol.ReadShortID(r)
	}
	return s
}

// None reports whether the stream has never had a block of several entries.
func (s *blockSpan) None() bool { return s.ms == 0 && s.seq == 0 }

// include widens s for a block from first to last. It forgets the wide blocks if all end before live, which is Head.First.
func (s *blockSpan) include(first, last, live streamid.ID) {
	switch {
	case first.MS == last.MS:
		s.seq = max(s.seq, last.Seq-first.Seq)
	case s.ms == 0 || s.to.Less(live):
		s.ms, s.from, s.to = last.MS-first.MS, first, last
	default:
		s.ms, s.from, s.to = max(s.ms, last.MS-first.MS), streamid.Lesser(s.from, first), streamid.Greater(s.to, last)
	}
}

// End returns the greatest ID with which a block that spans id can end, unless the block is trimmed.
func (s *blockSpan) End(id streamid.ID) streamid.ID {
	end := streamid.ID{MS: id.MS, Seq: id.Seq + min(s.seq, math.MaxUint64-id.Seq)}
	if id.Less(s.from) || !id.Less(s.to) {
		return end
	}
	return streamid.Greater(end, streamid.Lesser(s.to, streamid.ID{MS: id.MS + min(s.ms, math.MaxUint64-id.MS), Seq: math.MaxUint64}))
}
