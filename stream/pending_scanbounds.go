package streams

import (
	"fmt"
	"math"

	"millrace/internal/keyspace"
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
	g *group
	c *consumer
}

// noPending sets the bounds of a group without pending entries.
func (g *group) noPending() {
	g.minPending, g.maxPending, g.minDue, g.minDueID, g.loose = MaxID, ID{}, math.MaxUint64, MaxID, 0
	g.claimFrom, g.local = claimPlace{}, localBounds{rank: g.local.rank}
	if g.retry != nil {
		g.retry.from, g.retry.finalFrom = noTurns, noTurns
	}
}

// noPending sets the bound of a consumer without pending entries.
func (c *consumer) noPending() {
	c.minOwned, c.loose = MaxID, 0
	c.hand.empty()
}

// checkEmpty resets the bounds when neither pending entries nor leftovers are left.
func (g *group) checkEmpty() {
	if g.pending == 0 && len(g.leftovers) == 0 {
		g.noPending()
	}
}

// claimedBefore reports whether the place of id in the order of claims is below the bound.
func (g *group) claimedBefore(due uint64, id ID) bool {
	return due < g.minDue || due == g.minDue && id.Less(g.minDueID)
}

// loosenRun counts that r goes, or leaves its places in the indexes.
func (tx *Tx) loosenRun(h *Head, g *group, r *run) error {
	tx.loosenGroup(h, g)
	if _, left := g.findLeftover(r.cid); left || r.cid == 0 {
		return nil
	}
	c, err := tx.consumerByCID(h, g, r.cid)
	if err == nil {
		tx.loosenConsumer(h, g, c)
	}
	return err
}

// newPlace lowers the bounds of the order of claims for an entry that has a new place there. It is
// in a run that starts at start.
func (g *group) newPlace(due uint64, start, id ID) {
	if g.claimedBefore(due, start) {
		g.minDue, g.minDueID = due, start
	}
	if at := (claimPlace{due, id}); at.less(g.claimFrom) {
		g.claimFrom = at
	}
	if g.retry == nil || due < turnPlaces || due >= keptPlaces {
		return
	}
	bound, local := &g.retry.from, &g.local.retry
	if due >= finalPlaces {
		bound, local = &g.retry.finalFrom, &g.local.spent
	}
	at := claimPlace{due, start}
	if at.less(*bound) {
		*bound = at
	}
	if at.less(*local) {
		*local = at
	}
}

// loosenGroup counts one deletion from g's runs.
func (tx *Tx) loosenGroup(h *Head, g *group) {
	tx.changedGroup(h, g)
	if g.loose++; g.loose == keyspace.MaxLoose {
		tx.loosened = append(tx.loosened, loosened{h: h, g: g})
	}
}

// loosenConsumer counts one deletion from c's runs. That may be the only change to c: its run gets another
// start when a different consumer is given an earlier entry.
func (tx *Tx) loosenConsumer(h *Head, g *group, c *consumer) {
	tx.changedConsumer(h, g, c)
	if c.loose++; c.loose == keyspace.MaxLoose {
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
		case l.h.Gone || l.g.gone || l.c != nil && l.c.gone:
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
func (tx *Tx) tightenGroup(h *Head, g *group) error {
	if g.loose < keyspace.MaxLoose {
		return nil
	}
	if err := tx.writeRuns(h, g); err != nil {
		return err
	}
	lo, hi := pendingBounds(h, g)
	first, err := tx.firstKey(lo, hi)
	if err != nil {
		return fmt.Errorf("find the first pending entry of group %q of %q: %w", g.name, h.Name, err)
	}
	g.minPending = idOfKey(first)
	lo, hi = dueBounds(h, g, math.MaxUint64)
	if first, err = tx.firstKey(lo, hi); err != nil {
		return fmt.Errorf("find the first to claim of group %q of %q: %w", g.name, h.Name, err)
	}
	g.minDue, g.minDueID, g.loose = dueOfKey(first), idOfKey(first), 0
	tx.changedGroup(h, g)
	return nil
}

// tightenConsumer makes the lower bound of c's pending entries exact after keyspace.MaxLoose
// deletions.
func (tx *Tx) tightenConsumer(h *Head, g *group, c *consumer) error {
	if c.loose < keyspace.MaxLoose {
		return nil
	}
	if err := tx.writeRuns(h, g); err != nil {
		return err
	}
	lo, hi := ownedBounds(h, g, c)
	first, err := tx.firstKey(lo, hi)
	if err != nil {
		return fmt.Errorf("find the first entry of consumer %q of group %q of %q: %w", c.name, g.name, h.Name, err)
	}
	c.minOwned, c.loose = idOfKey(first), 0
	tx.changedConsumer(h, g, c)
	return nil
}

// firstKey returns a copy of the first key in [lo, hi). It is an error when there is none.
func (tx *Tx) firstKey(lo, hi []byte) ([]byte, error) {
	var first []byte
	err := tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		first = append(first, key...)
		return false, nil
	})
	if err == nil && first == nil {
		err = fmt.Errorf("stream: there is no key from %s on, but a count is not zero", printKey(lo))
	}
	return first, err
}
