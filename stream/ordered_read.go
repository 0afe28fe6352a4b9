package streams

import (
	"millrace/internal/keyspace"
)

const (
	// maxExamined bounds the entries that one XREADGROUP delivers from ordered groups, parks or finds deleted. An entry counts once
	// more for each keyspace.ReadUnit of its bytes. The call may answer nothing then, and the next one goes on.
	maxExamined = 10_000
	// maxTrimmedParked is how many of them may be parked IDs of trimmed entries.
	maxTrimmedParked = 1000
)

// readyParked returns how many parked entries of g a call could take now. If the position has stopped, it also counts one for
// trimmed entries, because a call makes room by forgetting them. The same holds for those after the position.
func (g *group) readyParked(h *Head) int {
	switch o := g.order; {
	case o == nil:
		return 0
	case o.stopped() && o.hasTrimmed(h), g.rewinding():
		return int(o.ready) + 1
	default:
		return int(o.ready)
	}
}

// hasTrimmed reports whether an ID before the first entry of h is parked.
func (o *ordering) hasTrimmed(h *Head) bool {
	return o.parked > 0 && (h.Length == 0 || o.first.Less(h.First))
}

// orderedRead is the part of an XREADGROUP that takes ready and new entries from one ordered group.
type orderedRead struct {
	busyKeys
	r      *groupRead
	c      *consumer
	take   *readTake
	extra  int    // see readTake.addNew
	passed uint64 // ready entries that it has passed over because they are cold
}

