package streams

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// history returns the pending entries of the consumer after r.after, and counts one more delivery of
// each. A pending entry that was deleted from the stream is returned without fields, and not
// counted.
func (tx *Tx) history(r *groupRead, a *command.Read, limit *readLimit) ([]resp.Value, error) {
	defer tx.uncounted(r.g)()
	c, err := tx.attend(r.h, r.g, a.Consumer)
	if err != nil {
		return nil, err
	}
	take := newReadTake(r.h.Name, a, limit)
	withheld := func(p pendingEntry) bool { return tx.withholds(r.g, p) }
	err = tx.eachOfHistory(r, c, &take, withheld, func(id ID, p pendingEntry, exists bool) error {
		switch {
		case !exists:
			return nil
		case withheld(p):
			return tx.withdraw(r.h, r.g, id, p)
		}
		return tx.deliverAgain(r, c, id, p)
	})
	return take.entries, err
}

// uncounted returns a function that takes back what the command has meanwhile noted for [State.CountChanges], unless g has
// got a new consumer. Redis counts a read of a history in the same way.
func (tx *Tx) uncounted(g *group) func() {
	changed, consumers := tx.Changed, g.consumers
	return func() { tx.Changed = changed || g.consumers != consumers }
}

// eachOfHistory takes the pending entries of c after r.after, and then calls f on each. exists says whether
// the entry is still in the stream. One that is withheld is not taken, but f gets it. The walk ends after some thousands
// of those or at maxWalkBlockBytes, even if it has taken nothing.
func (tx *Tx) eachOfHistory(r *groupRead, c *consumer, take *readTake, withheld func(pendingEntry) bool,
	f func(id ID, p pendingEntry, exists bool) error,
) error {
	from, err := r.after.Succ()
	if err != nil {
		return nil // nothing follows the greatest ID
	}
	existing := tx.entryCursor(r.h)
	err = tx.eachOwned(r.h, r.g, c, from, MaxID, func(id ID, p pendingEntry) (bool, error) {
		if existing.exhausted() {
			take.left = 0
		}
		if take.full() {
			return false, nil
		}
		raw, ok, err := existing.get(id)
		if err != nil {
			return false, tx.cutAt(r, take.limit, err)
		}
		if ok = ok && !tx.ended(r.h, raw); ok && withheld(p) {
			take.limit.skips -= 2 + len(raw)/keyspace.ReadUnit
			return take.limit.skips > 0, f(id, p, ok)
		}
		v := resp.Array(idValue(id), resp.NullArray())
		if ok {
			if v, err = entryValue(id, raw); err != nil {
				return false, err
			}
		}
		take.add(v)
		return true, f(id, p, ok)
	})
	return keyspace.FirstError(err, existing.close())
}

// deliverAgain counts one more delivery of the pending entry id to its owner c.
func (tx *Tx) deliverAgain(r *groupRead, c *consumer, id ID, p pendingEntry) error {
	p.time = uint64(tx.NowMS)
	p.delivered()
	return tx.movePending(r.h, r.g, id, c, p)
}
