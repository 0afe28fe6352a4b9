package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// An ordered group keeps at most one entry of each key pending, and parks the later ones; store/ordered.go explains this with an example.
// A read delivers the parked entries that have become ready, and moves the position over new entries, which it delivers or parks.
// ordered_turns.go says which of the two comes first.

// maxTrimmedParked is how many of the entries that one call examines may be parked IDs of trimmed entries.
const maxTrimmedParked = 1000

// orderedRead is the part of an XREADGROUP that takes ready and new entries from one ordered group.
type orderedRead struct {
	store.BusyKeys
	r      *StreamRead
	c      *store.Consumer
	take   *readTake
	extra  int    // see readTake.addNew
	passed uint64 // ready entries that it has passed over because they are cold
}

// deliverOrdered gives c the ready entries of an ordered group, and new entries whose keys are free.
func deliverOrdered(tx *store.Tx, r *StreamRead, c *store.Consumer, extra int, take *readTake) error {
	if !r.HasNew() && r.G.Parked() == 0 {
		return nil
	}
	b, err := tx.BusyKeys(r.H, r.G)
	if err != nil {
		return err
	}
	o := orderedRead{BusyKeys: b, r: r, c: c, take: take, extra: extra}
	if err := o.dropTrimmed(); err != nil {
		return err
	}
	if err := o.finishRewind(); err != nil {
		return err
	}
	if o.takesTurns() {
		err = o.takeInTurn()
	} else {
		err = o.takeReadyFirst()
	}
	if err = cutAtMiss(tx, r, take.Limit, err); err != nil {
		return err
	}
	if len(take.Entries) == 0 && (r.HasNew() || o.Ready > 0 || r.G.Rewinding()) {
		tx.TouchKey(&r.H.Key) // so that a blocked call goes on where this one had to end
	}
	return nil
}

// takeReadyFirst delivers new entries only when no ready one is left.
func (o *orderedRead) takeReadyFirst() error {
	err := o.takeReady()
	if err != nil || o.hasReady() {
		return err
	}
	return o.takeNew(o.goesOn)
}

// goesOn reports whether the call may examine one more entry. In an EXEC, it leaves half of the budget to the other commands, because
// otherwise a long queue would abort each attempt.
func (o *orderedRead) goesOn() bool {
	examined := o.take.Limit.Examined
	return !o.take.Full() && entries.MayExamine(o.take.Limit) && (examined == 0 || o.Tx.Spent < o.Tx.Budget/2)
}

// examine counts the entry with the record raw.
func (o *orderedRead) examine(raw []byte) {
	o.take.Limit.Examined += 1 + len(raw)/keyspace.ReadUnit
	o.Tx.ChangedGroup(o.H, o.G)
}

