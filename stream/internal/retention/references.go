package retention

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// An entry is referenced while a group may still need it: it is pending or parked in the group, or it
// was not delivered to the group yet. The options KEEPREF, DELREF and ACKED of commands that
// delete entries decide about references; see protocol.RefPolicy.

// GroupsUnit is how many groups a command looks at for a unit, when it looks for an entry in all of them.
const GroupsUnit = 64

// holders are the groups that may still need entries, as they are when a command looks for the first entry.
// Commands with a finder add no pending entries and deliver none.
type holders struct {
	listed bool
	unread streamid.ID    // some group has not read the entries after it
	all    []*store.Group // of the stream
	Groups []*store.Group // those with pending or parked entries
}

// ListHolders finds out which groups of the stream may need entries, and takes the units for a look at them.
// Without that, XTRIM MAXLEN 0 DELREF on a stream with thousands of groups would hold up the shard for minutes.
func (f *Finder) ListHolders() error {
	if !f.Holders.listed {
		groups, err := f.Tx.ListGroups(f.H)
		if err = keyspace.FirstError(err, f.Tx.Step(len(groups)/GroupsUnit)); err != nil {
			return err
		}
		f.Holders = holders{listed: true, unread: streamid.Max, all: groups}
		for _, g := range groups {
			f.Holders.unread = streamid.Lesser(f.Holders.unread, g.Delivered)
			if g.Pending > 0 || len(g.Leftovers) > 0 || g.Parked() > 0 {
				f.Holders.Groups = append(f.Holders.Groups, g)
			}
		}
	}
	n := len(f.Holders.Groups) / GroupsUnit
	f.visits += n
	return f.Tx.Step(n)
}

// Referenced reports whether some group of the stream has not yet read and acknowledged id.
// It does not matter whether the entry exists. A group acked, if it is not nil, has just
// acknowledged it.
func (f *Finder) Referenced(id streamid.ID, acked *store.Group) (bool, error) {
	if err := f.ListHolders(); err != nil || f.Holders.unread.Less(id) {
		return err == nil, err
	}
	for _, g := range f.Holders.Groups {
		if g == acked {
			continue
		}
		if _, ok, err := f.PendingIn(g, id); ok || err != nil {
			return ok, err
		}
		if ok, err := f.parkedIn(g, id); ok || err != nil {
			return ok, err
		}
	}
	return false, nil
}

