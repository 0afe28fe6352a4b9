package groups

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// An XREADGROUP with an ID other than ">" asks for the history of its consumer: the entries that are pending for it. readHistory answers
// that in one record. For a read of one stream, the router first tries two cheaper steps; see xhistory.go.

// readHistory returns the pending entries of the consumer after r.After, and counts one more delivery of
// each. A pending entry that was deleted from the stream is returned without fields, and not
// counted.
func readHistory(tx *store.Tx, r *StreamRead, a *command.Read, limit *protocol.ReadLimit) ([]resp.Value, error) {
	defer Uncounted(tx, r.G)()
	c, err := Attend(tx, r.H, r.G, a.Consumer)
	if err != nil {
		return nil, err
	}
	take := newReadTake(r.H.Name, a, limit)
	r.Unfinished = false
	t, err := historyRetaker(tx, r, c, a.Share != command.ShareWhole || len(a.Keys) > 1)
	if err != nil {
		return nil, err
	}
	withheld := func(p store.PendingEntry) bool { return HistoryWithholds(tx, r.G, p) || t.Bars(tx, r.G, p) }
	err = eachOfHistory(tx, r, c, &take, withheld, func(id streamid.ID, p store.PendingEntry, exists bool) error {
		r.After = id // for a second pass
		switch {
		case !exists:
			return nil
		case withheld(p):
			return WithdrawOrRelease(tx, r.H, r.G, id, p)
		}
		return DeliverAgain(tx, r, c, id, p)
	})
	return take.Entries, err
}

// historyRetaker returns the Retaker for a history of c. One that is a piece of a read leaves all last deliveries to ">", because
// c may hold entries in the other pieces.
func historyRetaker(tx *store.Tx, r *StreamRead, c *store.Consumer, isPiece bool) (Retaker, error) {
	t, err := newRetaker(tx, r.H, r.G, c)
	t.BarsLast = isPiece
	return t, err
}

// eachOfHistory takes the pending entries of c after r.After, and then calls f on each. exists says whether
// the entry is still in the stream. One that is withheld is not taken, but f gets it. The walk ends after some thousands
// of those or at store.maxWalkBlockBytes, even if it has taken nothing.
func eachOfHistory(tx *store.Tx, r *StreamRead, c *store.Consumer, take *readTake, withheld func(store.PendingEntry) bool,
	f func(id streamid.ID, p store.PendingEntry, exists bool) error,
) error {
	from, err := r.After.Succ()
	if err != nil {
		return nil // nothing follows the greatest ID
	}
	existing := tx.EntryCursor(r.H)
	err = tx.EachOwned(r.H, r.G, c, from, streamid.Max, func(id streamid.ID, p store.PendingEntry) (bool, error) {
		if existing.Exhausted() {
			take.Left = 0
		}
		if take.Full() {
			return false, nil
		}
		raw, ok, err := existing.Get(id)
		if err != nil {
			return false, cutAtMiss(tx, r, take.Limit, err)
		}
		if ok = ok && !tx.Ended(r.H, raw); ok && withheld(p) {
			take.Limit.Skips -= 2 + len(raw)/keyspace.ReadUnit
			r.Unfinished = take.Limit.Skips <= 0 && take.Limit.HeldSkips > 0
			return take.Limit.Skips > 0, f(id, p, ok)
		}
		if ok && comesAlone(tx, r.G, p) && !take.Limit.AdmitsLast() {
			r.Unfinished = true
			return false, nil
		}
		v := resp.Array(entries.IDReply(id), resp.NullArray())
		if ok {
			if v, err = entries.Reply(id, raw); err != nil {
				return false, err
			}
		}
		take.Add(v)
		return true, f(id, p, ok)
	})
	return keyspace.FirstError(err, existing.Close())
}

// DeliverAgain counts one more delivery of the pending entry id to its owner c.
func DeliverAgain(tx *store.Tx, r *StreamRead, c *store.Consumer, id streamid.ID, p store.PendingEntry) error {
	p.Time = uint64(tx.NowMS)
	p.Delivered()
	return tx.MovePending(r.H, r.G, id, c, p)
}

// Uncounted returns a function that takes back what the command has meanwhile noted for state.State.CountChanges, unless g has
// got a new consumer. Redis counts a read of a history in the same way.
func Uncounted(tx *store.Tx, g *store.Group) func() {
	changed, consumers := tx.Changed, g.Consumers
	return func() { tx.Changed = changed || g.Consumers != consumers }
}
