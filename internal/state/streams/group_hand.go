package streams

import (
	"cmp"
	"fmt"

	"millrace/internal/state/keyspace"
)

// A consumer holds the entries that it owns until their ACK-TIMEOUT has passed. After an outage it may own 100,000 others, so a scan
// cannot always tell whether it holds any. Its hand therefore counts the entries that are known to have timed out.

const (
	// defaultHoldMS stands in for a missing ACK-TIMEOUT. Otherwise an entry that a restarted worker has forgotten would count for ever.
	defaultHoldMS = 60_000
	// maxHandScan bounds a scan for held entries. Beyond it, a consumer counts as busy until its latest delivery has timed out.
	maxHandScan = 2 * maxRun
)

// consumerHand is the bit in the version of a consumer's record that says that a hand follows. It needs level.LastDeliveriesAreAlone.
const consumerHand = 32

// hand tells what a consumer holds; see queue_retry_isolation.go.
//
//	+-------------------------------------------------------+---------------------------------------+
//	| watchedMS, latestMS, staleMS, stale, lastMS: uvarints | only if lastMS > 0: last, a short ID  |
//	+-------------------------------------------------------+---------------------------------------+
type hand struct {
	watchedMS uint64 // since when its reads wait for a last delivery, or when it got the latest one; zero: it is not watched
	latestMS  uint64 // no entry was delivered to it later; zero: not known
	staleMS   uint64 // entries that were delivered before this time have timed out
	stale     uint64 // how many of those it owns
	lastMS    uint64 // the delivery time of last; zero: it owns no last delivery
	last      ID
}

func (d *hand) append(b []byte) []byte {
	b = keyspace.AppendUvarints(b, d.watchedMS, d.latestMS, d.staleMS, d.stale, d.lastMS)
	if d.lastMS == 0 {
		return b
	}
	return d.last.appendShort(b)
}

func readHand(r *keyspace.Reader) hand {
	d := hand{watchedMS: r.Uvarint(), latestMS: r.Uvarint(), staleMS: r.Uvarint(), stale: r.Uvarint(), lastMS: r.Uvarint()}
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
	return fmt.Sprintf(" hand=[watchedMS=%d latestMS=%d staleMS=%d stale=%d lastMS=%d last=%v]", d.watchedMS, d.latestMS, d.staleMS, d.stale, d.lastMS, d.last)
}

// empty notes that the consumer owns nothing.
func (d *hand) empty() { *d = hand{watchedMS: d.watchedMS} }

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

// addToHand notes that c, which may be nil, is about to own the entry id as p.
func (tx *Tx) addToHand(h *Head, g *group, c *consumer, id ID, p pendingEntry) {
	if c == nil || !tx.isolatesConsumers(g) && c.hand.latestMS == 0 {
		return
	}
	d, nowMS := &c.hand, uint64(tx.NowMS)
	switch {
	case d.latestMS > nowMS: // the time of the shard was reset
		d.empty()
	case d.latestMS != 0 && !tx.stillHeld(g, d.latestMS):
		d.staleMS = d.latestMS + 1
		d.stale = c.pending
	}
	d.latestMS = nowMS
	if p.time < d.staleMS {
		d.stale++
	}
	if g.retry.usedUp(p) {
		d.last = id
		d.lastMS = max(p.time, longAgoMS)
		if d.watchedMS != 0 {
			d.watchedMS = nowMS
		}
	} else if d.last == id {
		d.forgetLast()
	}
	tx.changedConsumer(h, g, c)
}

func (d *hand) forgetLast() {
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
	if c != heir && c.hand.last == id {
		c.hand.forgetLast()
	}
	return nil
}

// holdsLast reports whether c holds an entry in its last delivery.
func (tx *Tx) holdsLast(g *group, c *consumer) bool {
	return c.hand.lastMS != 0 && tx.isolatesConsumers(g) && tx.stillHeld(g, c.hand.lastMS)
}

// several is the count of countHeld for two entries or more.
const several = 2

// countHeld returns how many entries c holds: zero, one or several.
func (tx *Tx) countHeld(h *Head, g *group, c *consumer) (held int, err error) {
	latestMS := cmp.Or(c.hand.latestMS, uint64(max(c.activeMS, 0)))
	if c.pending <= c.hand.stale || !tx.stillHeld(g, latestMS) {
		return 0, nil
	}
	left := maxHandScan
	err = tx.eachOwned(h, g, c, ID{}, MaxID, func(_ ID, p pendingEntry) (bool, error) {
		if left--; left < 0 {
			held = several
		} else if tx.stillHeld(g, p.time) {
			held++
		}
		return held < several, nil
	})
	return held, err
}