// DropReferences removes the pending or parked entry id from every group of the stream but acked,
// which has just acknowledged it; nil is no group.
func (f *Finder) DropReferences(id streamid.ID, acked *store.Group) error {
	if err := f.ListHolders(); err != nil {
		return err
	}
	for _, g := range f.Holders.Groups {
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
func (f *Finder) dropReference(g *store.Group, id streamid.ID) error {
	e, ok, err := f.PendingIn(g, id)
	switch {
	case err != nil:
		return err
	case !ok:
		return f.unpark(g, id)
	}
	f.missPending(g, id, e)
	return f.Tx.DropPending(f.H, g, id)
}

// TakeReferences precedes the deletion of the entry id by a trim with refs. With KEEPREF, it stays pending unless it is unfiltered.
func (f *Finder) TakeReferences(id streamid.ID, refs protocol.RefPolicy) error {
	if refs == protocol.DelRef {
		return f.DropReferences(id, nil)
	}
	for _, g := range f.Holders.Groups {
		e, isPending, err := f.PendingIn(g, id)
		switch {
		case err != nil:
		case !isPending:
			err = f.unpark(g, id)
		case e.State == protocol.TurnUnfiltered:
			err = f.dropReference(g, id)
		default:
			MissHeldEntry(f.Tx, f.H, g, id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// holds reports whether an entry within ids is pending in g, and whether one is parked there.
func (f *Finder) holds(g *store.Group, ids store.Span) (pending, parked bool, err error) {
	if ids.From != ids.To {
		f.Looks++
		firstPending, firstParked, err := firstHeld(f.Tx, f.H, g, ids)
		return firstPending != streamid.Max, firstParked != streamid.Max, err
	}
	if _, pending, err = f.PendingIn(g, ids.From); pending || err != nil {
		return pending, false, err
	}
	parked, err = f.parkedIn(g, ids.From)
	return false, parked, err
}

// firstHeld returns the first ID within ids that is pending in g, and the first that is parked there. streamid.Max stands for none.
func firstHeld(tx *store.Tx, h *store.Head, g *store.Group, ids store.Span) (pending, parked streamid.ID, err error) {
	pending, parked = streamid.Max, streamid.Max
	err = tx.EachPending(h, g, ids.From, ids.To, func(id streamid.ID, _ store.PendingEntry) (bool, error) {
		pending = id
		return false, nil
	})
	if err != nil {
		return pending, parked, err
	}
	err = eachParkedWithin(tx, h, g, ids, func(id streamid.ID) bool {
		parked = id
		return false
	})
	return pending, parked, err
}

// eachParkedWithin calls f on the parked IDs of g within ids, in order, until f returns false. It costs no units.
func eachParkedWithin(tx *store.Tx, h *store.Head, g *store.Group, ids store.Span, f func(id streamid.ID) bool) error {
	if g.Parked() == 0 || !ids.Meets(store.Span{From: g.Order.First, To: g.Order.Last}) {
		return nil
	}
	keys := store.BusyKeys{Tx: tx, H: h, G: g, Ordering: g.Order}
	lo := bytes.Clone(keys.ParkedKey(streamid.Greater(ids.From, g.Order.First)))
	hi := append(bytes.Clone(keys.ParkedKey(streamid.Lesser(ids.To, g.Order.Last))), 0)
	return tx.Scan(lo, hi, func(key, _ []byte) (bool, error) { return f(store.IDOfKey(key)), nil })
}

// discardUnits are the units of Discard, beside those for the groups that may hold the entry.
const discardUnits = 4

// Discard deletes the existing entry id of h, as XDELEX with DELREF does.
func Discard(tx *store.Tx, h *store.Head, id streamid.ID) error {
	return discardFor(tx, h, id, byClient)
}

// discardFor is Discard for any cause.
func discardFor(tx *store.Tx, h *store.Head, id streamid.ID, cause deletionCause) error {
	f := NewFinder(tx, h, 1)
	if err := f.Close(f.dropWithReferences(id, cause)); err != nil {
		return err
	}
	if err := tx.Settle(h); err != nil {
		return err
	}
	tx.NoteGaps(h)
	return tx.Step(discardUnits + f.Looks)
}

// dropWithReferences deletes the existing entry id from the stream and from all groups, and counts what they have missed.
func (f *Finder) dropWithReferences(id streamid.ID, cause deletionCause) error {
	isCounted := f.Tx.Level >= level.LossesAreCounted
	if isCounted {
		f.Cause = cause
	}
	if err := f.DropReferences(id, nil); err != nil {
		return err
	}
	if isCounted {
		f.countDeletion(id)
	}
	return f.DropEntry(id, true)
}

// mayHaveUnfiltered reports whether g has spent entries that may be unfiltered ones.
func mayHaveUnfiltered(tx *store.Tx, h *store.Head, g *store.Group) (bool, error) {
	if !g.Filters() && !g.Refilters() {
		return false, nil
	}
	spentMS, err := tx.FirstTurn(h, g, g.Retry.FinalFrom, store.KeptPlaces)
	return spentMS != 0, err
}

// unfilteredWithin returns the unfiltered entries of g within ids.
func unfilteredWithin(tx *store.Tx, h *store.Head, g *store.Group, ids store.Span) (found []streamid.ID, err error) {
	if may, err := mayHaveUnfiltered(tx, h, g); !may {
		return nil, err
	}
	err = tx.EachPending(h, g, ids.From, ids.To, func(id streamid.ID, p store.PendingEntry) (bool, error) {
		if p.State == protocol.TurnUnfiltered {
			found = append(found, id)
		}
		return true, nil
	})
	return found, err
}

// dropUnfiltered precedes the deletion of the entry id by a client. It removes the entry from the groups in which it is unfiltered.
func (f *Finder) dropUnfiltered(id streamid.ID) error {
	h := f.H
	isRuledOut := h.Pending == 0 || !h.Spared.Has(id) && id.Less(h.Spared.RetryFrom)
	if isRuledOut || f.Tx.Level < level.FilterFailuresStay {
		return nil
	}
	if err := f.ListHolders(); err != nil {
		return err
	}
	for _, g := range f.Holders.Groups {
		if !g.Filters() && !g.Refilters() {
			continue
		}
		e, isPending, err := f.PendingIn(g, id)
		if isPending && e.State == protocol.TurnUnfiltered {
			err = f.Tx.DropPending(h, g, id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// parkedIn reports whether id is parked in g.
func (f *Finder) parkedIn(g *store.Group, id streamid.ID) (bool, error) {
	if !g.MayBeParked(id) {
		return false, nil
	}
	f.Looks++
	_, ok, err := f.Tx.KV.Get(store.BusyKeys{Tx: f.Tx, H: f.H, G: g, Ordering: g.Order}.ParkedKey(id))
	return ok, err
}

// unparkLooks is how many look-ups the removal of a parked entry counts as, for the bound of a trim.
const unparkLooks = 8

// unpark makes g forget id, if it is parked there, because the entry is being deleted.
func (f *Finder) unpark(g *store.Group, id streamid.ID) error {
	if !g.MayBeParked(id) {
		return nil
	}
	f.Looks++
	b, err := f.Tx.BusyKeys(f.H, g)
	if err != nil {
		return err
	}
	k, err := b.OfParked(id)
	if err != nil || k == nil {
		return err
	}
	f.Looks += unparkLooks
	f.missParked(g, id)
	f.Tx.ChangedGroup(f.H, g)
	return b.Drop(k, id)
}
