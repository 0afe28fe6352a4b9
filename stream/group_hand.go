package streams

import (
	"cmp"
	"fmt"

	"millrace/internal/keyspace"
)

// A consumer holds the entries that it owns until their ACK-TIMEOUT has passed. A held entry is running for maxRunningMS after its
// delivery or heartbeat. After that it is silent: its job may be long, or the worker may have left it after a failure.
//
// After an outage a consumer may own 100,000 entries, so a scan cannot always tell whether any is running. Its hand therefore counts
// the entries that are known to be too old for that.

const (
	// defaultHoldMS stands in for a missing ACK-TIMEOUT. Otherwise an entry that a restarted worker has forgotten would count for ever.
	defaultHoldMS = 60_000
	// maxRunningMS bounds the time for which an entry that a worker has left can keep ordinary entries from that worker.
	maxRunningMS = 10_000
	// maxHandScan bounds a scan for held entries. Beyond it, the times in the hand decide.
	maxHandScan = 2 * maxRun
)

// consumerHand is the bit in the version of a consumer's record that says that a hand follows. It needs level.LastDeliveriesAreAlone.
const consumerHand = 32

// hand tells what a consumer holds; see queue_retry_isolation.go.
//
//	+-------------------------------------------------------------------------+---------------------------------------+
//	| watchedMS, latestMS, staleMS, stale, leftMS, lapsedMS, lastMS: uvarints | only if lastMS > 0: last, a short ID  |
//	+-------------------------------------------------------------------------+---------------------------------------+
type hand struct {
	watchedMS uint64 // since when its reads wait for a last delivery, or when it got the latest one; zero: it is not watched
	latestMS  uint64 // no entry was delivered to it later; zero: not known
	staleMS   uint64 // entries that were delivered before this time are no longer running
	stale     uint64 // how many of those it owns
	leftMS    uint64 // the latest delivery time of an entry that has timed out and left the hand; zero: there was none
	lapsedMS  uint64 // the time of its latest last delivery, if that has timed out and left the hand; otherwise zero
	lastMS    uint64 // the delivery time of last; zero: it owns no last delivery
	last      ID
}

func (d *hand) append(b []byte) []byte {
	b = keyspace.AppendUvarints(b, d.watchedMS, d.latestMS, d.staleMS, d.stale, d.leftMS, d.lapsedMS, d.lastMS)
	if d.lastMS == 0 {
		return b
	}
	return d.last.appendShort(b)
}

func readHand(r *keyspace.Reader) hand {
	d := hand{
		watchedMS: r.Uvarint(), latestMS: r.Uvarint(), staleMS: r.Uvarint(), stale: r.Uvarint(),
		leftMS: r.Uvarint(), lapsedMS: r.Uvarint(), lastMS: r.Uvarint(),
	}
	if d.lastMS != 0 {
		d.last = readShortID(r)
	}
	return d
}

// print shows d in words; nothing if it is zero.
func (d *hand) print() string {
	if *d == (hand{}) {
		return ""
	}
	return fmt.Sprintf(" hand=[watchedMS=%d latestMS=%d staleMS=%d stale=%d leftMS=%d lapsedMS=%d lastMS=%d last=%v]",
		d.watchedMS, d.latestMS, d.staleMS, d.stale, d.leftMS, d.lapsedMS, d.lastMS, d.last)
}

// empty notes that the consumer owns nothing.
func (d *hand) empty() { *d = hand{watchedMS: d.watchedMS, leftMS: d.leftMS, lapsedMS: d.lapsedMS} }

// watch marks the consumer as watched, unless it is.
func (d *hand) watch(nowMS int64) { d.watchedMS = cmp.Or(d.watchedMS, uint64(nowMS)) }

// holdMS returns how long after its delivery an entry of g counts as held.
func (g *group) holdMS() uint64 {
	if g.retry == nil {
		return defaultHoldMS
	}
	return cmp.Or(g.retry.ackTimeoutMS, defaultHoldMS)
}

// stillHeld reports whether an entry of g that was delivered at a time counts as held.
func (tx *Tx) stillHeld(g *group, deliveredMS uint64) bool {
	return uint64(tx.NowMS) < deliveredMS+g.holdMS()
}

// runningMS returns how long after its delivery an entry of g counts as running.
func (g *group) runningMS() uint64 { return min(g.holdMS(), maxRunningMS) }

// stillRunning reports whether an entry of g that was delivered at a time counts as running.
func (tx *Tx) stillRunning(g *group, deliveredMS uint64) bool {
	return uint64(tx.NowMS) < deliveredMS+g.runningMS()
}

