package streams

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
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
// entry stays whole. If no further trims come, Tx.reclaim deletes what is left.

// trimmedHead is the part of a head about trimmed entries that are still stored.
//
//	+---------------+------------------------------+
//	| count uvarint | only if that is not 0: from  |
//	+---------------+------------------------------+
type trimmedHead struct {
	count uint64
	from  ID // lower bound of these entries; all others of the stream are after them
}

const (
	// maxTrimmed is the number of trimmed entries that are deleted whatever the length of the stream.
	maxTrimmed = 1024
	// trimmedRangeMin is the smallest number of trimmed entries that one range tombstone deletes. Fewer are
	// deleted one by one, because every later iterator pays for each range tombstone. With a greater number,
	// short streams leave so many point tombstones that Pebble keeps rewriting their tables.
	trimmedRangeMin = 32
	// earlyRangeMin takes its place below level.TrimsDeleteRanges.
	earlyRangeMin = 256
)

// rangeMin returns the trimmedRangeMin of the record's level.
func (tx *Tx) rangeMin() uint64 {
	if tx.Level < level.TrimsDeleteRanges {
		return earlyRangeMin
	}
	return trimmedRangeMin
}

func (t *trimmedHead) append(b []byte) []byte {
	b = binary.AppendUvarint(b, t.count)
	if t.count == 0 {
		return b
	}
	return t.from.appendShort(b)
}

func readTrimmed(r *keyspace.Reader) (t trimmedHead) {
	if t.count = r.Uvarint(); t.count > 0 {
		t.from = readShortID(r)
	}
	return t
}

// leaveEntries takes the first count entries from h, which are those before the chunk next. From level 3 on,
// Head.First is exact afterwards. Below, it is the start of next, and so only a bound if that entry is deleted.
func (tx *Tx) leaveEntries(h *Head, count uint64, next *chunk) error {
	h.ahead = slices.Delete(h.ahead, 0, int(min(count, uint64(len(h.ahead)))))
	if next.beginsLive() && !h.isCold(next.First) {
		return tx.leaveBefore(h, count, next.First)
	}
	it, err := tx.entryIter(h, next.First, MaxID)
	if err != nil {
		return err
	}
	first, ok := it.firstID()
	if !ok {
		return keyspace.FirstError(it.close(), fmt.Errorf("stream: the chunk %v of %q has no entries", next.First, h.Name))
	}
	if err := it.close(); err != nil {
		return err
	}
	if tx.Level < level.Three && first != next.First {
		first = next.First
		h.ahead = h.ahead[:0]
		tx.unsettle(h, firstEnd)
	}
	return tx.leaveBefore(h, count, first)
}

// leaveBefore takes the first count entries from h, which are those before first, the new Head.First. It deletes them
// only if too many are stored.
func (tx *Tx) leaveBefore(h *Head, count uint64, first ID) error {
	if h.hasCold() {
		if count = tx.leaveCold(h, count); count == 0 {
			h.First = first
			tx.Modify(&h.Key)
			return nil
		}
	}
	if h.trimmed.count == 0 {
		h.trimmed.from = h.First
	}
	h.trimmed.count += count
	h.Length -= count
	h.First = first
	tx.Modify(&h.Key)
	if h.trimmed.count >= min(maxTrimmed, h.Length/2) {
		if err := tx.dropTrimmed(h, tx.rangeMin()); err != nil || h.span.none() {
			return err
		}
	}
	return tx.reclaimLater(h)
}

// dropTrimmed deletes the trimmed entries of h. It needs no range tombstone if there are less than rangeMin.
func (tx *Tx) dropTrimmed(h *Head, rangeMin uint64) error {
	t := h.trimmed
	if t.count == 0 {
		return nil
	}
	h.trimmed = trimmedHead{}
	lo, hi := h.entriesBetween(t.from, h.First)
	if t.count >= rangeMin {
		tx.state.Removed = append(tx.state.Removed, keyspace.KeyRange{Lo: lo, Hi: hi})
		return nil
	}
	if err := tx.DeleteEach(lo, hi); err != nil {
		return fmt.Errorf("delete trimmed entries of %q: %w", h.Name, err)
	}
	return nil
}

// entriesBetween returns the range of the keys of entries from from up to end, excluded.
func (h *Head) entriesBetween(from, end ID) (lo, hi []byte) {
	lo = from.appendBytes(append(append([]byte(nil), h.Prefix...), kindEntry))
	return lo, end.appendBytes(append(append([]byte(nil), h.Prefix...), kindEntry))
}
