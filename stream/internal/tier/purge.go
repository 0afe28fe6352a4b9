package tier

import (
	"encoding/binary"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// A purge hurries the rewrite of the segments that have deleted entries. It leaves out those whose upload began after the purge,
// because they have only entries that were live then. So each segment is rewritten once, however many deletions follow.

// hurriedMS is a TierHead.DeletedMS whose grace is always over.
const hurriedMS = 1

// Outdated is an object with deleted entries.
type Outdated struct {
	Object string // empty: there is none
	// Idle says that the leader will leave the object alone for now, unless it is told otherwise with [HurryRewrite].
	Idle bool
}

// FirstOutdated returns an object of h that may have entries which were deleted by startMS.
func FirstOutdated(tx *store.Tx, h *store.Head, startMS int64) (Outdated, error) {
	if !h.UsesBucket() {
		return Outdated{}, nil
	}
	isOld := func(s *cold.Segment) bool { return s.BornMS <= startMS || s.BornMS > tx.NowMS } // the clock may have been set back
	if u := &h.Tier.Upload; u.Object != "" && mayHaveDeleted(h, u) {
		key := tx.UploadKey(h)
		value, _, err := tx.KV.Get(key)
		if err != nil {
			return Outdated{}, err
		}
		if s, err := store.DecodeSegment(key, value); err != nil || isOld(&s) {
			return Outdated{Object: s.Object}, err // its commit notes the gaps
		}
	}
	if !h.HasCold() {
		return Outdated{}, nil
	}
	idle := h.Tier.DeletedMS != hurriedMS
	front, err := tx.SegmentFrom(h, h.Tier.From)
	switch {
	case err != nil || len(front.Rows) == 0:
		return Outdated{}, err
	case store.LastOf(&front).Less(h.First): // _TIERBEGIN is dropping the segments that a trim has passed
		return Outdated{Object: front.Object}, nil
	case front.Rows[0].First.Less(h.First) && isOld(&front):
		return Outdated{front.Object, idle}, nil
	}
	for from := h.Tier.From; h.Tier.DeletedMS != 0; {
		at, err := firstGaps(tx, h, from)
		if err != nil || at.IsZero() {
			return Outdated{}, err
		}
		s, err := tx.SegmentFrom(h, at)
		if err != nil || isOld(&s) {
			return Outdated{s.Object, idle}, err
		}
		if !store.LastOf(&s).Less(h.Tier.Last) {
			break
		}
		from = streamid.Following(store.LastOf(&s))
	}
	return Outdated{}, nil
}

// mayHaveDeleted reports whether the object of the upload u of h may have entries that are deleted by now.
func mayHaveDeleted(h *store.Head, u *store.Upload) bool {
	trimmed := h.Length == 0 || u.From.Less(h.First)
	return u.Rewrite || trimmed || !u.Deleted.To.IsZero()
}

// HurryRewrite makes the rewrite of the segments of h due at once, if one is outdated. A trim leaves no gaps in the segment in which it
// ends, so that segment gets a record of gaps that names no entry.
func HurryRewrite(tx *store.Tx, h *store.Head, startMS int64) error {
	if o, err := FirstOutdated(tx, h, startMS); err != nil || !o.Idle {
		return err
	}
	front, err := tx.SegmentFrom(h, h.Tier.From)
	if err != nil {
		return err
	}
	if row := &front.Rows[0]; row.First.Less(h.First) {
		gaps, err := tx.GapsOf(h, row)
		if err != nil {
			return err
		}
		if err := tx.PutGaps(h, row, &gaps); err != nil {
			return err
		}
	}
	h.Tier.DeletedMS = hurriedMS
	return tx.NoteTier(h)
}

// Tidy moves some orphans to the garbage list, and reports true. If there are none, it drops all loaded blocks, because these may
// have deleted entries. A write that needs one has it loaded again.
func Tidy(tx *store.Tx) (more bool, err error) {
	err = eachTagged(tx, kv.SystemOrphans, nil, func(_, _ []byte) (bool, error) {
		more = true
		return false, nil
	})
	if err != nil {
		return false, err
	}
	if more {
		_, err = runTierSweep(tx, nil)
		return true, err
	}
	l, err := tx.Loaded()
	if err != nil || len(l.Blocks) == 0 {
		return false, err
	}
	for i := range l.Blocks {
		l.Blocks[i].AtMS = 0
	}
	return false, tx.Unload(l)
}

// TidyWork bounds the work of Tidy.
var TidyWork = keyspace.Work{Fixed: 2*keyspace.MaxSections + tierSweep.Work.Fixed}

// LastGarbageMS returns when the newest object on the garbage list became garbage, or zero if the list is empty.
func LastGarbageMS(tx *store.Tx) (lastMS int64, err error) {
	garbage := func(home uint16) (lo, hi []byte) { return keyspace.TagBounds(home, kv.SystemGarbage, kv.SystemGarbage) }
	err = eachBounds(tx, nil, garbage, func(lo, hi []byte) (bool, error) {
		it, err := tx.KV.Iter(lo, hi)
		if err != nil {
			return false, err
		}
		if it.Last() {
			lastMS = max(lastMS, int64(binary.BigEndian.Uint64(it.Key()[SystemKeyLen:])))
		}
		return true, keyspace.FirstError(it.Error(), it.Close())
	})
	return lastMS, err
}
