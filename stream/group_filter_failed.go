package streams

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/stream/rdb"
)

// A filter fails on an entry if it cannot tell whether the entry matches, as int(f.amount) > 100 cannot for 250.50. The group must
// neither deliver that entry nor pass over it. So the entry becomes pending without an owner, with the turn turnUnfiltered. It is
// spent at once: no reader gets it, a trim with ACKED keeps it, and with DEAD-LETTER it becomes a letter (queue_deadletter.go).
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
// KEEPREF. For that, a trim goes entry by entry through the pending entries of such a group (Tx.findHeld).
//
// In an ordered group, each pending entry needs a busy key. An unfiltered entry gets one of its own, so that it holds up no other
// entry. Like a replayed letter, it joins the queue of its real key when a filter has accepted it.

const (
	// unfilteredUnits are the units for making an entry pending as unfiltered, or for taking that back.
	unfilteredUnits = 4
	// reasonUnfiltered is the reason in the dead letter of an unfiltered entry.
	reasonUnfiltered = "filter"
)

// refilterWalk is the part of a retry policy for the walk after a change of the filter. While it is on, from is stored as 16 bytes.
type refilterWalk struct {
	on   bool
	from ID // the present filter has failed on the unfiltered entries before it
}

// refilters reports whether g may have unfiltered entries that its present filter has not seen.
func (g *group) refilters() bool { return g.retry != nil && g.retry.refilter.on }

// mayHaveSpent reports whether g can have spent entries. Without retries, those are unfiltered ones.
func (tx *Tx) mayHaveSpent(g *group) bool {
	return g.retry.on() || g.retry != nil && tx.Level >= level.FilterFailuresStay
}

// keepUnfiltered makes the new entry id pending in g as unfiltered, unless it is pending from before a move backwards.
func (tx *Tx) keepUnfiltered(h *Head, g *group, id ID, limit *readLimit) error {
	_, pending, err := tx.getPending(h, g, id)
	if err != nil || pending {
		return err
	}
	limit.skips -= unfilteredUnits
	if err := tx.Step(unfilteredUnits); err != nil {
		return err
	}
	g.released = max(g.released, 1) // all such entries count as released first, so that they can share runs
	tx.changedGroup(h, g)
	p := pendingEntry{turn: turn{state: turnUnfiltered, at: uint64(max(tx.NowMS, longAgoMS))}}
	if err := tx.addPending(h, g, id, nil, p); err != nil || !g.ordered() {
		return err
	}
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return err
	}
	return b.occupy(keyHash(id.appendBytes(nil)), id, 0)
}

// keepsUnfiltered reports whether the present filter of g has failed on a pending entry. It looks at the first maxRun spent ones.
func (tx *Tx) keepsUnfiltered(h *Head, g *group) (found bool, err error) {
	if !g.filters() || g.refilters() || g.pending == 0 {
		return false, nil
	}
	left := maxRun
	_, err = tx.eachSpent(h, g, func(_ ID, p pendingEntry) (bool, error) {
		found = p.state == turnUnfiltered
		left--
		return !found && left > 0, nil
	})
	return found, err
}

// mayHaveUnfiltered reports whether g has spent entries that may be unfiltered ones.
func (tx *Tx) mayHaveUnfiltered(h *Head, g *group) (bool, error) {
	if !g.filters() && !g.refilters() {
		return false, nil
	}
	spentMS, err := tx.firstTurn(h, g, g.retry.finalFrom, keptPlaces)
	return spentMS != 0, err
}

// unfilteredWithin returns the unfiltered entries of g within ids.
func (tx *Tx) unfilteredWithin(h *Head, g *group, ids span) (found []ID, err error) {
	if may, err := tx.mayHaveUnfiltered(h, g); !may {
		return nil, err
	}
	err = tx.eachPending(h, g, ids.from, ids.to, func(id ID, p pendingEntry) (bool, error) {
		if p.state == turnUnfiltered {
			found = append(found, id)
		}
		return true, nil
	})
	return found, err
}

