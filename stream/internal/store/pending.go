package store

import (
	"bytes"
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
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

const (
	// OwnedPlaces is the highest bit of an owned entry's place in the order of claims. It
	// puts all released entries first.
	OwnedPlaces = 1 << 63

	// MaxDeliveries is the delivery count that XNACK FATAL sets. It never rises further.
	MaxDeliveries = math.MaxInt64
)

// Due returns the place of p in the order of claims: first the released entries in the
// order of their release, then the owned ones by the time of their last delivery. For
// example, the third released entry is before an entry delivered at 1000 ms.
func (p PendingEntry) Due() uint64 {
	if p.State != protocol.TurnNone {
		return turnDue(p.Turn)
	}
	if p.CID == 0 {
		return p.Time
	}
	return OwnedPlaces | p.Time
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

// Claimable reports whether p has been idle for MinIdleMS, or has no owner.
func (p PendingEntry) Claimable(nowMS, minIdleMS int64) bool {
	return p.CID == 0 || minIdleMS <= 0 || nowMS-int64(p.Time) >= minIdleMS
}

// Delivered counts one more delivery of p.
func (p *PendingEntry) Delivered() {
	if p.Deliveries < MaxDeliveries {
		p.Deliveries++
	}
}

// ClaimableBelow returns the place in the order of claims below which all entries are
// claimable: released, or idle for MinIdleMS at nowMS.
func ClaimableBelow(nowMS, minIdleMS int64) uint64 {
	if minIdleMS > nowMS {
		return OwnedPlaces
	}
	return OwnedPlaces | uint64(nowMS-max(minIdleMS, 0)+1)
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
// nil. It sets p.cid, and p.turn if c is not nil.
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
// nil. It sets p.cid, and p.turn if c is not nil.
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

// PendingBounds returns the range [lo, hi) of the keys of g's runs.
func PendingBounds(h *Head, g *Group) (lo, hi []byte) {
	lo = AppendPendingKey(make([]byte, 0, len(h.Prefix)+32), h.Prefix, g.GID, g.MinPending)
	hi = AppendPendingKey(make([]byte, 0, len(h.Prefix)+32), h.Prefix, g.GID, g.MaxPending)
	return lo, append(hi, 0)
}

// OwnedBounds returns the range [lo, hi) of the index keys of the runs that c owns.
func OwnedBounds(h *Head, g *Group, c *Consumer) (lo, hi []byte) {
	return OwnedSpan(h, g, c.CID, c.MinOwned, g.MaxPending)
}

// OwnedSpan returns the range [lo, hi) of the index keys of the runs of consumer cid that
// start from from to to, both included.
func OwnedSpan(h *Head, g *Group, cid uint64, from, to streamid.ID) (lo, hi []byte) {
	lo = AppendOwnedKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.GID, cid, from)
	hi = AppendOwnedKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.GID, cid, to)
	return lo, append(hi, 0)
}

// DueBounds returns the range [lo, hi) of the keys below a place in g's order of claims.
func DueBounds(h *Head, g *Group, below uint64) (lo, hi []byte) {
	lo = AppendDueKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.GID, g.MinDue, g.MinDueID)
	hi = AppendDueKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.GID, below, streamid.ID{})
	if below <= g.MinDue {
		hi = lo
	}
	return lo, hi
}

// runVisit is a walk over pending entries with IDs from from to to, both included. visit
// returns false to end it.
type runVisit struct {
	tx       *Tx
	g        *Group
	from, to streamid.ID
	visit    func(id streamid.ID, p PendingEntry) (bool, error)

	leftovers bool // whether to visit leftovers too
	run       Run  // the latest
}

// take visits the entries of the run with this start and record, unless it hides them.
func (v *runVisit) take(start streamid.ID, record []byte) (bool, error) {
	r := &v.run
	if err := r.Decode(start, record); err != nil {
		return false, err
	}
	at, _ := r.Find(v.from)
	if !v.leftovers && v.g.Hides(r.PendingEntry) || at == len(r.IDs) {
		return true, v.tx.Step(1)
	}
	for _, id := range r.IDs[at:] {
		if v.to.Less(id) {
			break
		}
		if err := v.tx.Step(1); err != nil {
			return false, err
		}
		if more, err := v.visit(id, r.PendingEntry); err != nil || !more {
			return false, err
		}
	}
	return true, nil
}

// EachPending calls f on the pending entries of g from from to to, both included, in the
// order of their IDs, until f returns false or an error. It does not see changes that f makes.
func (tx *Tx) EachPending(h *Head, g *Group, from, to streamid.ID, f func(id streamid.ID, p PendingEntry) (bool, error)) error {
	return tx.visitRuns(h, &runVisit{tx: tx, g: g, from: from, to: to, visit: f})
}

// EachStored is EachPending, but f gets leftovers too.
func (tx *Tx) EachStored(h *Head, g *Group, from, to streamid.ID, f func(id streamid.ID, p PendingEntry) (bool, error)) error {
	return tx.visitRuns(h, &runVisit{tx: tx, g: g, from: from, to: to, leftovers: true, visit: f})
}

