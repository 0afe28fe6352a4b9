package streams

import "bytes"

// A cap must bound the disk also if no job ever ends, for example in a group that has spent entries and no DEAD-LETTER. So a stream
// spares only so many entries. Beyond that, _DUE deletes the oldest ones. A group with retries gets a dead letter for such an entry.
// If it has no DEAD-LETTER, or that stream refuses the letter, the group has missed the entry.

const (
	// maxSpared and maxSparedBytes bound the spared entries in the shard.
	maxSpared      = 10_000
	maxSparedBytes = 64 << 20
	// maxSparedCold bounds the entries in spared cold blocks. One job can keep thousands of them, but they take no room on the disk.
	maxSparedCold = 10_000_000
	// evictUnits are the units for the deletion of an entry, beside those for its letters.
	evictUnits = 4
)

// turnTrimmed gives such a letter its reason. No pending entry is stored with it.
const turnTrimmed turnState = 255

// excessSpared reports whether h spares too many entries, and returns a lower bound of those that have to go first.
func (h *Head) excessSpared() (from ID, isOver bool) {
	s := &h.spared
	count, size, coldCount := s.count, s.bytes, uint64(0)
	if h.hasCold() {
		coldCount = min(count, h.tier.entries)
		count -= coldCount
		size -= min(size, h.tier.bytes)
	}
	most := uint64(maxSpared)
	if !s.carefulUpTo.IsZero() { // a careful trim is no cap, and must lose nothing that a group may park
		most += maxParked * h.GroupCount
		size = 0
	}
	if count > most || count > 0 && size > maxSparedBytes {
		return h.hotFrom(), true
	}
	return h.First, coldCount > maxSparedCold
}

// evictSpared is the duty of a stream that spares too many entries.
func evictSpared(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	before := tx.Spent
	for {
		from, isOver := h.excessSpared()
		if !isOver {
			return tx.Spent - before, 0, nil
		}
		if tx.Spent-before >= most {
			return tx.Spent - before, tx.NowMS, nil
		}
		if err := tx.evictFirst(h, from, before+most); err != nil {
			return tx.Spent - before, 0, err
		}
	}
}

// evictFirst deletes the first entry of h from an ID on. It leaves the entry to the next call if this one has spent so many units
// before all groups have their letters.
func (tx *Tx) evictFirst(h *Head, from ID, spent int) error {
	var id ID
	var raw []byte
	err := tx.walkEntries(h, from, MaxID, false, func(first ID, value []byte) (bool, error) {
		id, raw = first, bytes.Clone(value)
		return false, nil
	})
	if err != nil { // it may be a miss, which _DUE does not undo
		return err
	}
	f := tx.finder(h, 1)
	f.cause = byLimit
	all, err := f.buryTrimmed(id, raw, spent)
	if all {
		err = f.takeReferences(id, keepRef)
	}
	if all && err == nil {
		f.missSpared(span{id, id}, 1)
		err = f.dropEntry(id, false)
	}
	if err = f.close(err); err != nil {
		return err
	}
	if err := tx.settle(h); err != nil {
		return err
	}
	return tx.Step(evictUnits + f.looks)
}

// buryTrimmed takes the entry id, which has the record raw, from the groups with retries. all is false if the call has spent so
// many units before.
func (f *finder) buryTrimmed(id ID, raw []byte, spent int) (all bool, err error) {
	tx, h := f.tx, f.h
	if err := f.listHolders(); err != nil {
		return false, err
	}
	buried := 0
	for _, g := range f.holders.groups {
		if !g.retry.on() {
			continue
		}
		e, isPending, err := f.pendingIn(g, id)
		switch {
		case err != nil:
			return false, err
		case !isPending:
			continue
		case buried > 0 && tx.Spent+f.looks >= spent:
			return false, nil
		}
		buried++
		hasLetter := false
		if g.retry.deadLetter != "" && !tx.ended(h, raw) {
			e.state = turnTrimmed
			if hasLetter, err = tx.addLetter(h, g, id, e, raw); err != nil {
				return false, err
			}
		}
		if !hasLetter {
			tx.missHeldEntry(h, g, id)
		}
		if err := tx.dropPending(h, g, id); err != nil {
			return false, err
		}
	}
	return true, nil
}