// dropUnfiltered precedes the deletion of the entry id by a client. It removes the entry from the groups in which it is unfiltered.
func (f *finder) dropUnfiltered(id ID) error {
	h := f.h
	isRuledOut := h.Pending == 0 || !h.spared.has(id) && id.Less(h.spared.retryFrom)
	if isRuledOut || f.tx.Level < level.FilterFailuresStay {
		return nil
	}
	if err := f.listHolders(); err != nil {
		return err
	}
	for _, g := range f.holders.groups {
		if !g.filters() && !g.refilters() {
			continue
		}
		e, isPending, err := f.pendingIn(g, id)
		if isPending && e.state == turnUnfiltered {
			err = f.tx.dropPending(h, g, id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// walkForNewFilter returns the walk that g needs when its filter changes.
func (tx *Tx) walkForNewFilter(h *Head, g *group) (refilterWalk, error) {
	if tx.Level < level.FilterFailuresStay {
		return refilterWalk{}, nil
	}
	spentMS, err := tx.firstTurn(h, g, g.retry.finalFrom, keptPlaces)
	return refilterWalk{on: spentMS != 0}, err
}

// refilterRead is the part of an XREADGROUP that walks over the unfiltered entries of one group.
type refilterRead struct {
	tx      *Tx
	r       *groupRead
	c       *consumer
	a       *command.Read
	take    *readTake
	filter  *filter.Filter // nil if the group has none any more
	entries *entryCursor
}

// deliverRefiltered gives c the unfiltered entries that the present filter accepts. It leaves half of the call's units to new entries.
func (tx *Tx) deliverRefiltered(r *groupRead, c *consumer, a *command.Read, take *readTake) error {
	g, limit := r.g, take.limit
	if !g.refilters() || take.full() || limit.skips <= 0 {
		return nil
	}
	f, err := tx.groupFilter(g, limit)
	if err != nil {
		return err
	}
	w := refilterRead{tx: tx, r: r, c: c, a: a, take: take, filter: f, entries: tx.entryCursor(r.h)}
	reserved := min(limit.skips, limit.skips/2) // it may be overdrawn, and the walk must still take one step
	var rest refilterWalk
	err = tx.eachPending(r.h, g, g.retry.refilter.from, MaxID, func(id ID, p pendingEntry) (done bool, err error) {
		if !take.full() && limit.skips >= reserved && !w.entries.exhausted() {
			done, err = w.visit(id, p)
		}
		if !done {
			rest = refilterWalk{on: true, from: id}
		}
		return done, err
	})
	if err = keyspace.FirstError(err, w.entries.close()); err != nil {
		return err
	}
	g.retry.refilter = rest
	tx.changedGroup(r.h, g)
	if rest.on && len(take.entries) == 0 {
		tx.TouchKey(&r.h.Key) // so that a blocked call goes on where this one had to end
	}
	if g.retry.empty() {
		return tx.setRetry(r.h, g, g.retry)
	}
	return nil
}

// visit asks the filter about the pending entry id, if that is unfiltered. done is false if the entry's cold block is absent.
func (w *refilterRead) visit(id ID, p pendingEntry) (done bool, _ error) {
	tx, h, g, limit := w.tx, w.r.h, w.r.g, w.take.limit
	limit.skips--
	if p.state != turnUnfiltered {
		return true, nil
	}
	limit.skips -= unfilteredUnits
	if err := tx.Step(unfilteredUnits); err != nil {
		return false, err
	}
	if g.delivered.Less(id) { // the group was moved back, and will come to the entry again
		return true, tx.dropPending(h, g, id)
	}
	raw, exists, passed, err := tx.getOrPass(w.r, limit, w.entries, id)
	if err != nil || passed {
		return false, tx.cutAt(w.r, limit, err)
	}
	if !exists || tx.ended(h, raw) {
		return true, tx.dropGone(h, g, id)
	}
	matches, undecided, err := tx.decide(g, w.filter, id, raw, limit)
	if err != nil || undecided {
		return true, err
	}
	if err := tx.dropPending(h, g, id); err != nil || !matches {
		return true, err
	}
	return true, w.deliver(id, raw)
}

// deliver treats the entry id as a new one that matches. So an ordered group parks it if its key is busy.
func (w *refilterRead) deliver(id ID, raw []byte) error {
	if w.r.g.ordered() {
		b, err := w.tx.busyKeys(w.r.h, w.r.g)
		if err != nil {
			return err
		}
		if free, err := b.admit(b.hashOf(raw), id); err != nil || !free {
			return err
		}
	}
	if err := w.take.addNew(id, raw, claimColumns(w.a)); err != nil || w.a.NoAck {
		return err
	}
	return w.tx.deliverNew(w.r, w.c, id)
}

// replayFilters holds the filters of the groups in one XREPLAY, which pays for each compilation once.
type replayFilters map[*group]*filter.Filter

// refilterLetter asks the present filter of g about the entry of a letter, if an earlier filter has failed on it. Other entries match.
func (tx *Tx) refilterLetter(h *Head, g *group, l *letter, filters replayFilters) (matches, undecided bool, err error) {
	if tx.Level < level.FilterFailuresStay || string(l.reason) != reasonUnfiltered {
		return true, false, nil
	}
	var limit readLimit // the budget of the call bounds the filter
	if filters[g] == nil {
		if filters[g], err = tx.groupFilter(g, &limit); err != nil {
			return false, false, err
		}
	}
	raw, _, err := tx.getEntry(h, l.id)
	if err != nil {
		return false, false, err
	}
	tx.changedGroup(h, g) // its filterHistory
	return tx.decide(g, filters[g], l.id, raw, &limit)
}

// restoreUnfiltered follows the restoring of an unfiltered entry. A payload does not say which filter has failed on it.
func (tx *Tx) restoreUnfiltered(h *Head, g *group) error {
	if g.refilters() {
		return nil
	}
	p := g.retry
	if p == nil {
		p = newRetryPolicy(groupRules{})
	}
	p.refilter = refilterWalk{on: true}
	return tx.setRetry(h, g, p)
}

// lacksLevelFor reports whether s, which may be nil, has unfiltered entries or counters that the feature level does not know.
func (tx *Tx) lacksLevelFor(s *rdb.Stream) bool {
	if s != nil && tx.Level < level.CopiesKeepCounts && HasCounts(s) {
		return true
	}
	if s == nil || tx.Level >= level.FilterFailuresStay {
		return false
	}
	return slices.ContainsFunc(s.Groups, func(g rdb.Group) bool {
		_, turns, _ := restoredPolicy(&g)
		for _, t := range turns {
			if t.state == turnUnfiltered {
				return true
			}
		}
		return false
	})
}