func (tx *Tx) visitRuns(h *Head, v *runVisit) error {
	g := v.g
	if g.Pending == 0 || v.to.Less(v.from) || v.to.Less(g.MinPending) || g.MaxPending.Less(v.from) {
		return nil
	}
	if err := tx.tightenGroup(h, g); err != nil {
		return err
	}
	lo, hi := PendingBounds(h, g)
	if v.to.Less(g.MaxPending) {
		hi = append(AppendPendingKey(hi[:0], h.Prefix, g.GID, v.to), 0)
	}
	first := AppendPendingKey(nil, h.Prefix, g.GID, v.from)
	return tx.ScanRuns(h, g, lo, hi, first, func(key, value []byte) (bool, error) { return v.take(IDOfKey(key), value) })
}

// EachOwned is EachPending for the entries that c owns.
func (tx *Tx) EachOwned(h *Head, g *Group, c *Consumer, from, to streamid.ID, f func(id streamid.ID, p PendingEntry) (bool, error)) error {
	if c.Pending == 0 || to.Less(from) || to.Less(c.MinOwned) || g.MaxPending.Less(from) {
		return nil
	}
	if err := tx.tightenConsumer(h, g, c); err != nil {
		return err
	}
	if g.MaxPending.Less(to) {
		to = g.MaxPending
	}
	lo, hi := OwnedSpan(h, g, c.CID, c.MinOwned, to)
	first := AppendOwnedKey(nil, h.Prefix, g.GID, c.CID, from)
	v := runVisit{tx: tx, g: g, from: from, to: to, visit: f}
	runs := tx.RunCursor(h, g)
	err := tx.ScanRuns(h, g, lo, hi, first, func(key, _ []byte) (bool, error) {
		start := IDOfKey(key)
		record, err := runs.Indexed(start)
		if err != nil {
			return false, err
		}
		return v.take(start, record)
	})
	return keyspace.FirstError(err, runs.Close())
}

// ScanRuns is Tx.Scan for the keys of g's runs in [lo, hi). It starts at the last key up to
// first, if there is one, because that run may have entries after its start.
func (tx *Tx) ScanRuns(h *Head, g *Group, lo, hi, first []byte, f func(key, value []byte) (bool, error)) error {
	if err := tx.WriteRuns(h, g); err != nil {
		return err
	}
	return tx.ScanFrom(lo, hi, first, f)
}

// FirstTurn returns the time of the first turn from a place on and below another, or zero if there is none.
func (tx *Tx) FirstTurn(h *Head, g *Group, from ClaimPlace, below uint64) (atMS int64, err error) {
	if from.Due >= below || g.Pending == 0 {
		return 0, nil
	}
	lo := AppendDueKey(nil, h.Prefix, g.GID, from.Due, from.ID)
	hi := AppendDueKey(nil, h.Prefix, g.GID, below, streamid.ID{})
	err = tx.ScanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		atMS = int64(DueOfKey(key) % protocol.TurnGroup)
		return false, nil
	})
	return atMS, err
}

// RunCursor looks up records of one kind by their IDs. Along an index the IDs mostly rise,
// so that most look-ups cost one step of an iterator instead of a search. A cursor sees
// the records as they were at its first look-up.
type RunCursor struct {
	tx     *Tx
	bounds func() (lo, hi []byte)
	prefix []byte // of every key, up to the ID

	it  kv.Iterator // nil until the first look-up
	ok  bool        // whether it stands on a record
	key []byte      // of the latest look-up; reused
}

// cursorSteps is the number of steps that a cursor takes before it searches.
const cursorSteps = 4

// RunCursor returns a cursor over the runs of g, by their starts. The caller closes it.
func (tx *Tx) RunCursor(h *Head, g *Group) *RunCursor {
	prefix := AppendGIDKey(nil, h.Prefix, KindPending, g.GID)
	return &RunCursor{tx: tx, prefix: prefix, bounds: func() (lo, hi []byte) { return PendingBounds(h, g) }}
}

// get returns the value at id, and whether there is one. The value is valid until the
// next look-up.
func (c *RunCursor) get(id streamid.ID) ([]byte, bool, error) {
	c.key = id.AppendBytes(append(c.key[:0], c.prefix...))
	if c.it == nil {
		lo, hi := c.bounds()
		it, err := c.tx.KV.Iter(lo, hi)
		if err != nil {
			return nil, false, fmt.Errorf("look up %s: %w", PrintKey(c.key), err)
		}
		c.it = it
	}
	at := -1 // the iterator's key compared with the wanted one
	for range cursorSteps {
		if !c.ok {
			break
		}
		if at = bytes.Compare(c.it.Key(), c.key); at >= 0 {
			break
		}
		c.ok = c.it.Next()
	}
	if !c.ok || at != 0 {
		c.ok = c.it.SeekGE(c.key)
	}
	if c.ok && bytes.Equal(c.it.Key(), c.key) {
		return c.it.Value(), true, nil
	}
	if err := c.it.Error(); err != nil {
		return nil, false, fmt.Errorf("look up %s: %w", PrintKey(c.key), err)
	}
	return nil, false, nil
}

func (c *RunCursor) Close() error {
	if c.it == nil {
		return nil
	}
	return c.it.Close()
}

// Indexed returns the record at id. An index has a key for it, so it is an error when there is
// none.
func (c *RunCursor) Indexed(id streamid.ID) ([]byte, error) {
	v, ok, err := c.get(id)
	if err == nil && !ok {
		err = fmt.Errorf("stream: an index names %s, which does not exist", PrintKey(c.key))
	}
	return v, err
}
