package streams

import "millrace/internal/state/keyspace"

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
		f.holders = holders{listed: true, unread: MaxID}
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
	switch _, ok, err := f.pendingIn(g, id); {
	case err != nil:
		return err
	case !ok:
		return f.unpark(g, id)
	}
	return f.tx.dropPending(f.h, g, id)
}

// discardUnits are the units of discard, beside those for the groups that may hold the entry.
const discardUnits = 4

// discard deletes the existing entry id of h, as XDELEX with DELREF does.
func (tx *Tx) discard(h *Head, id ID) error {
	f := tx.finder(h, 1)
	err := f.dropReferences(id, nil)
	if err == nil {
		err = f.dropEntry(id, true)
	}
	if err = keyspace.FirstError(f.close(err), tx.settle(h)); err != nil {
		return err
	}
	tx.noteGaps(h)
	return tx.Step(discardUnits + f.looks)
}
