package retention

import (
	"fmt"
	"math"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
)

// An entry can have a deadline, as a name can: XADD s PX 60000 * f v. The deadline is behind the fields in the record of
// the entry, and in a key that orders the deadlines of the stream. When it has passed, _DUE deletes the entry, and so does an
// XREADGROUP that would otherwise deliver it.
//
// An entry that goes before leaves its key, because a trim does not read the entries that it deletes. The key goes at its time, or
// when there are far more keys than entries. It does no harm if another entry has got the same ID since, because that has another
// deadline in its record, or none.
//
// store/entry_ends.go draws the key.

// readEnds returns up to most deadlines of h from one on, as far as they are not after untilMS, and the one after them.
func readEnds(tx *store.Tx, h *store.Head, from store.EntryEnd, most int, untilMS int64) (ends []store.EntryEnd, next store.EntryEnd, err error) {
	lo, hi := h.EndsFrom(from)
	err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		e, ok := store.EndOfKey(key[keyspace.ValuePrefixLen+1:])
		if !ok {
			return false, fmt.Errorf("stream: %s is no deadline", store.PrintKey(key))
		}
		if e.AtMS > untilMS || len(ends) >= most {
			next = e
			return false, nil
		}
		ends = append(ends, e)
		return true, nil
	})
	return ends, next, err
}

// endWork is about how many operations it takes to delete an entry whose deadline has passed, if no group holds it.
const endWork = 4

// EndEntries is the duty that deletes entries whose deadlines have passed. They leave the groups too. It deletes at least one.
func EndEntries(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	if compactsOld(tx, h) { // an entry must not end before it has replaced the older ones
		return 0, tx.NowMS, nil
	}
	if h.Ends.Count == 0 || h.Ends.First.AtMS > tx.NowMS {
		return 0, h.Ends.First.AtMS, nil
	}
	due, next, err := readEnds(tx, h, h.Ends.First, most/endWork+1, tx.NowMS)
	if err != nil {
		return 0, 0, err
	}
	f := NewFinder(tx, h, len(due))
	for i, e := range due { // before the sort, so that the keys that stay are behind those that go
		n, err := f.endUnits(e)
		if err != nil {
			return 0, 0, f.Close(err)
		}
		if i > 0 && units+n > most {
			due, next = due[:i], e
			break
		}
		units += n
	}
	tx.Dirty(h)
	h.Ends.Count, h.Ends.First = h.Ends.Count-uint64(len(due)), next
	sortByID(due)
	for _, e := range due {
		if err = keyspace.FirstError(tx.Batch.Delete(e.Key(h)), f.end(e)); err != nil {
			break
		}
	}
	if err := keyspace.FirstError(f.Close(err), tx.Settle(h)); err != nil {
		return 0, 0, err
	}
	tx.NoteGaps(h)
	if next.AtMS != 0 {
		next.AtMS = max(next.AtMS, tx.NowMS)
	}
	return units, next.AtMS, nil
}

// endUnits returns about how many units end takes for e. Thousands of groups may hold the entry.
func (f *Finder) endUnits(e store.EntryEnd) (int, error) {
	if f.H.Length == 0 || e.ID.Less(f.H.First) {
		return 1, nil // it was trimmed
	}
	if err := f.ListHolders(); err != nil {
		return 0, err
	}
	n := endWork + len(f.Holders.Groups)/GroupsUnit
	for _, g := range f.Holders.Groups {
		if g.MayHold(e.ID) {
			n++
		}
		if g.MayBeParked(e.ID) {
			n += store.ParkUnits
		}
	}
	return n, nil
}

// end deletes the entry of e, unless it is gone or has another deadline.
func (f *Finder) end(e store.EntryEnd) error {
	raw, ok, err := f.Entry(e.ID)
	if err != nil || !ok || store.EndOf(raw) != e.AtMS {
		return err
	}
	return f.dropWithReferences(e.ID, ByLimit)
}

func sortByID(ends []store.EntryEnd) {
	slices.SortFunc(ends, func(a, b store.EntryEnd) int { return a.ID.Compare(b.ID) })
}

// SweepEnds is the duty that deletes the keys of entries that went before their time. For example, XADD keeps 1,000 entries, each
// of which could stay for a month. Without this duty, the stream would have the keys of a month.
func SweepEnds(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	s := &h.Ends
	if s.Count == 0 || s.Sweep.AtMS == 0 && !s.Piled(h) {
		return 0, 0, nil
	}
	if s.Sweep.Less(s.First) {
		s.Sweep = s.First
	}
	ends, next, err := readEnds(tx, h, s.Sweep, max(most, 1), math.MaxInt64)
	if err != nil {
		return 0, 0, err
	}
	tx.Dirty(h)
	first := next // the first key that stays
	sortByID(ends)
	f := NewFinder(tx, h, len(ends))
	for _, e := range ends {
		raw, ok, err := f.Entry(e.ID)
		switch {
		case err != nil:
		case !ok || store.EndOf(raw) != e.AtMS:
			s.Count--
			err = tx.Batch.Delete(e.Key(h))
		case first.AtMS == 0 || e.Less(first):
			first = e
		}
		if err != nil {
			return 0, 0, f.Close(err)
		}
	}
	if s.Sweep == s.First {
		s.First = first
	}
	s.Sweep = next
	if next.AtMS != 0 {
		nextMS = tx.NowMS
	}
	return len(ends), nextMS, f.Close(nil)
}
