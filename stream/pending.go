package streams

import (
	"bytes"
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// A group may have millions of pending entries, and commands search them in three ways. XACK looks for an ID. A read of
// a consumer's history wants the entries of one owner. XREADGROUP with CLAIM wants those that have been idle longest.
// Three keys for each entry would make a delivery cost far more than the XADD before it.
//
// But the entries of one XREADGROUP have the same owner, delivery time and delivery count. So up to maxRun of them are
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
// The order of claims sorts by one number, pendingEntry.due. It has these ranges, from low to high:
//
//  1. Entries that XNACK has released, in the order of their release. They have no owner, and no key by owner.
//  2. Entries with an owner, by the time of their last delivery.
//  3. The entries of a group with a retry policy, by their state and the time at which it ends (queue.go).
//
// Commands see single entries. They use Tx.getPending, addPending, movePending and dropPending, which change decoded runs
// in memory (pending_run_cache.go), or they scan with Tx.eachPending and Tx.eachOwned.
//
// The code relies on these invariants:
//
//   - The runs of a group do not overlap, and no stored run is empty.
//   - Which entries share a run depends only on the commands, never on which runs are in memory.
//   - A run in memory may be newer than its keys. So a scan first writes the group's changed runs; see Tx.scanRuns.
//   - Each index has a lower bound, before which there are only the tombstones of removed runs. Scans start at the
//     bound. Between commands it lags by fewer than keyspace.MaxLoose deletions (pending_scanbounds.go).

const (
	// claimOwned is the highest bit of an owned entry's place in the order of claims. It
	// puts all released entries first.
	claimOwned = 1 << 63

	// maxDeliveries is the delivery count that XNACK FATAL sets. It never rises further.
	maxDeliveries = math.MaxInt64
)

// due returns the place of p in the order of claims: first the released entries in the
// order of their release, then the owned ones by the time of their last delivery. For
// example, the third released entry is before an entry delivered at 1000 ms.
func (p pendingEntry) due() uint64 {
	if p.state != turnNone {
		return p.turn.due()
	}
	if p.cid == 0 {
		return p.time
	}
	return claimOwned | p.time
}

// deliveredMS returns the time of p's last delivery, or zero when p was released.
func (p pendingEntry) deliveredMS() int64 {
	if p.cid == 0 {
		return 0
	}
	return int64(p.time)
}

// idleMS returns the time since p's last delivery, or -1 when p was released.
func (p pendingEntry) idleMS(nowMS int64) int64 {
	if p.cid == 0 {
		return -1
	}
	return max(nowMS-int64(p.time), 0)
}

// claimable reports whether p has been idle for minIdleMS, or has no owner.
func (p pendingEntry) claimable(nowMS, minIdleMS int64) bool {
	return p.cid == 0 || minIdleMS <= 0 || nowMS-int64(p.time) >= minIdleMS
}

// delivered counts one more delivery of p.
func (p *pendingEntry) delivered() {
	if p.deliveries < maxDeliveries {
		p.deliveries++
	}
}

// claimableBelow returns the place in the order of claims below which all entries are
// claimable: released, or idle for minIdleMS at nowMS.
func claimableBelow(nowMS, minIdleMS int64) uint64 {
	if minIdleMS > nowMS {
		return claimOwned
	}
	return claimOwned | uint64(nowMS-max(minIdleMS, 0)+1)
}

// mayHold reports whether id is within the bounds of g's pending entries.
func (g *group) mayHold(id ID) bool {
	return g.pending+uint64(len(g.leftovers)) > 0 && !id.Less(g.minPending) && !g.maxPending.Less(id)
}

// getPending returns the pending entry id of g, and whether there is one. It is for writes.
func (tx *Tx) getPending(h *Head, g *group, id ID) (pendingEntry, bool, error) {
	p, ok, err := tx.readPending(h, g, id)
	if err != nil || !ok || g.hides(p) {
		return pendingEntry{}, false, err
	}
	return p, true, nil
}

// readPending is getPending, but it returns leftovers too.
func (tx *Tx) readPending(h *Head, g *group, id ID) (pendingEntry, bool, error) {
	if !g.mayHold(id) {
		return pendingEntry{}, false, nil
	}
	if err := tx.boundRuns(); err != nil {
		return pendingEntry{}, false, err
	}
	i, err := tx.runAt(h, g, id)
	if err != nil {
		return pendingEntry{}, false, err
	}
	r := g.runs[i]
	_, ok := r.find(id)
	return r.pendingEntry, ok, nil
}

// runOf returns the place of the pending entry id: its index in the run with index i.
func (tx *Tx) runOf(h *Head, g *group, id ID) (i, at int, err error) {
	if err := tx.boundRuns(); err != nil {
		return 0, 0, err
	}
	if i, err = tx.runAt(h, g, id); err != nil {
		return 0, 0, err
	}
	at, ok := g.runs[i].find(id)
	if !ok {
		return 0, 0, fmt.Errorf("stream: %v is not pending in group %q of %q", id, g.name, h.Name)
	}
	return i, at, nil
}

// addPending adds p, whose ID is not pending in g, as owned by c, or as released when c is
// nil. It sets p.cid, and p.turn if c is not nil.
func (tx *Tx) addPending(h *Head, g *group, id ID, c *consumer, p pendingEntry) error {
	p.cid = 0
	if c != nil {
		p.cid = c.cid
		p.turn = g.retry.taken(p)
	}
	if err := keyspace.FirstError(tx.boundRuns(), tx.dropHidden(h, g, id), tx.awaitTurn(h, p.turn), tx.awaitTimeout(h, g, p)); err != nil {
		return err
	}
	if err := tx.putRun(h, g, id, p); err != nil {
		return err
	}
	tx.noteGroup(h, g, SectionHeld, id, id)
	g.pending++
	h.Pending++
	h.spared.hold(id, g.retry.on() || p.state == turnUnfiltered)
	if id.Less(g.minPending) {
		g.minPending = id
	}
	if g.maxPending.Less(id) {
		g.maxPending = id
	}
	tx.addToHand(h, g, c, id, p)
	tx.own(h, g, c, id)
	return nil
}

// movePending replaces the pending entry id by p, as owned by c, or as released when c is
// nil. It sets p.cid, and p.turn if c is not nil.
func (tx *Tx) movePending(h *Head, g *group, id ID, c *consumer, p pendingEntry) error {
	p.cid = 0
	if c != nil {
		p.cid = c.cid
		p.turn = g.retry.taken(p)
	}
	i, at, err := tx.runOf(h, g, id)
	if err = keyspace.FirstError(err, tx.awaitTurn(h, p.turn), tx.awaitTimeout(h, g, p)); err != nil {
		return err
	}
	old := g.runs[i].pendingEntry
	if old == p {
		return nil
	}
	tx.noteGroup(h, g, SectionHeld, id, id)
	if err := tx.moveRun(h, g, i, at, p); err != nil {
		return err
	}
	tx.addToHand(h, g, c, id, p)
	if err := tx.dropFromHand(h, g, id, old, c); err != nil {
		return err
	}
	if old.cid == p.cid {
		return nil
	}
	if i, err = tx.runAt(h, g, id); err != nil {
		return err
	}
	tx.own(h, g, c, g.runs[i].start)
	return tx.disown(h, g, old.cid)
}

// dropPending removes the pending entry id from g.
func (tx *Tx) dropPending(h *Head, g *group, id ID) error {
	i, at, err := tx.runOf(h, g, id)
	if err != nil {
		return err
	}
	cid := g.runs[i].cid
	if err := tx.dropLargeResult(h, g, g.runs[i].pendingEntry); err != nil {
		return err
	}
	if err := tx.dropFromHand(h, g, id, g.runs[i].pendingEntry, nil); err != nil {
		return err
	}
	if err := tx.cutRun(h, g, i, at); err != nil {
		return err
	}
	tx.noteGroup(h, g, SectionHeld, id, id)
	g.pending--
	h.Pending--
	h.letGo(id, id)
	g.checkEmpty()
	tx.changedGroup(h, g)
	if g.ordered() {
		return keyspace.FirstError(tx.disown(h, g, cid), tx.freeKeys(h, g, id))
	}
	return tx.disown(h, g, cid)
}

// own counts one more entry for its new owner c. The entry is in a run that starts at start.
// A nil c stands for no owner.
func (tx *Tx) own(h *Head, g *group, c *consumer, start ID) {
	if c == nil {
		tx.noteOwnerless(h, g, 1)
		return
	}
	c.pending++
	if start.Less(c.minOwned) {
		c.minOwned = start
	}
	tx.changedConsumer(h, g, c)
}

// disown counts one entry less for the owner with this number. Zero stands for no owner.
func (tx *Tx) disown(h *Head, g *group, cid uint64) error {
	if cid == 0 {
		tx.noteOwnerless(h, g, -1)
		return nil
	}
	tx.noteDisowned(h, g)
	c, err := tx.consumerByCID(h, g, cid)
	if err != nil {
		return err
	}
	if c.pending--; c.pending == 0 {
		c.noPending()
	}
	tx.changedConsumer(h, g, c)
	return nil
}

// pendingBounds returns the range [lo, hi) of the keys of g's runs.
func pendingBounds(h *Head, g *group) (lo, hi []byte) {
	lo = appendPendingKey(make([]byte, 0, len(h.Prefix)+32), h.Prefix, g.gid, g.minPending)
	hi = appendPendingKey(make([]byte, 0, len(h.Prefix)+32), h.Prefix, g.gid, g.maxPending)
	return lo, append(hi, 0)
}

// ownedBounds returns the range [lo, hi) of the index keys of the runs that c owns.
func ownedBounds(h *Head, g *group, c *consumer) (lo, hi []byte) {
	return ownedSpan(h, g, c.cid, c.minOwned, g.maxPending)
}

// ownedSpan returns the range [lo, hi) of the index keys of the runs of consumer cid that
// start from from to to, both included.
func ownedSpan(h *Head, g *group, cid uint64, from, to ID) (lo, hi []byte) {
	lo = appendOwnedKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.gid, cid, from)
	hi = appendOwnedKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.gid, cid, to)
	return lo, append(hi, 0)
}

