package store

import (
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A group may have millions of pending entries, and commands search them in three ways. XACK looks for an ID. A read of
// a consumer's history wants the entries of one owner. XREADGROUP with CLAIM wants those that have been idle longest.
// Three keys for each entry would make a delivery cost far more than the XADD before it.
//
// But the entries of one XREADGROUP have the same owner, delivery time and delivery count. So up to MaxRun of them are
// stored as one run (pending_run_format.go), and only the run has three keys. For example, c1 reads 1-0 and 2-0 at
// 1000 ms, c2 reads 3-0 and 4-0 at 1500 ms, and c2 claims 1-0 at 2000 ms. That leaves three runs, named by their starts:
//
//	by ID, with the record          by owner    in the order of claims
//	1-0: c2, 2000 ms, [1-0]         c1, 2-0     1000 ms, 2-0
//	2-0: c1, 1000 ms, [2-0]         c2, 1-0     1500 ms, 3-0
//	3-0: c2, 1500 ms, [3-0 4-0]     c2, 3-0     2000 ms, 1-0
//
// XACK of 4-0 searches the first column for the last start up to 4-0, and rewrites that one record. The history of c2
// scans two adjacent keys of the second column. CLAIM 1000 at 2200 ms scans the third column up to 1200 ms, and finds 2-0.
//
// The order of claims sorts by one number, PendingEntry.Due. It has these ranges, from low to high:
//
//  1. Entries that XNACK has released, in the order of their release. They have no owner, and no key by owner.
//  2. Entries with an owner, by the time of their last delivery.
//  3. The entries of a group with a retry policy, by their state and the time at which it ends (retry.go).
//
// Commands see single entries. They use Tx.GetPending, AddPending, MovePending and DropPending, which change decoded runs
// in memory (pending_run_cache.go), or they scan with Tx.EachPending and Tx.EachOwned.
//
// The code relies on these invariants:
//
//   - The runs of a group do not overlap, and no stored run is empty.
//   - Which entries share a run depends only on the commands, never on which runs are in memory.
//   - A run in memory may be newer than its keys. So a scan first writes the group's changed runs; see Tx.ScanRuns.
//   - Each index has a lower bound, before which there are only the tombstones of removed runs. Scans start at the
//     bound. Between commands it lags by fewer than keyspace.MaxLoose deletions (pending_scanbounds.go).

// PendingEntry describes an entry that was delivered and is not yet acknowledged. Entries with
// the same description can share a run; see pending_run_format.go.
type PendingEntry struct {
	CID           uint64 // number of the owner; zero: XNACK released it, and it has none
	Time          uint64 // last delivery, in ms; of a released entry: its number among the released
	Deliveries    uint64
	protocol.Turn // zero unless the group has a retry policy
}

// DeliveredMS returns the time of p's last delivery, or zero when p was released.
func (p PendingEntry) DeliveredMS() int64 {
	if p.CID == 0 {
		return 0
	}
	return int64(p.Time)
}

// IdleMS returns the time since p's last delivery, or -1 when p was released.
func (p PendingEntry) IdleMS(nowMS int64) int64 {
	if p.CID == 0 {
		return -1
	}
	return max(nowMS-int64(p.Time), 0)
}

// Claimable reports whether p has been idle for minIdleMS, or has no owner.
func (p PendingEntry) Claimable(nowMS, minIdleMS int64) bool {
	return p.CID == 0 || minIdleMS <= 0 || nowMS-int64(p.Time) >= minIdleMS
}

// MaxDeliveries is the delivery count that XNACK FATAL sets. It never rises further.
const MaxDeliveries = math.MaxInt64

// Delivered counts one more delivery of p.
func (p *PendingEntry) Delivered() {
	if p.Deliveries < MaxDeliveries {
		p.Deliveries++
	}
}

// MayHold reports whether id is within the bounds of g's pending entries.
func (g *Group) MayHold(id streamid.ID) bool {
	return g.Pending+uint64(len(g.Leftovers)) > 0 && !id.Less(g.MinPending) && !g.MaxPending.Less(id)
}

// GetPending returns the pending entry id of g, and whether there is one. It is for writes.
func (tx *Tx) GetPending(h *Head, g *Group, id streamid.ID) (PendingEntry, bool, error) {
	p, ok, err := tx.readPending(h, g, id)
	if err != nil || !ok || g.Hides(p) {
		return PendingEntry{}, false, err
	}
	return p, true, nil
}

// readPending is GetPending, but it returns leftovers too.
func (tx *Tx) readPending(h *Head, g *Group, id streamid.ID) (PendingEntry, bool, error) {
	if !g.MayHold(id) {
		return PendingEntry{}, false, nil
	}
	if err := tx.BoundRuns(); err != nil {
		return PendingEntry{}, false, err
	}
	i, err := tx.RunAt(h, g, id)
	if err != nil {
		return PendingEntry{}, false, err
	}
	r := g.Runs[i]
	_, ok := r.Find(id)
	return r.PendingEntry, ok, nil
}

// runOf returns the place of the pending entry id: its index in the run with index i.
func (tx *Tx) runOf(h *Head, g *Group, id streamid.ID) (i, at int, err error) {
	if err := tx.BoundRuns(); err != nil {
		return 0, 0, err
	}
	if i, err = tx.RunAt(h, g, id); err != nil {
		return 0, 0, err
	}
	at, ok := g.Runs[i].Find(id)
	if !ok {
		return 0, 0, fmt.Errorf("stream: %v is not pending in group %q of %q", id, g.Name, h.Name)
	}
	return i, at, nil
}

// AddPending adds p, whose ID is not pending in g, as owned by c, or as released when c is
// nil. It sets p.CID, and p.Turn if c is not nil.
func (tx *Tx) AddPending(h *Head, g *Group, id streamid.ID, c *Consumer, p PendingEntry) error {
	p.CID = 0
	if c != nil {
		p.CID = c.CID
		p.Turn = g.Retry.Taken(p)
	}
	if err := keyspace.FirstError(tx.BoundRuns(), tx.DropHidden(h, g, id), tx.AwaitTurn(h, p.Turn), tx.AwaitTimeout(h, g, p)); err != nil {
		return err
	}
	if err := tx.putRun(h, g, id, p); err != nil {
		return err
	}
	tx.NoteGroup(h, g, protocol.SectionHeld, id, id)
	g.Pending++
	h.Pending++
	h.Spared.hold(id, g.Retry.On() || p.State == protocol.TurnUnfiltered)
	if id.Less(g.MinPending) {
		g.MinPending = id
	}
	if g.MaxPending.Less(id) {
		g.MaxPending = id
	}
	tx.addToHand(h, g, c, id, p)
	tx.own(h, g, c, id)
	return nil
}

// MovePending replaces the pending entry id by p, as owned by c, or as released when c is
// nil. It sets p.CID, and p.Turn if c is not nil.
func (tx *Tx) MovePending(h *Head, g *Group, id streamid.ID, c *Consumer, p PendingEntry) error {
	p.CID = 0
	if c != nil {
		p.CID = c.CID
		p.Turn = g.Retry.Taken(p)
	}
	i, at, err := tx.runOf(h, g, id)
	if err = keyspace.FirstError(err, tx.AwaitTurn(h, p.Turn), tx.AwaitTimeout(h, g, p)); err != nil {
		return err
	}
	old := g.Runs[i].PendingEntry
	if old == p {
		return nil
	}
	tx.NoteGroup(h, g, protocol.SectionHeld, id, id)
	if err := tx.moveRun(h, g, i, at, p); err != nil {
		return err
	}
	tx.addToHand(h, g, c, id, p)
	if err := tx.dropFromHand(h, g, id, old, c); err != nil {
		return err
	}
	if old.CID == p.CID {
		return nil
	}
	if i, err = tx.RunAt(h, g, id); err != nil {
		return err
	}
	tx.own(h, g, c, g.Runs[i].Start)
	return tx.disown(h, g, old.CID)
}

// DropPending removes the pending entry id from g.
func (tx *Tx) DropPending(h *Head, g *Group, id streamid.ID) error {
	i, at, err := tx.runOf(h, g, id)
	if err != nil {
		return err
	}
	cid := g.Runs[i].CID
	if err := tx.dropLargeResult(h, g, g.Runs[i].PendingEntry); err != nil {
		return err
	}
	if err := tx.dropFromHand(h, g, id, g.Runs[i].PendingEntry, nil); err != nil {
		return err
	}
	if err := tx.cutRun(h, g, i, at); err != nil {
		return err
	}
	tx.NoteGroup(h, g, protocol.SectionHeld, id, id)
	g.Pending--
	h.Pending--
	h.LetGo(id, id)
	g.checkEmpty()
	tx.ChangedGroup(h, g)
	if g.Ordered() {
		return keyspace.FirstError(tx.disown(h, g, cid), tx.FreeKeys(h, g, id))
	}
	return tx.disown(h, g, cid)
}

// own counts one more entry for its new owner c. The entry is in a run that starts at start.
// A nil c stands for no owner.
func (tx *Tx) own(h *Head, g *Group, c *Consumer, start streamid.ID) {
	if c == nil {
		tx.NoteOwnerless(h, g, 1)
		return
	}
	c.Pending++
	if start.Less(c.MinOwned) {
		c.MinOwned = start
	}
	tx.ChangedConsumer(h, g, c)
}

// disown counts one entry less for the owner with this number. Zero stands for no owner.
func (tx *Tx) disown(h *Head, g *Group, cid uint64) error {
	if cid == 0 {
		tx.NoteOwnerless(h, g, -1)
		return nil
	}
	tx.noteDisowned(h, g)
	c, err := tx.ConsumerByCID(h, g, cid)
	if err != nil {
		return err
	}
	if c.Pending--; c.Pending == 0 {
		c.NoPending()
	}
	tx.ChangedConsumer(h, g, c)
	return nil
}
