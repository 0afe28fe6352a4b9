package retention

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// An exact trim ends inside a chunk, so it has to find the first entry that stays. Like a trim by whole chunks, it then mostly moves
// Head.First to that entry, and leaves the earlier ones stored for a while; store/trim_deferred.go says why.

// trimWithin deletes entries from the start of c, the first chunk of h, which does not go
// as a whole, and returns their number. With MINID it may still delete all live entries
// of c, when the last ID of c was deleted before and is not below the minimal ID.
func trimWithin(tx *store.Tx, h *store.Head, c store.Chunk, t *protocol.TrimArgs) (uint64, error) {
	// After dropChunks, First may be a deleted entry of c.
	if err := tx.Settle(h); err != nil {
		return 0, err
	}
	if h.IsCold(c.First) && (t.BlocksOnly() || trimsNothing(t, h)) {
		return 0, nil
	}
	count, upTo, err := countWithin(tx, h, t)
	if err != nil || count == 0 {
		return 0, err
	}
	if count == h.Length {
		c.Drop(count)
		err := dropAll(tx, h)
		h.KeepDead(c)
		return count, err
	}
	if err := dropEntries(tx, h, count, upTo); err != nil {
		return 0, err
	}
	c.Drop(count)
	return count, tx.UpdateChunk(h, &c)
}

// countWithin returns the number of entries of the first chunk of h that go, and the first
// entry of h that stays.
func countWithin(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (count uint64, upTo streamid.ID, err error) {
	if t.By == protocol.TrimMaxLen && t.Until.IsZero() {
		if h.Length <= t.MaxLen {
			return 0, streamid.ID{}, nil
		}
		count = h.Length - t.MaxLen
		upTo, err = entryAfter(tx, h, count)
		return count, upTo, err
	}
	err = eachFrontID(tx, h, func(id streamid.ID) (bool, error) {
		isNamed := id.Less(t.MinID)
		if t.By == protocol.TrimMaxLen {
			isNamed = h.Length-count > t.MaxLen
		}
		if isNamed && !t.EndsBy(id) {
			count++
			return true, tx.Step(1)
		}
		upTo = id
		return false, nil
	})
	return count, upTo, err
}

// dropEntries deletes the first count entries of h, which are those before the live entry upTo. The caller
// updates their chunks.
func dropEntries(tx *store.Tx, h *store.Head, count uint64, upTo streamid.ID) error {
	var err error
	fillsRanges := tx.Level >= level.TrimsDeleteRanges && h.Length/2 >= store.TrimmedRangeMin
	switch {
	case !h.Span.None() || h.HasCold() || fillsRanges:
		h.Ahead = slices.Delete(h.Ahead, 0, int(min(count, uint64(len(h.Ahead)))))
		return leaveBefore(tx, h, count, upTo)
	case count <= uint64(len(h.Ahead)):
		err = tx.Batch.Delete(tx.IDKey(h, store.KindEntry, h.First))
		for _, id := range h.Ahead[:count-1] {
			err = keyspace.FirstError(err, tx.Batch.Delete(tx.IDKey(h, store.KindEntry, id)))
		}
		h.Ahead = slices.Delete(h.Ahead, 0, int(count))
	default:
		h.Ahead = h.Ahead[:0]
		err = deleteSpan(tx, h, store.KindEntry, h.First, upTo, count)
	}
	if err != nil {
		return fmt.Errorf("trim entries of %q: %w", h.Name, err)
	}
	h.Length -= count
	h.First = upTo
	tx.Modify(&h.Key)
	return nil
}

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
	if tx.Level < level.ExactFirstID && first != next.First {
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
