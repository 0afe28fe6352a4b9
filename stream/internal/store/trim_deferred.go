package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A trim with "~" takes whole chunks of entries from the start of a stream. It leaves these entries stored for a
// while, because to delete each would cost a search for its ID, and a tombstone that flushes and compactions
// carry along. The entries lie before Head.First, where no command looks. Once there are half as many as the stream
// has entries, one range tombstone deletes all of them.
//
// For example, each trim of a stream of 1,000 entries takes a chunk of 37. The first 13 trims delete only the
// records of the chunks. The 14th deletes 518 entries at once.
//
// An exact trim leaves its entries too, unless the stream is very short and has no blocks. The block of the first live
// entry stays whole. If no further trims come, Tx.Reclaim deletes what is left.

// TrimmedHead is the part of a head about trimmed entries that are still stored.
//
//	+---------------+------------------------------+
//	| count uvarint | only if that is not 0: from  |
//	+---------------+------------------------------+
type TrimmedHead struct {
	Count uint64
	From  streamid.ID // lower bound of these entries; all others of the stream are after them
}

const (
	// TrimmedRangeMin is the smallest number of trimmed entries that one range tombstone deletes. Fewer are
	// deleted one by one, because every later iterator pays for each range tombstone. With a greater number,
	// short streams leave so many point tombstones that Pebble keeps rewriting their tables.
	TrimmedRangeMin = 32
	// earlyRangeMin takes its place below level.TrimsDeleteRanges.
	earlyRangeMin = 256
)

// RangeMin returns the TrimmedRangeMin of the record's level.
func (tx *Tx) RangeMin() uint64 {
	if tx.Level < level.TrimsDeleteRanges {
		return earlyRangeMin
	}
	return TrimmedRangeMin
}

func (t *TrimmedHead) append(b []byte) []byte {
	b = binary.AppendUvarint(b, t.Count)
	if t.Count == 0 {
		return b
	}
	return t.From.AppendShort(b)
}

func readTrimmed(r *keyspace.Reader) (t TrimmedHead) {
	if t.Count = r.Uvarint(); t.Count > 0 {
		t.From = protocol.ReadShortID(r)
	}
	return t
}

// DropTrimmed deletes the trimmed entries of h. It needs no range tombstone if there are fewer than rangeMin.
func (tx *Tx) DropTrimmed(h *Head, rangeMin uint64) error {
	t := h.Trimmed
	if t.Count == 0 {
		return nil
	}
	h.Trimmed = TrimmedHead{}
	lo, hi := h.entriesBetween(t.From, h.First)
	if t.Count >= rangeMin {
		tx.State.Removed = append(tx.State.Removed, keyspace.KeyRange{Lo: lo, Hi: hi})
		return nil
	}
	if err := tx.DeleteEach(lo, hi); err != nil {
		return fmt.Errorf("delete trimmed entries of %q: %w", h.Name, err)
	}
	return nil
}

// entriesBetween returns the range of the keys of entries from from up to end, excluded.
func (h *Head) entriesBetween(from, end streamid.ID) (lo, hi []byte) {
	lo = from.AppendBytes(append(append([]byte(nil), h.Prefix...), KindEntry))
	return lo, end.AppendBytes(append(append([]byte(nil), h.Prefix...), KindEntry))
}
