package store

import (
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// Every index of the pending entries has a lower bound where its scans start. Deletions
// leave tombstones behind that bound, until it is made exact again. A command that has
// deleted much does this once, when it ends or before it scans the index itself, so that
// it skips each of its own tombstones at most once per index. For example an XACK of the
// first 10,000 entries, each in a run of its own, deletes 10,000 keys of each index, and then
// moves each bound over them with one scan.

// loosened is a group, or a consumer of it if c is not nil, whose bounds the command has
// to make exact.
type loosened struct {
	h *Head
	g *Group
	c *Consumer
}

// noPending sets the bounds of a group without pending entries.
func (g *Group) noPending() {
	g.MinPending, g.MaxPending, g.MinDue, g.MinDueID, g.Loose = streamid.Max, streamid.ID{}, math.MaxUint64, streamid.Max, 0
	g.ClaimFrom, g.Local = ClaimPlace{}, localBounds{Rank: g.Local.Rank}
	if g.Retry != nil {
		g.Retry.From, g.Retry.FinalFrom = NoTurns, NoTurns
	}
}

// NoPending sets the bound of a consumer without pending entries.
func (c *Consumer) NoPending() {
	c.MinOwned, c.Loose = streamid.Max, 0
	c.Hand.empty()
}

// checkEmpty resets the bounds when neither pending entries nor leftovers are left.
func (g *Group) checkEmpty() {
	if g.Pending == 0 && len(g.Leftovers) == 0 {
		g.noPending()
	}
}

// ClaimedBefore reports whether the place of id in the order of claims is below the bound.
func (g *Group) ClaimedBefore(due uint64, id streamid.ID) bool {
	return due < g.MinDue || due == g.MinDue && id.Less(g.MinDueID)
}

// LoosenRun counts that r goes, or leaves its places in the indexes.
func (tx *Tx) LoosenRun(h *Head, g *Group, r *Run) error {
	tx.LoosenGroup(h, g)
	if _, left := g.FindLeftover(r.CID); left || r.CID == 0 {
		return nil
	}
	c, err := tx.ConsumerByCID(h, g, r.CID)
	if err == nil {
		tx.loosenConsumer(h, g, c)
	}
	return err
}

// NewPlace lowers the bounds of the order of claims for an entry that has a new place there. It is
// in a run that starts at start.
func (g *Group) NewPlace(due uint64, start, id streamid.ID) {
	if g.ClaimedBefore(due, start) {
		g.MinDue, g.MinDueID = due, start
	}
	if at := (ClaimPlace{due, id}); at.Less(g.ClaimFrom) {
		g.ClaimFrom = at
	}
	if g.Retry == nil || due < TurnPlaces || due >= KeptPlaces {
		return
	}
	bound, local := &g.Retry.From, &g.Local.Retry
	if due >= FinalPlaces {
		bound, local = &g.Retry.FinalFrom, &g.Local.Spent
	}
	at := ClaimPlace{due, start}
	if at.Less(*bound) {
		*bound = at
	}
	if at.Less(*local) {
		*local = at
	}
}

// LoosenGroup counts one deletion from g's runs.
func (tx *Tx) LoosenGroup(h *Head, g *Group) {
	tx.ChangedGroup(h, g)
	if g.Loose++; g.Loose == keyspace.MaxLoose {
		tx.loosened = append(tx.loosened, loosened{h: h, g: g})
	}
}

// loosenConsumer counts one deletion from c's runs. That may be the only change to c: its run gets another
// start when a different consumer is given an earlier entry.
func (tx *Tx) loosenConsumer(h *Head, g *Group, c *Consumer) {
	tx.ChangedConsumer(h, g, c)
	if c.Loose++; c.Loose == keyspace.MaxLoose {
		tx.loosened = append(tx.loosened, loosened{h: h, g: g, c: c})
	}
}

// tightenPending makes the bounds exact that the command has left loose. Tx.EndCommand calls it after
// each command, and not once for a batch, because replicas batch records differently and
// the bounds are part of the state.
func (tx *Tx) tightenPending() error {
	for _, l := range tx.loosened {
		var err error
		switch {
		case l.h.Gone || l.g.Gone || l.c != nil && l.c.gone:
		case l.c != nil:
			err = tx.tightenConsumer(l.h, l.g, l.c)
		default:
			err = tx.tightenGroup(l.h, l.g)
		}
		if err != nil {
			return err
		}
	}
	tx.loosened = tx.loosened[:0]
	return nil
}

// tightenGroup makes the lower bounds of g's pending entries exact after keyspace.MaxLoose
// deletions.
func (tx *Tx) tightenGroup(h *Head, g *Group) error {
	if g.Loose < keyspace.MaxLoose {
		return nil
	}
	if err := tx.WriteRuns(h, g); err != nil {
		return err
	}
	lo, hi := PendingBounds(h, g)
	first, err := tx.FirstKey(lo, hi)
	if err != nil {
		return fmt.Errorf("find the first pending entry of group %q of %q: %w", g.Name, h.Name, err)
	}
	g.MinPending = IDOfKey(first)
	lo, hi = DueBounds(h, g, math.MaxUint64)
	if first, err = tx.FirstKey(lo, hi); err != nil {
		return fmt.Errorf("find the first to claim of group %q of %q: %w", g.Name, h.Name, err)
	}
	g.MinDue, g.MinDueID, g.Loose = DueOfKey(first), IDOfKey(first), 0
	tx.ChangedGroup(h, g)
	return nil
}

// tightenConsumer makes the lower bound of c's pending entries exact after keyspace.MaxLoose
// deletions.
func (tx *Tx) tightenConsumer(h *Head, g *Group, c *Consumer) error {
	if c.Loose < keyspace.MaxLoose {
		return nil
	}
	if err := tx.WriteRuns(h, g); err != nil {
		return err
	}
	lo, hi := OwnedBounds(h, g, c)
	first, err := tx.FirstKey(lo, hi)
	if err != nil {
		return fmt.Errorf("find the first entry of consumer %q of group %q of %q: %w", c.Name, g.Name, h.Name, err)
	}
	c.MinOwned, c.Loose = IDOfKey(first), 0
	tx.ChangedConsumer(h, g, c)
	return nil
}