// deliverOrdered gives c the ready entries of an ordered group, and new entries whose keys are free.
func (tx *Tx) deliverOrdered(r *groupRead, c *consumer, extra int, take *readTake) error {
	if !r.hasNew() && r.g.parked() == 0 {
		return nil
	}
	b, err := tx.busyKeys(r.h, r.g)
	if err != nil {
		return err
	}
	o := orderedRead{busyKeys: b, r: r, c: c, take: take, extra: extra}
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
	if err = tx.cutAt(r, take.limit, err); err != nil {
		return err
	}
	if len(take.entries) == 0 && (r.hasNew() || o.ready > 0 || r.g.rewinding()) {
		tx.TouchKey(&r.h.Key) // so that a blocked call goes on where this one had to end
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
	examined := o.take.limit.examined
	return !o.take.full() && o.take.limit.mayExamine() && (examined == 0 || o.tx.Spent < o.tx.Budget/2)
}

// examine counts the entry with the record raw.
func (o *orderedRead) examine(raw []byte) {
	o.take.limit.examined += 1 + len(raw)/keyspace.ReadUnit
	o.tx.changedGroup(o.h, o.g)
}

// dropTrimmed forgets parked IDs before the first entry of the stream. A trim with KEEPREF leaves them, and behind a stuck entry
// they would pile up until the position stops.
func (o *orderedRead) dropTrimmed() error {
	for n := 0; n < maxTrimmedParked && o.hasTrimmed(o.h) && o.goesOn(); n++ {
		o.examine(nil)
		v, err := o.indexed(o.parkedKey(o.first))
		if err != nil {
			return err
		}
		k, err := o.named(v)
		if err == nil {
			err = o.drop(k, o.first)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hasReady reports whether the call has further ready entries to look at.
func (o *orderedRead) hasReady() bool { return o.ready > o.passed && o.passed < maxPassed }

// takeReady delivers ready entries in the order of their ranks.
func (o *orderedRead) takeReady() (err error) {
	entries, end := o.tx.entryCursor(o.h), o.nextRank
	for err == nil && o.hasReady() && o.goesOn() && !entries.exhausted() {
		var k *busyKey
		if k, err = o.ofRank(o.firstRank); err == nil && k != nil {
			err = o.takeReadyOf(k, entries)
		} else {
			o.examine(nil)
			o.firstRank++
		}
	}
	if o.g.local.rank <= o.firstRank {
		o.g.local.rank = 0
	}
	if err == nil && o.passed == maxPassed {
		err = o.takeLocal(end, entries)
	}
	return keyspace.FirstError(err, entries.close())
}

// takeReadyOf delivers the ready entry of k, or drops the entry if it was deleted.
// If the entry is cold, k must have the first rank. If its block is absent, k goes to the end of the line.
func (o *orderedRead) takeReadyOf(k *busyKey, entries *entryCursor) error {
	id := k.id
	if o.g.delivered.Less(id) { // finishRewind has yet to come to it
		o.examine(nil)
		return o.drop(k, id)
	}
	full, err := o.isFull(k.hash)
	if err != nil || full { // KEY-PENDING was lowered, or the key is held
		o.examine(nil)
		o.returnRank()
		return keyspace.FirstError(err, o.change(k, id, rankFull))
	}
	raw, exists, passed, err := o.tx.getOrPass(o.r, o.take.limit, entries, id)
	if err != nil {
		return err
	}
	if passed {
		o.passed, o.firstRank, o.nextRank = o.passed+1, o.firstRank+1, o.nextRank+1
		o.tx.changedGroup(o.h, o.g)
		return o.change(k, id, o.nextRank-1)
	}
	o.examine(raw)
	if !exists || o.tx.missEnded(o.h, o.g, raw) || o.hashOf(raw) != k.hash { // after XSETID, another entry may have the ID
		return o.drop(k, id)
	}
	if k.rank == o.firstRank {
		o.firstRank++
	}
	if err := keyspace.FirstError(o.take.addNew(id, raw, o.extra), o.begin(k)); err != nil {
		return err
	}
	return o.tx.deliverNew(o.r, o.c, id)
}

// takeNew moves the position on while it may. It delivers the entries whose keys are free, and parks the others.
func (o *orderedRead) takeNew(may func() bool) error {
	return o.moveOn(may, func(id ID, raw []byte) error {
		ok, err := o.admits(id, raw)
		if !ok || err != nil {
			return err
		}
		return keyspace.FirstError(o.take.addNew(id, raw, o.extra), o.tx.deliverNew(o.r, o.c, id))
	})
}

// moveOn moves the position on while it may, and calls f on the entries that the group does not pass over.
func (o *orderedRead) moveOn(may func() bool, f func(id ID, raw []byte) error) error {
	limit := o.take.limit
	goesOn := func() bool { return may() && !o.stopped() && (limit.skips > 0 || !o.g.filters()) }
	if !o.r.hasNew() || !goesOn() {
		return nil
	}
	only, err := o.tx.groupFilter(o.g, limit)
	if err != nil {
		return err
	}
	from, _ := o.g.delivered.Succ() // no error, because an entry comes after it
	return o.tx.eachNew(o.h, from, func(id ID, raw []byte) (bool, error) {
		if ok, err := o.tx.admitsNew(o.r, id, limit); !ok {
			return false, err
		}
		o.examine(raw)
		o.tx.advance(o.h, o.g, id)
		ok, err := o.tx.matchesNew(o.r, only, id, raw, limit)
		if ok && err == nil && !o.tx.missEnded(o.h, o.g, raw) {
			o.countKeyless(raw)
			err = f(id, raw)
		}
		return goesOn(), err
	})
}

// admits reports whether the entry at the position is to be delivered now. If not, it is parked or passed over.
func (o *orderedRead) admits(id ID, raw []byte) (bool, error) {
	hash := o.hashOf(raw)
	if !o.g.mayHold(id) {
		return o.admit(hash, id)
	}
	// XGROUP SETID has moved the group back, so the entry itself may be what keeps its key busy.
	_, pending, err := o.tx.getPending(o.h, o.g, id)
	if err = keyspace.FirstError(err, o.tx.dropHidden(o.h, o.g, id)); err != nil {
		return false, err
	}
	if !pending {
		return o.admit(hash, id)
	}
	k, err := o.ofPending(id)
	if err != nil {
		return false, err
	}
	if k.hash == hash {
		passes, err := o.tx.passesPending(o.r, id)
		return !passes, err
	}
	if err := o.tx.dropPending(o.h, o.g, id); err != nil { // it was another entry, whose ID XSETID has made free
		return false, err
	}
	return o.admit(hash, id)
}