// addToHand notes that c, which may be nil, is about to own the entry id as p.
func (tx *Tx) addToHand(h *Head, g *group, c *consumer, id ID, p pendingEntry) {
	if c == nil || !tx.isolatesConsumers(g) && c.hand.latestMS == 0 {
		return
	}
	d, nowMS := &c.hand, uint64(tx.NowMS)
	switch {
	case d.latestMS > nowMS: // the time of the shard was reset
		d.empty()
	case d.latestMS != 0 && c.pending > d.stale && !tx.stillRunning(g, d.latestMS):
		d.staleMS = d.latestMS + 1
		d.stale = c.pending
	}
	d.latestMS = nowMS
	if p.time < d.staleMS {
		d.stale++
	}
	if g.retry.usedUp(p) {
		d.last = id
		d.lapsedMS = 0
		d.lastMS = max(p.time, longAgoMS)
		if d.watchedMS != 0 {
			d.watchedMS = nowMS
		}
	} else if d.last == id {
		tx.forgetLast(g, d)
	}
	tx.changedConsumer(h, g, c)
}

func (tx *Tx) forgetLast(g *group, d *hand) {
	if !tx.stillHeld(g, d.lastMS) {
		d.lapsedMS = d.lastMS
	}
	d.last = ID{}
	d.lastMS = 0
}

// dropFromHand notes that the delivery p of the entry id has ended. heir is the next owner, for whom addToHand was called, or nil.
func (tx *Tx) dropFromHand(h *Head, g *group, id ID, p pendingEntry, heir *consumer) error {
	if p.cid == 0 {
		return nil
	}
	c, err := tx.consumerByCID(h, g, p.cid)
	if err != nil {
		return err
	}
	if c.hand.lastMS != 0 || c.hand.watchedMS != 0 { // a blocked read of c may wait for this
		tx.TouchKey(&h.Key)
	}
	if p.time < c.hand.staleMS && c.hand.stale > 0 {
		c.hand.stale--
	}
	if tx.isolatesConsumers(g) && !tx.stillHeld(g, p.time) {
		c.hand.leftMS = max(min(c.hand.leftMS, uint64(tx.NowMS)), p.time) // min, because the time of the shard may have been reset
	}
	if c != heir && c.hand.last == id {
		tx.forgetLast(g, &c.hand)
	}
	return nil
}

// runsLast reports whether an entry of c is running in its last delivery.
func (tx *Tx) runsLast(g *group, c *consumer) bool {
	return c.hand.lastMS != 0 && tx.isolatesConsumers(g) && tx.stillRunning(g, c.hand.lastMS)
}

// leavesJobs reports whether c evidently leaves jobs without an answer: it owns an entry that is no longer running, or one of its
// entries has timed out within the length of a cycle. The latter counts because another consumer may have taken that entry.
func (tx *Tx) leavesJobs(h *Head, g *group, c *consumer) (found bool, err error) {
	leftMS, nowMS := c.hand.leftMS, uint64(tx.NowMS)
	leftLately := leftMS != 0 && leftMS <= nowMS && nowMS < leftMS+g.holdMS()+g.cycleMS()
	if leftLately || c.pending == 0 {
		return leftLately, nil
	}
	scanned := 0
	err = tx.eachOwned(h, g, c, ID{}, MaxID, func(_ ID, p pendingEntry) (bool, error) {
		scanned++
		found = !tx.stillRunning(g, p.time)
		return !found && scanned < maxHandScan, nil
	})
	return found, err
}

// heldEntries counts the entries that a consumer holds. A count is exact if it is zero, or if the two add up to less than several.
type heldEntries struct{ running, silent int }

const several = 2

func (n heldEntries) all() int { return n.running + n.silent }

// mayHold returns several for each kind of entry that c may hold, as far as its hand tells.
func (tx *Tx) mayHold(g *group, c *consumer) (n heldEntries) {
	d := &c.hand
	latestMS := cmp.Or(d.latestMS, uint64(max(c.activeMS, 0)))
	switch {
	case c.pending <= d.stale:
	case tx.stillRunning(g, latestMS):
		n.running = several
	case tx.stillHeld(g, latestMS):
		n.silent = several
	}
	if d.stale > 0 && tx.stillHeld(g, d.staleMS-1) {
		n.silent = several
	}
	return n
}

// countHeld counts the entries that c holds. If c owns too many for a scan, it answers as mayHold does.
func (tx *Tx) countHeld(h *Head, g *group, c *consumer) (n heldEntries, err error) {
	estimate := tx.mayHold(g, c)
	if estimate.all() == 0 {
		return n, nil
	}
	left, noneIsSilent := maxHandScan, g.runningMS() == g.holdMS()
	err = tx.eachOwned(h, g, c, ID{}, MaxID, func(_ ID, p pendingEntry) (bool, error) {
		left--
		switch {
		case left < 0:
			n = heldEntries{running: max(n.running, estimate.running), silent: max(n.silent, estimate.silent)}
			return false, nil
		case tx.stillRunning(g, p.time):
			n.running++
		case tx.stillHeld(g, p.time):
			n.silent++
		}
		knowsRunning := n.running > 0 || estimate.running == 0
		knowsSilent := n.silent > 0 || noneIsSilent
		return n.all() < several || !knowsRunning || !knowsSilent, nil
	})
	return n, err
}