// dueBounds returns the range [lo, hi) of the keys below a place in g's order of claims.
func dueBounds(h *Head, g *group, below uint64) (lo, hi []byte) {
	lo = appendDueKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.gid, g.minDue, g.minDueID)
	hi = appendDueKey(make([]byte, 0, len(h.Prefix)+40), h.Prefix, g.gid, below, ID{})
	if below <= g.minDue {
		hi = lo
	}
	return lo, hi
}

// runVisit is a walk over pending entries with IDs from from to to, both included. visit
// returns false to end it.
type runVisit struct {
	tx       *Tx
	g        *group
	from, to ID
	visit    func(id ID, p pendingEntry) (bool, error)

	leftovers bool // whether to visit leftovers too
	run       run  // the latest
}

// take visits the entries of the run with this start and record, unless it hides them.
func (v *runVisit) take(start ID, record []byte) (bool, error) {
	r := &v.run
	if err := r.decode(start, record); err != nil {
		return false, err
	}
	at, _ := r.find(v.from)
	if !v.leftovers && v.g.hides(r.pendingEntry) || at == len(r.ids) {
		return true, v.tx.Step(1)
	}
	for _, id := range r.ids[at:] {
		if v.to.Less(id) {
			break
		}
		if err := v.tx.Step(1); err != nil {
			return false, err
		}
		if more, err := v.visit(id, r.pendingEntry); err != nil || !more {
			return false, err
		}
	}
	return true, nil
}

