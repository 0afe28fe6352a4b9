package groups

import (
	"cmp"

	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// An entry that its owner loses stays pending, without an owner. It gets a turn, which says when it comes again, or that it is spent.
// XNACK (xnack.go) does this at the wish of a client. The functions here do it when a rule of the group demands it.

// takeAway leaves the pending entry id without an owner until the turn t.
func takeAway(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, e store.PendingEntry, t protocol.Turn) error {
	e.Turn, e.Time = t, g.Released
	g.Released++
	tx.ChangedGroup(h, g)
	return tx.MovePending(h, g, id, nil, e)
}

// giveUp makes the pending entry id spent, because somebody asks for it although it has had all its deliveries. Its
// owner has probably crashed on it.
func giveUp(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, e store.PendingEntry) error {
	return takeAway(tx, h, g, id, e, protocol.Turn{State: protocol.TurnTimedOut, At: g.Retry.LostMS(e, tx.NowMS), Owner: cmp.Or(e.CID, e.Owner)})
}

// withdraw takes an entry from its owner, whose history has left it out. It is spent, or comes again in its turn.
func withdraw(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, e store.PendingEntry) error {
	if g.Retry.UsedUp(e) {
		return giveUp(tx, h, g, id, e)
	}
	t := g.Retry.Taken(e)
	t.Owner, t.Late = e.CID, tx.TimesOut(g)
	return takeAway(tx, h, g, id, e, t)
}

// releaseBarred takes an entry that the rules withhold from its owner. It is due at once.
func releaseBarred(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, p store.PendingEntry) error {
	if p.CID == 0 {
		return nil
	}
	t := g.Retry.Released(p, tx.NowMS, 0)
	tx.TouchKey(&h.Key)
	return takeAway(tx, h, g, id, p, t)
}

// WithdrawOrRelease takes an entry from its owner, whose history has left it out.
func WithdrawOrRelease(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, p store.PendingEntry) error {
	if HistoryWithholds(tx, g, p) {
		return withdraw(tx, h, g, id, p)
	}
	return releaseBarred(tx, h, g, id, p)
}

// giveBack releases pending entries of c, run by run, until their number has reached most. They are to be delivered again now,
// unless they are spent.
func giveBack(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer, most int) error {
	if c.Pending == 0 {
		return nil
	}
	place, n := g.Released, 0
	g.Released++
	tx.TouchKey(&h.Key)
	lo, hi := store.OwnedBounds(h, g, c)
	return tx.ScanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		if n >= most {
			return false, nil
		}
		if err := tx.BoundRuns(); err != nil {
			return false, err
		}
		i, err := tx.RunAt(h, g, store.IDOfKey(key))
		if err != nil {
			return false, err
		}
		r := g.Runs[i]
		if err := tx.LoosenRun(h, g, r); err != nil {
			return false, err
		}
		tx.NoteGroup(h, g, protocol.SectionHeld, r.Start, r.IDs[len(r.IDs)-1])
		n += len(r.IDs)
		tx.NoteOwnerless(h, g, len(r.IDs))
		if c.Pending -= uint64(len(r.IDs)); c.Pending == 0 {
			c.NoPending()
		}
		r.CID, r.Time, r.Turn = 0, place, g.Retry.Abandoned(r.PendingEntry, tx.NowMS)
		g.NewPlace(r.Due(), r.Start, r.Start)
		tx.ChangedRun(h, g, r)
		tx.ChangedConsumer(h, g, c)
		return true, tx.AwaitTurn(h, r.Turn)
	})
}
