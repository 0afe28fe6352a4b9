package store

import (
	"cmp"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
)

// consumerHand is the bit in the version of a consumer's record that says that a hand follows. It needs level.LastDeliveriesAreAlone.
const consumerHand = 32

// hand tells what a consumer holds; see groups/retry_isolation.go.
//
//	+-------------------------------------------------------------------------+---------------------------------------+
//	| WatchedMS, LatestMS, StaleMS, stale, LeftMS, LapsedMS, LastMS: uvarints | only if LastMS > 0: last, a short ID  |
//	+-------------------------------------------------------------------------+---------------------------------------+
type hand struct {
	WatchedMS uint64 // since when its reads wait for a last delivery, or when it got the latest one; zero: it is not watched
	LatestMS  uint64 // no entry was delivered to it later; zero: not known
	StaleMS   uint64 // entries that were delivered before this time are no longer running
	Stale     uint64 // how many of those it owns
	LeftMS    uint64 // the latest delivery time of an entry that has timed out and left the hand; zero: there was none
	LapsedMS  uint64 // the time of its latest last delivery, if that has timed out and left the hand; otherwise zero
	LastMS    uint64 // the delivery time of last; zero: it owns no last delivery
	last      streamid.ID
}

func (d *hand) append(b []byte) []byte {
	b = keyspace.AppendUvarints(b, d.WatchedMS, d.LatestMS, d.StaleMS, d.Stale, d.LeftMS, d.LapsedMS, d.LastMS)
	if d.LastMS == 0 {
		return b
	}
	return d.last.AppendShort(b)
}

func readHand(r *keyspace.Reader) hand {
	d := hand{
		WatchedMS: r.Uvarint(), LatestMS: r.Uvarint(), StaleMS: r.Uvarint(), Stale: r.Uvarint(),
		LeftMS: r.Uvarint(), LapsedMS: r.Uvarint(), LastMS: r.Uvarint(),
	}
	if d.LastMS != 0 {
		d.last = protocol.ReadShortID(r)
	}
	return d
}

// Print shows d in words; nothing if it is zero.
func (d *hand) Print() string {
	if *d == (hand{}) {
		return ""
	}
	return fmt.Sprintf(" hand=[watchedMS=%d latestMS=%d staleMS=%d stale=%d leftMS=%d lapsedMS=%d lastMS=%d last=%v]",
		d.WatchedMS, d.LatestMS, d.StaleMS, d.Stale, d.LeftMS, d.LapsedMS, d.LastMS, d.last)
}

// empty notes that the consumer owns nothing.
func (d *hand) empty() { *d = hand{WatchedMS: d.WatchedMS, LeftMS: d.LeftMS, LapsedMS: d.LapsedMS} }

// Watch marks the consumer as watched, unless it is.
func (d *hand) Watch(nowMS int64) { d.WatchedMS = cmp.Or(d.WatchedMS, uint64(nowMS)) }

// HoldMS returns how long after its delivery an entry of g counts as held.
func (g *Group) HoldMS() uint64 {
	if g.Retry == nil {
		return defaultHoldMS
	}
	return cmp.Or(g.Retry.AckTimeoutMS, defaultHoldMS)
}

// StillHeld reports whether an entry of g that was delivered at a time counts as held.
func (tx *Tx) StillHeld(g *Group, deliveredMS uint64) bool {
	return uint64(tx.NowMS) < deliveredMS+g.HoldMS()
}

// RunningMS returns how long after its delivery an entry of g counts as running.
func (g *Group) RunningMS() uint64 { return min(g.HoldMS(), maxRunningMS) }

// StillRunning reports whether an entry of g that was delivered at a time counts as running.
func (tx *Tx) StillRunning(g *Group, deliveredMS uint64) bool {
	return uint64(tx.NowMS) < deliveredMS+g.RunningMS()
}

// addToHand notes that c, which may be nil, is about to own the entry id as p.
func (tx *Tx) addToHand(h *Head, g *Group, c *Consumer, id streamid.ID, p PendingEntry) {
	if c == nil || !tx.IsolatesConsumers(g) && c.Hand.LatestMS == 0 {
		return
	}
	d, nowMS := &c.Hand, uint64(tx.NowMS)
	switch {
	case d.LatestMS > nowMS: // the time of the shard was reset
		d.empty()
	case d.LatestMS != 0 && c.Pending > d.Stale && !tx.StillRunning(g, d.LatestMS):
		d.StaleMS = d.LatestMS + 1
		d.Stale = c.Pending
	}
	d.LatestMS = nowMS
	if p.Time < d.StaleMS {
		d.Stale++
	}
	if g.Retry.UsedUp(p) {
		d.last = id
		d.LapsedMS = 0
		d.LastMS = max(p.Time, protocol.LongAgoMS)
		if d.WatchedMS != 0 {
			d.WatchedMS = nowMS
		}
	} else if d.last == id {
		tx.forgetLast(g, d)
	}
	tx.ChangedConsumer(h, g, c)
}

func (tx *Tx) forgetLast(g *Group, d *hand) {
	if !tx.StillHeld(g, d.LastMS) {
		d.LapsedMS = d.LastMS
	}
	d.last = streamid.ID{}
	d.LastMS = 0
}

// dropFromHand notes that the delivery p of the entry id has ended. heir is the next owner, for whom addToHand was called, or nil.
func (tx *Tx) dropFromHand(h *Head, g *Group, id streamid.ID, p PendingEntry, heir *Consumer) error {
	if p.CID == 0 {
		return nil
	}
	c, err := tx.ConsumerByCID(h, g, p.CID)
	if err != nil {
		return err
	}
	if c.Hand.LastMS != 0 || c.Hand.WatchedMS != 0 { // a blocked read of c may wait for this
		tx.TouchKey(&h.Key)
	}
	if p.Time < c.Hand.StaleMS && c.Hand.Stale > 0 {
		c.Hand.Stale--
	}
	if tx.IsolatesConsumers(g) && !tx.StillHeld(g, p.Time) {
		c.Hand.LeftMS = max(min(c.Hand.LeftMS, uint64(tx.NowMS)), p.Time) // min, because the time of the shard may have been reset
	}
	if c != heir && c.Hand.last == id {
		tx.forgetLast(g, &c.Hand)
	}
	return nil
}

// IsolatesConsumers reports whether the rules of groups/retry_isolation.go hold for g.
func (tx *Tx) IsolatesConsumers(g *Group) bool {
	return tx.Isolates(g) && tx.Level >= level.LastDeliveriesAreAlone
}

// Isolates reports whether last deliveries of g come alone. With MAX-DELIVERIES 1 they do not, because there would be no batches at all.
func (tx *Tx) Isolates(g *Group) bool {
	return g.Retry != nil && g.Retry.MaxDeliveries >= 2 && tx.Level >= level.LastDeliveryAlone
}