// eachPending calls f on the pending entries of g from from to to, both included, in the
// order of their IDs, until f returns false or an error. It does not see changes that f makes.
func (tx *Tx) eachPending(h *Head, g *group, from, to ID, f func(id ID, p pendingEntry) (bool, error)) error {
	return tx.visitRuns(h, &runVisit{tx: tx, g: g, from: from, to: to, visit: f})
}

// eachStored is eachPending, but f gets leftovers too.
func (tx *Tx) eachStored(h *Head, g *group, from, to ID, f func(id ID, p pendingEntry) (bool, error)) error {
	return tx.visitRuns(h, &runVisit{tx: tx, g: g, from: from, to: to, leftovers: true, visit: f})
}

func (tx *Tx) visitRuns(h *Head, v *runVisit) error {
	g := v.g
	if g.pending == 0 || v.to.Less(v.from) || v.to.Less(g.minPending) || g.maxPending.Less(v.from) {
		return nil
	}
	if err := tx.tightenGroup(h, g); err != nil {
		return err
	}
	lo, hi := pendingBounds(h, g)
	if v.to.Less(g.maxPending) {
		hi = append(appendPendingKey(hi[:0], h.Prefix, g.gid, v.to), 0)
	}
	first := appendPendingKey(nil, h.Prefix, g.gid, v.from)
	return tx.scanRuns(h, g, lo, hi, first, func(key, value []byte) (bool, error) { return v.take(idOfKey(key), value) })
}

