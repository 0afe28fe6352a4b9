package groups

import (
	"errors"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// From level 4 on, an XREADGROUP with ">" passes over the entries whose blocks are not loaded, if it may deliver others before
// them. So a bucket that is away stops only the cold entries themselves:
//
//	the cold entry is            the call goes on with
//	a retry                      later retries, and new entries
//	ready in an ordered group    the entries of other keys; its own key stays busy
//	claimable                    new entries
//	new                          the next stream
//
// The leader loads the blocks for a later call. If the call finds nothing else, it misses after all, so that a null never hides
// an entry.
//
// Retries and ready entries are not in the order of their IDs, so local ones may lie behind any number of cold ones. After maxPassed
// cold ones, a call looks only for local ones, and the group remembers how far it has come (store.localBounds). If this search
// reaches the bound of a call's work, the call may answer null, and the next one goes on. Dead letters pass cold entries in the same way.

const (
	// maxPassed bounds the retries that a call passes over at the head of the line in one stream, and likewise the ready entries.
	maxPassed = 1000
	// maxPassedBlocks bounds the absent blocks that a call looks for in one stream. Then it passes over all cold entries.
	maxPassedBlocks = 16
)

// passOver reports whether err is a miss after which the call goes on with other entries.
func passOver(tx *store.Tx, r *StreamRead, limit *protocol.ReadLimit, err error) bool {
	m, ok := errors.AsType[*cold.Miss](err)
	if !ok || tx.Level < level.ColdEntriesArePassed || tx.Batch == nil {
		return false
	}
	r.Absent = append(r.Absent, m.Need[0])
	if limit.Passed == nil {
		limit.Passed = m
	}
	return tx.Forgive(err)
}

// getOrPass is store.EntryCursor.Get for an entry that the call may pass over. passed reports whether it has to.
func getOrPass(tx *store.Tx, r *StreamRead, limit *protocol.ReadLimit, entries *store.EntryCursor, id streamid.ID) (raw []byte, exists, passed bool, err error) {
	if len(r.Absent) > 0 && r.H.IsCold(id) && !id.Less(r.H.First) {
		within := func(ref cold.Ref) bool { return !id.Less(ref.First) && !ref.Last.Less(id) }
		if len(r.Absent) >= maxPassedBlocks || slices.ContainsFunc(r.Absent, within) {
			return nil, false, true, nil
		}
	}
	if raw, exists, err = entries.Get(id); err != nil && passOver(tx, r, limit, err) {
		return nil, false, true, nil
	}
	return raw, exists, false, err
}

// eachLocalTurn is eachTurn without the runs that have only cold entries. It takes one from skips for each of these.
// The caller keeps next in g.Local.
func eachLocalTurn(tx *store.Tx, h *store.Head, g *store.Group, within turnRange, skips *int, f func(id streamid.ID, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	from, below := within.from, within.below
	if err := tx.WriteRuns(h, g); err != nil {
		return from, err
	}
	i, err := tx.RunAt(h, g, h.HotFrom())
	if err != nil {
		return from, err
	}
	next, err = eachTurnBut(tx, h, g, turnRange{from, below}, skippedRuns{before: g.Runs[i].Start, left: skips}, f)
	tx.ChangedGroup(h, g)
	return next, err
}

// buryLocal makes letters of the local entries that are spent while a cold one waits for its block, within about so many units.
// It reports whether some may be left.
func buryLocal(tx *store.Tx, h *store.Head, g *store.Group, most int) (more bool, err error) {
	before, buried, skips := tx.Spent, 0, min(max(most, 1), maxPassed)
	below := spentBelow(tx.NowMS)
	g.Local.Spent, err = eachLocalTurn(tx, h, g, turnRange{store.MaxPlace(g.Local.Spent, g.Retry.FinalFrom), below}, &skips, func(id streamid.ID, e store.PendingEntry) (bool, error) {
		switch {
		case h.IsCold(id):
			return true, nil
		case !g.Retry.Buries(tx.NowMS) || buried > 0 && tx.Spent-before >= most:
			return false, nil
		}
		buried++
		return bury(tx, h, g, id, e)
	})
	return g.Local.Spent.Less(below) && g.Retry.Buries(tx.NowMS), err
}

// takeLocal delivers the ready entries below a rank that are not cold.
func (o *orderedRead) takeLocal(below uint64, entries *store.EntryCursor) (err error) {
	rank := &o.G.Local.Rank
	for *rank = max(*rank, o.FirstRank); err == nil && *rank < below && o.goesOn() && !entries.Exhausted(); {
		var k *store.BusyKey
		if k, err = o.OfRank(*rank); err == nil && k != nil && !o.H.IsCold(k.ID) {
			err = o.takeReadyOf(k, entries)
		} else {
			o.examine(nil)
			*rank++
		}
	}
	return err
}

// missUnanswered returns the miss of a call that has passed over entries and has none to answer. But a call that has
// reached a bound of its work must not be undone, because the next one would get no further.
func missUnanswered(tx *store.Tx, reads []StreamRead, limit *protocol.ReadLimit) error {
	if limit.Passed == nil || limit.Entries > 0 {
		return nil
	}
	if limit.Skips > 0 && limit.Examined < entries.MaxExamined && !limit.Dropped && tx.ColdWeight() < MaxColdPassed {
		tx.Missing = limit.Passed
		tx.Missing.Passed = true
		return tx.Missing
	}
	for i := range reads {
		tx.TouchKey(&reads[i].H.Key) // so that a blocked call goes on where this one had to end
	}
	return nil
}
