package streams

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
)

// An entry is referenced while a group may still need it: it is pending or parked in the group, or it
// was not delivered to the group yet. The options KEEPREF, DELREF and ACKED of commands that
// delete entries decide about references; see refPolicy.

// groupsUnit is how many groups a command looks at for a unit, when it looks for an entry in all of them.
const groupsUnit = 64

// holders are the groups that may still need entries, as they are when a command looks for the first entry.
// Commands with a finder add no pending entries and deliver none.
type holders struct {
	listed bool
	unread ID       // some group has not read the entries after it
	all    []*group // of the stream
	groups []*group // those with pending or parked entries
}

// listHolders finds out which groups of the stream may need entries, and takes the units for a look at them.
// Without that, XTRIM MAXLEN 0 DELREF on a stream with thousands of groups would hold up the shard for minutes.
func (f *finder) listHolders() error {
	if !f.holders.listed {
		groups, err := f.tx.listGroups(f.h)
		if err = keyspace.FirstError(err, f.tx.Step(len(groups)/groupsUnit)); err != nil {
			return err
		}
		f.holders = holders{listed: true, unread: MaxID, all: groups}
		for _, g := range groups {
			f.holders.unread = minID(f.holders.unread, g.delivered)
			if g.pending > 0 || len(g.leftovers) > 0 || g.parked() > 0 {
				f.holders.groups = append(f.holders.groups, g)
			}
		}
	}
	n := len(f.holders.groups) / groupsUnit
	f.visits += n
	return f.tx.Step(n)
}

// referenced reports whether some group of the stream has not yet read and acknowledged id.
// It does not matter whether the entry exists. A group acked, if it is not nil, has just
// acknowledged it.
func (f *finder) referenced(id ID, acked *group) (bool, error) {
	if err := f.listHolders(); err != nil || f.holders.unread.Less(id) {
		return err == nil, err
	}
	for _, g := range f.holders.groups {
		if g == acked {
			continue
		}
		if _, ok, err := f.pendingIn(g, id); ok || err != nil {
			return ok, err
		}
		if ok, err := f.parkedIn(g, id); ok || err != nil {
			return ok, err
		}
	}
	return false, nil
}

// dropReferences removes the pending or parked entry id from every group of the stream but acked,
// which has just acknowledged it; nil is no group.
func (f *finder) dropReferences(id ID, acked *group) error {
	if err := f.listHolders(); err != nil {
		return err
	}
	for _, g := range f.holders.groups {
		if g == acked {
			continue
		}
		if err := f.dropReference(g, id); err != nil {
			return err
		}
	}
	return nil
}

// dropReference removes id from g if it is pending or parked there.
func (f *finder) dropReference(g *group, id ID) error {
	e, ok, err := f.pendingIn(g, id)
	switch {
	case err != nil:
		return err
	case !ok:
		return f.unpark(g, id)
	}
	f.missPending(g, id, e)
	return f.tx.dropPending(f.h, g, id)
}

// takeReferences precedes the deletion of the entry id by a trim with refs. With KEEPREF, it stays pending unless it is unfiltered.
func (f *finder) takeReferences(id ID, refs refPolicy) error {
	if refs == delRef {
		return f.dropReferences(id, nil)
	}
	for _, g := range f.holders.groups {
		e, isPending, err := f.pendingIn(g, id)
		switch {
		case err != nil:
		case !isPending:
			err = f.unpark(g, id)
		case e.state == turnUnfiltered:
			err = f.dropReference(g, id)
		default:
			f.tx.missHeldEntry(f.h, g, id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// holds reports whether an entry within ids is pending in g, and whether one is parked there.
func (f *finder) holds(g *group, ids span) (pending, parked bool, err error) {
	if ids.from != ids.to {
		f.looks++
		firstPending, firstParked, err := f.tx.firstHeld(f.h, g, ids)
		return firstPending != MaxID, firstParked != MaxID, err
	}
	if _, pending, err = f.pendingIn(g, ids.from); pending || err != nil {
		return pending, false, err
	}
	parked, err = f.parkedIn(g, ids.from)
	return false, parked, err
}

// firstHeld returns the first ID within ids that is pending in g, and the first that is parked there. MaxID stands for none.
func (tx *Tx) firstHeld(h *Head, g *group, ids span) (pending, parked ID, err error) {
	pending, parked = MaxID, MaxID
	err = tx.eachPending(h, g, ids.from, ids.to, func(id ID, _ pendingEntry) (bool, error) {
		pending = id
		return false, nil
	})
	if err != nil {
		return pending, parked, err
	}
	err = tx.eachParkedWithin(h, g, ids, func(id ID) bool {
		parked = id
		return false
	})
	return pending, parked, err
}

// eachParkedWithin calls f on the parked IDs of g within ids, in order, until f returns false. It costs no units.
func (tx *Tx) eachParkedWithin(h *Head, g *group, ids span, f func(id ID) bool) error {
	if g.parked() == 0 || !ids.meets(span{g.order.first, g.order.last}) {
		return nil
	}
	keys := busyKeys{tx, h, g, g.order}
	lo := bytes.Clone(keys.parkedKey(maxID(ids.from, g.order.first)))
	hi := append(bytes.Clone(keys.parkedKey(minID(ids.to, g.order.last))), 0)
	return tx.Scan(lo, hi, func(key, _ []byte) (bool, error) { return f(idOfKey(key)), nil })
}

// discardUnits are the units of discard, beside those for the groups that may hold the entry.
const discardUnits = 4

// discard deletes the existing entry id of h, as XDELEX with DELREF does.
func (tx *Tx) discard(h *Head, id ID) error { return tx.discardFor(h, id, byClient) }

// discardFor is discard for any cause.
func (tx *Tx) discardFor(h *Head, id ID, cause deletionCause) error {
	f := tx.finder(h, 1)
	if err := f.close(f.dropWithReferences(id, cause)); err != nil {
		return err
	}
	if err := tx.settle(h); err != nil {
		return err
	}
	tx.noteGaps(h)
	return tx.Step(discardUnits + f.looks)
}

// dropWithReferences deletes the existing entry id from the stream and from all groups, and counts what they have missed.
func (f *finder) dropWithReferences(id ID, cause deletionCause) error {
	isCounted := f.tx.Level >= level.LossesAreCounted
	if isCounted {
		f.cause = cause
	}
	if err := f.dropReferences(id, nil); err != nil {
		return err
	}
	if isCounted {
		f.countDeletion(id)
	}
	return f.dropEntry(id, true)
}