// eachOwned is eachPending for the entries that c owns.
func (tx *Tx) eachOwned(h *Head, g *group, c *consumer, from, to ID, f func(id ID, p pendingEntry) (bool, error)) error {
	if c.pending == 0 || to.Less(from) || to.Less(c.minOwned) || g.maxPending.Less(from) {
		return nil
	}
	if err := tx.tightenConsumer(h, g, c); err != nil {
		return err
	}
	if g.maxPending.Less(to) {
		to = g.maxPending
	}
	lo, hi := ownedSpan(h, g, c.cid, c.minOwned, to)
	first := appendOwnedKey(nil, h.Prefix, g.gid, c.cid, from)
	v := runVisit{tx: tx, g: g, from: from, to: to, visit: f}
	runs := tx.runCursor(h, g)
	err := tx.scanRuns(h, g, lo, hi, first, func(key, _ []byte) (bool, error) {
		start := idOfKey(key)
		record, err := runs.indexed(start)
		if err != nil {
			return false, err
		}
		return v.take(start, record)
	})
	return keyspace.FirstError(err, runs.close())
}

// scanRuns is Tx.Scan for the keys of g's runs in [lo, hi). It starts at the last key up to
// first, if there is one, because that run may have entries after its start.
func (tx *Tx) scanRuns(h *Head, g *group, lo, hi, first []byte, f func(key, value []byte) (bool, error)) error {
	if err := tx.writeRuns(h, g); err != nil {
		return err
	}
	return tx.ScanFrom(lo, hi, first, f)
}

// pendingEnds returns the least and the greatest ID of g's pending entries, of which there
// must be one.
func (tx *Tx) pendingEnds(h *Head, g *group) (first, last ID, err error) {
	if err := tx.writeRuns(h, g); err != nil {
		return ID{}, ID{}, err
	}
	lo, hi := pendingBounds(h, g)
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return ID{}, ID{}, err
	}
	defer func() { err = keyspace.FirstError(err, it.Close()) }()
	var r run
	find := func(start, move func() bool) error {
		for ok := start(); ok; ok = move() {
			err := r.decode(idOfKey(it.Key()), it.Value())
			if err = keyspace.FirstError(err, tx.Step(1)); err != nil || !g.hides(r.pendingEntry) {
				return err
			}
		}
		return keyspace.FirstError(it.Error(), fmt.Errorf("stream: there is no key from %s on, but a count is not zero", printKey(lo)))
	}
	if err := find(it.First, it.Next); err != nil {
		return ID{}, ID{}, err
	}
	first = r.ids[0]
	err = find(it.Last, it.Prev)
	if err == nil {
		last = r.ids[len(r.ids)-1]
	}
	return first, last, err
}

// cursor looks up records of one kind by their IDs. Along an index the IDs mostly rise,
// so that most look-ups cost one step of an iterator instead of a search. A cursor sees
// the records as they were at its first look-up.
type cursor struct {
	tx     *Tx
	bounds func() (lo, hi []byte)
	prefix []byte // of every key, up to the ID

	it  kv.Iterator // nil until the first look-up
	ok  bool        // whether it stands on a record
	key []byte      // of the latest look-up; reused
}

// cursorSteps is the number of steps that a cursor takes before it searches.
const cursorSteps = 4

// runCursor returns a cursor over the runs of g, by their starts. The caller closes it.
func (tx *Tx) runCursor(h *Head, g *group) *cursor {
	prefix := appendGIDKey(nil, h.Prefix, kindPending, g.gid)
	return &cursor{tx: tx, prefix: prefix, bounds: func() (lo, hi []byte) { return pendingBounds(h, g) }}
}

// get returns the value at id, and whether there is one. The value is valid until the
// next look-up.
func (c *cursor) get(id ID) ([]byte, bool, error) {
	c.key = id.appendBytes(append(c.key[:0], c.prefix...))
	if c.it == nil {
		lo, hi := c.bounds()
		it, err := c.tx.KV.Iter(lo, hi)
		if err != nil {
			return nil, false, fmt.Errorf("look up %s: %w", printKey(c.key), err)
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
		return nil, false, fmt.Errorf("look up %s: %w", printKey(c.key), err)
	}
	return nil, false, nil
}

func (c *cursor) close() error {
	if c.it == nil {
		return nil
	}
	return c.it.Close()
}

// indexed returns the record at id. An index has a key for it, so it is an error when there is
// none.
func (c *cursor) indexed(id ID) ([]byte, error) {
	v, ok, err := c.get(id)
	if err == nil && !ok {
		err = fmt.Errorf("stream: an index names %s, which does not exist", printKey(c.key))
	}
	return v, err
}