// dropTrimmed forgets parked IDs before the first entry of the stream. A trim with KEEPREF leaves them, and behind a stuck entry
// they would pile up until the position stops.
func (o *orderedRead) dropTrimmed() error {
	for n := 0; n < maxTrimmedParked && o.HasTrimmed(o.H) && o.goesOn(); n++ {
		o.examine(nil)
		v, err := o.Indexed(o.ParkedKey(o.First))
		if err != nil {
			return err
		}
		k, err := o.Named(v)
		if err == nil {
			err = o.Drop(k, o.First)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hasReady reports whether the call has further ready entries to look at.
func (o *orderedRead) hasReady() bool { return o.Ready > o.passed && o.passed < maxPassed }

// takeReady delivers ready entries in the order of their ranks.
func (o *orderedRead) takeReady() (err error) {
	entries, end := o.Tx.EntryCursor(o.H), o.NextRank
	for err == nil && o.hasReady() && o.goesOn() && !entries.Exhausted() {
		var k *store.BusyKey
		if k, err = o.OfRank(o.FirstRank); err == nil && k != nil {
			err = o.takeReadyOf(k, entries)
		} else {
			o.examine(nil)
			o.FirstRank++
		}
	}
	if o.G.Local.Rank <= o.FirstRank {
		o.G.Local.Rank = 0
	}
	if err == nil && o.passed == maxPassed {
		err = o.takeLocal(end, entries)
	}
	return keyspace.FirstError(err, entries.Close())
}

// takeReadyOf delivers the ready entry of k, or drops the entry if it was deleted.
// If the entry is cold, k must have the first rank. If its block is absent, k goes to the end of the line.
func (o *orderedRead) takeReadyOf(k *store.BusyKey, entries *store.EntryCursor) error {
	id := k.ID
	if o.G.Delivered.Less(id) { // finishRewind has yet to come to it
		o.examine(nil)
		return o.Drop(k, id)
	}
	full, err := o.IsFull(k.Hash)
	if err != nil || full { // KEY-PENDING was lowered, or the key is held
		o.examine(nil)
		o.ReturnRank()
		return keyspace.FirstError(err, o.Change(k, id, store.RankFull))
	}
	raw, exists, passed, err := getOrPass(o.Tx, o.r, o.take.Limit, entries, id)
	if err != nil {
		return err
	}
	if passed {
		o.passed, o.FirstRank, o.NextRank = o.passed+1, o.FirstRank+1, o.NextRank+1
		o.Tx.ChangedGroup(o.H, o.G)
		return o.Change(k, id, o.NextRank-1)
	}
	o.examine(raw)
	if !exists || retention.MissEnded(o.Tx, o.H, o.G, raw) || o.HashOf(raw) != k.Hash { // after XSETID, another entry may have the ID
		return o.Drop(k, id)
	}
	if k.Rank == o.FirstRank {
		o.FirstRank++
	}
	if err := keyspace.FirstError(o.take.addNew(o.Tx, id, raw, o.extra), o.Begin(k)); err != nil {
		return err
	}
	return deliverNew(o.Tx, o.r, o.c, id)
}

// takeNew moves the position on while it may. It delivers the entries whose keys are free, and parks the others.
func (o *orderedRead) takeNew(may func() bool) error {
	return o.moveOn(may, func(id streamid.ID, raw []byte) error {
		ok, err := o.admits(id, raw)
		if !ok || err != nil {
			return err
		}
		return keyspace.FirstError(o.take.addNew(o.Tx, id, raw, o.extra), deliverNew(o.Tx, o.r, o.c, id))
	})
}

// moveOn moves the position on while it may, and calls f on the entries that the group does not pass over.
func (o *orderedRead) moveOn(may func() bool, f func(id streamid.ID, raw []byte) error) error {
	limit := o.take.Limit
	goesOn := func() bool { return may() && !o.Stopped() && (limit.Skips > 0 || !o.G.Filters()) }
	if !o.r.HasNew() || !goesOn() {
		return nil
	}
	only, err := groupFilter(o.Tx, o.G, limit)
	if err != nil {
		return err
	}
	from, _ := o.G.Delivered.Succ() // no error, because an entry comes after it
	return eachNew(o.Tx, o.H, from, func(id streamid.ID, raw []byte) (bool, error) {
		if ok, err := admitsNew(o.Tx, o.r, id, limit); !ok {
			return false, err
		}
		o.examine(raw)
		advance(o.Tx, o.H, o.G, id)
		ok, err := matchesNew(o.Tx, o.r, only, id, raw, limit)
		if ok && err == nil && !retention.MissEnded(o.Tx, o.H, o.G, raw) {
			o.countKeyless(raw)
			err = f(id, raw)
		}
		return goesOn(), err
	})
}

// admits reports whether the entry at the position is to be delivered now. If not, it is parked or passed over.
func (o *orderedRead) admits(id streamid.ID, raw []byte) (bool, error) {
	hash := o.HashOf(raw)
	if !o.G.MayHold(id) {
		return o.Admit(hash, id)
	}
	// XGROUP SETID has moved the group back, so the entry itself may be what keeps its key busy.
	_, pending, err := o.Tx.GetPending(o.H, o.G, id)
	if err = keyspace.FirstError(err, o.Tx.DropHidden(o.H, o.G, id)); err != nil {
		return false, err
	}
	if !pending {
		return o.Admit(hash, id)
	}
	k, err := o.OfPending(id)
	if err != nil {
		return false, err
	}
	if k.Hash == hash {
		passes, err := passesPending(o.Tx, o.r, id)
		return !passes, err
	}
	if err := o.Tx.DropPending(o.H, o.G, id); err != nil { // it was another entry, whose ID XSETID has made free
		return false, err
	}
	return o.Admit(hash, id)
}

// countKeyless counts the entry with the record raw, which the position has just passed, if it lacks the field of the group.
func (o *orderedRead) countKeyless(raw []byte) {
	if o.Tx.Level < level.KeylessAreCounted {
		return
	}
	for field := range store.EntryFields(raw) {
		if string(field) == o.Field {
			return
		}
	}
	o.Keyless++
}
