package retention

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// maxTrimmed is the number of trimmed entries that are deleted whatever the length of the stream.
const maxTrimmed = 1024

// leaveEntries takes the first count entries from h, which are those before the chunk next. From level 3 on,
// Head.First is exact afterwards. Below, it is the start of next, and so only a bound if that entry is deleted.
func leaveEntries(tx *store.Tx, h *store.Head, count uint64, next *store.Chunk) error {
	h.Ahead = slices.Delete(h.Ahead, 0, int(min(count, uint64(len(h.Ahead)))))
	if next.BeginsLive() && !h.IsCold(next.First) {
		return leaveBefore(tx, h, count, next.First)
	}
	it, err := tx.EntryIter(h, next.First, streamid.Max)
	if err != nil {
		return err
	}
	first, ok := it.FirstID()
	if !ok {
		return keyspace.FirstError(it.Close(), fmt.Errorf("stream: the chunk %v of %q has no entries", next.First, h.Name))
	}
	if err := it.Close(); err != nil {
		return err
	}
	if tx.Level < level.Three && first != next.First {
		first = next.First
		h.Ahead = h.Ahead[:0]
		tx.Unsettle(h, store.FirstEnd)
	}
	return leaveBefore(tx, h, count, first)
}

// leaveBefore takes the first count entries from h, which are those before first, the new Head.First. It deletes them
// only if too many are stored.
func leaveBefore(tx *store.Tx, h *store.Head, count uint64, first streamid.ID) error {
	if h.HasCold() {
		if count = leaveCold(tx, h, count); count == 0 {
			h.First = first
			tx.Modify(&h.Key)
			return nil
		}
	}
	if h.Trimmed.Count == 0 {
		h.Trimmed.From = h.First
	}
	h.Trimmed.Count += count
	h.Length -= count
	h.First = first
	tx.Modify(&h.Key)
	if h.Trimmed.Count >= min(maxTrimmed, h.Length/2) {
		if err := tx.DropTrimmed(h, tx.RangeMin()); err != nil || h.Span.None() {
			return err
		}
	}
	return tx.ReclaimLater(h)
}

// leaveCold takes the cold ones among the first count entries from h, and returns how many of count are hot.
// If some are, it moves Head.First behind the cold ones.
func leaveCold(tx *store.Tx, h *store.Head, count uint64) (hot uint64) {
	n := min(count, h.Tier.Entries)
	h.Tier.Entries -= n
	h.Length -= n
	tx.Unsettle(h, 0) // so that Tx.EndCommand drops the segments
	if n < count {
		h.First = h.HotFrom()
	}
	return count - n
}
