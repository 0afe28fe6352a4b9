package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A filter fails on an entry if it cannot tell whether the entry matches, as int(f.amount) > 100 cannot for 250.50. The group must
// neither deliver that entry nor pass over it. So the entry becomes pending without an owner, with the turn protocol.TurnUnfiltered. It is
// spent at once: no reader gets it, a trim with ACKED keeps it, and with DEAD-LETTER it becomes a letter (deadletter.go).
//
// When the filter changes, the following reads walk over the pending entries, and ask the new filter about the unfiltered ones.
// For example, the entries 1-0 to 3-0 have the amounts 250.50, 5.50 and 900:
//
//	command                                          reply   unfiltered
//	XGROUP CFGSET … FILTER 'int(f.amount) > 100'
//	XREADGROUP >                                     3-0     1-0 2-0
//	XGROUP CFGSET … FILTER 'double(f.amount) > 100'          1-0 2-0
//	XREADGROUP >                                     1-0
//
// None of this needs retries, so it also serves a group that has only a filter, and readers with NOACK.
//
// No worker knows an unfiltered entry, so none would acknowledge it. Therefore it leaves the group when it is deleted, also with
// KEEPREF. For that, a trim goes entry by entry through the pending entries of such a group (retention.findHeld).
//
// In an ordered group, each pending entry needs a busy key. An unfiltered entry gets one of its own, so that it holds up no other
// entry. Like a replayed letter, it joins the queue of its real key when a filter has accepted it.

// unfilteredUnits are the units for making an entry pending as unfiltered, or for taking that back.
const unfilteredUnits = 4

// MayHaveSpent reports whether g can have spent entries. Without retries, those are unfiltered ones.
func MayHaveSpent(tx *store.Tx, g *store.Group) bool {
	return g.Retry.On() || g.Retry != nil && tx.Level >= level.FilterFailuresStay
}

// keepUnfiltered makes the new entry id pending in g as unfiltered, unless it is pending from before a move backwards.
func keepUnfiltered(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, limit *protocol.ReadLimit) error {
	_, pending, err := tx.GetPending(h, g, id)
	if err != nil || pending {
		return err
	}
	limit.Skips -= unfilteredUnits
	if err := tx.Step(unfilteredUnits); err != nil {
		return err
	}
	g.Released = max(g.Released, 1) // all such entries count as released first, so that they can share runs
	tx.ChangedGroup(h, g)
	p := store.PendingEntry{State: protocol.TurnUnfiltered, At: uint64(max(tx.NowMS, protocol.LongAgoMS))}
	if err := tx.AddPending(h, g, id, nil, p); err != nil || !g.Ordered() {
		return err
	}
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return err
	}
	return b.Occupy(store.KeyHash(id.AppendBytes(nil)), id, 0)
}

// KeepsUnfiltered reports whether the present filter of g has failed on a pending entry. It looks at the first store.MaxRun spent ones.
func KeepsUnfiltered(tx *store.Tx, h *store.Head, g *store.Group) (found bool, err error) {
	if !g.Filters() || g.Refilters() || g.Pending == 0 {
		return false, nil
	}
	left := store.MaxRun
	_, err = eachSpent(tx, h, g, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
		found = p.State == protocol.TurnUnfiltered
		left--
		return !found && left > 0, nil
	})
	return found, err
}

// walkForNewFilter returns the walk that g needs when its filter changes.
func walkForNewFilter(tx *store.Tx, h *store.Head, g *store.Group) (store.RefilterWalk, error) {
	if tx.Level < level.FilterFailuresStay {
		return store.RefilterWalk{}, nil
	}
	spentMS, err := tx.FirstTurn(h, g, g.Retry.FinalFrom, store.KeptPlaces)
	return store.RefilterWalk{On: spentMS != 0}, err
}

// refilterRead is the part of an XREADGROUP that walks over the unfiltered entries of one group.
type refilterRead struct {
	tx      *store.Tx
	r       *StreamRead
	c       *store.Consumer
	a       *command.Read
	take    *readTake
	filter  *filter.Filter // nil if the group has none any more
	entries *store.EntryCursor
}

