package groups

import (
	"bytes"

	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A cap must bound the disk also if no job ever ends, for example in a group that has spent entries and no DEAD-LETTER. So a stream
// spares only so many entries. Beyond that, _DUE deletes the oldest ones. A group with retries gets a dead letter for such an entry.
// If it has no DEAD-LETTER, or that stream refuses the letter, the group has missed the entry.

// evictUnits are the units for the deletion of an entry, beside those for its letters.
const evictUnits = 4

// turnTrimmed gives such a letter its reason. No pending entry is stored with it.
const turnTrimmed protocol.TurnState = 255

// EvictSpared is the duty of a stream that spares too many entries.
func EvictSpared(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	before := tx.Spent
	for {
		from, isOver := retention.ExcessSpared(h)
		if !isOver {
			return tx.Spent - before, 0, nil
		}
		if tx.Spent-before >= most {
			return tx.Spent - before, tx.NowMS, nil
		}
		if err := evictFirst(tx, h, from, before+most); err != nil {
			return tx.Spent - before, 0, err
		}
	}
}

// evictFirst deletes the first entry of h from an ID on. It leaves the entry to the next call if this one has spent so many units
// before all groups have their letters.
func evictFirst(tx *store.Tx, h *store.Head, from streamid.ID, spent int) error {
	var id streamid.ID
	var raw []byte
	err := tx.WalkEntries(h, from, streamid.Max, false, func(first streamid.ID, value []byte) (bool, error) {
		id, raw = first, bytes.Clone(value)
		return false, nil
	})
	if err != nil { // it may be a miss, which _DUE does not undo
		return err
	}
	f := retention.NewFinder(tx, h, 1)
	f.Cause = retention.ByLimit
	all, err := buryTrimmed(f, id, raw, spent)
	if all {
		err = f.TakeReferences(id, protocol.KeepRef)
	}
	if all && err == nil {
		f.MissSpared(store.Span{From: id, To: id}, 1)
		err = f.DropEntry(id, false)
	}
	if err = f.Close(err); err != nil {
		return err
	}
	if err := tx.Settle(h); err != nil {
		return err
	}
	return tx.Step(evictUnits + f.Looks)
}

// buryTrimmed takes the entry id, which has the record raw, from the groups with retries. all is false if the call has spent so
// many units before.
func buryTrimmed(f *retention.Finder, id streamid.ID, raw []byte, spent int) (all bool, err error) {
	tx, h := f.Tx, f.H
	if err := f.ListHolders(); err != nil {
		return false, err
	}
	buried := 0
	for _, g := range f.Holders.Groups {
		if !g.Retry.On() {
			continue
		}
		e, isPending, err := f.PendingIn(g, id)
		switch {
		case err != nil:
			return false, err
		case !isPending:
			continue
		case buried > 0 && tx.Spent+f.Looks >= spent:
			return false, nil
		}
		buried++
		hasLetter := false
		if g.Retry.DeadLetter != "" && !tx.Ended(h, raw) {
			e.State = turnTrimmed
			if hasLetter, err = addLetter(tx, h, g, id, e, raw); err != nil {
				return false, err
			}
		}
		if !hasLetter {
			retention.MissHeldEntry(tx, h, g, id)
		}
		if err := tx.DropPending(h, g, id); err != nil {
			return false, err
		}
	}
	return true, nil
}