// deliverRefiltered gives c the unfiltered entries that the present filter accepts. It leaves half of the call's units to new entries.
func deliverRefiltered(tx *store.Tx, r *StreamRead, c *store.Consumer, a *command.Read, take *readTake) error {
	g, limit := r.G, take.Limit
	if !g.Refilters() || take.Full() || limit.Skips <= 0 {
		return nil
	}
	f, err := groupFilter(tx, g, limit)
	if err != nil {
		return err
	}
	w := refilterRead{tx: tx, r: r, c: c, a: a, take: take, filter: f, entries: tx.EntryCursor(r.H)}
	reserved := min(limit.Skips, limit.Skips/2) // it may be overdrawn, and the walk must still take one step
	var rest store.RefilterWalk
	err = tx.EachPending(r.H, g, g.Retry.Refilter.From, streamid.Max, func(id streamid.ID, p store.PendingEntry) (done bool, err error) {
		if !take.Full() && limit.Skips >= reserved && !w.entries.Exhausted() {
			done, err = w.visit(id, p)
		}
		if !done {
			rest = store.RefilterWalk{On: true, From: id}
		}
		return done, err
	})
	if err = keyspace.FirstError(err, w.entries.Close()); err != nil {
		return err
	}
	g.Retry.Refilter = rest
	tx.ChangedGroup(r.H, g)
	if rest.On && len(take.Entries) == 0 {
		tx.TouchKey(&r.H.Key) // so that a blocked call goes on where this one had to end
	}
	if g.Retry.Empty() {
		return tx.SetRetry(r.H, g, g.Retry)
	}
	return nil
}

// visit asks the filter about the pending entry id, if that is unfiltered. done is false if the entry's cold block is absent.
func (w *refilterRead) visit(id streamid.ID, p store.PendingEntry) (done bool, _ error) {
	tx, h, g, limit := w.tx, w.r.H, w.r.G, w.take.Limit
	limit.Skips--
	if p.State != protocol.TurnUnfiltered {
		return true, nil
	}
	limit.Skips -= unfilteredUnits
	if err := tx.Step(unfilteredUnits); err != nil {
		return false, err
	}
	if g.Delivered.Less(id) { // the group was moved back, and will come to the entry again
		return true, tx.DropPending(h, g, id)
	}
	raw, exists, passed, err := getOrPass(tx, w.r, limit, w.entries, id)
	if err != nil || passed {
		return false, cutAtMiss(tx, w.r, limit, err)
	}
	if !exists || tx.Ended(h, raw) {
		return true, retention.DropGone(tx, h, g, id)
	}
	matches, undecided, err := decideFilter(tx, g, w.filter, id, raw, limit)
	if err != nil || undecided {
		return true, err
	}
	if err := tx.DropPending(h, g, id); err != nil || !matches {
		return true, err
	}
	return true, w.deliver(id, raw)
}

// deliver treats the entry id as a new one that matches. So an ordered group parks it if its key is busy.
func (w *refilterRead) deliver(id streamid.ID, raw []byte) error {
	if w.r.G.Ordered() {
		b, err := w.tx.BusyKeys(w.r.H, w.r.G)
		if err != nil {
			return err
		}
		if free, err := b.Admit(b.HashOf(raw), id); err != nil || !free {
			return err
		}
	}
	if err := w.take.addNew(w.tx, id, raw, claimColumns(w.a)); err != nil || w.a.NoAck {
		return err
	}
	return deliverNew(w.tx, w.r, w.c, id)
}

// replayFilters holds the filters of the groups in one XREPLAY, which pays for each compilation once.
type replayFilters map[*store.Group]*filter.Filter

// refilterLetter asks the present filter of g about the entry of a letter, if an earlier filter has failed on it. Other entries match.
func refilterLetter(tx *store.Tx, h *store.Head, g *store.Group, l *letter, filters replayFilters) (matches, undecided bool, err error) {
	if tx.Level < level.FilterFailuresStay || string(l.reason) != protocol.ReasonUnfiltered {
		return true, false, nil
	}
	var limit protocol.ReadLimit // the budget of the call bounds the filter
	if filters[g] == nil {
		if filters[g], err = groupFilter(tx, g, &limit); err != nil {
			return false, false, err
		}
	}
	raw, _, err := tx.GetEntry(h, l.id)
	if err != nil {
		return false, false, err
	}
	tx.ChangedGroup(h, g) // its store.FilterHistory
	return decideFilter(tx, g, filters[g], l.id, raw, &limit)
}
