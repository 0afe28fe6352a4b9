package groups

import (
	"cmp"

	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// The rules of last deliveries (retry_isolation.go) depend on the entries that a consumer holds. Its store.Hand gives an estimate, and a
// short scan of its pending entries makes that exact.

// maxHandScan bounds a scan for held entries. Beyond it, the times in the hand decide.
const maxHandScan = 2 * store.MaxRun

// runsLast reports whether an entry of c is running in its last delivery.
func runsLast(tx *store.Tx, g *store.Group, c *store.Consumer) bool {
	return c.Hand.LastMS != 0 && tx.IsolatesConsumers(g) && tx.StillRunning(g, c.Hand.LastMS)
}

// leavesJobs reports whether c evidently leaves jobs without an answer: it owns an entry that is no longer running, or one of its
// entries has timed out within the length of a cycle. The latter counts because another consumer may have taken that entry.
func leavesJobs(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer) (found bool, err error) {
	leftMS, nowMS := c.Hand.LeftMS, uint64(tx.NowMS)
	leftLately := leftMS != 0 && leftMS <= nowMS && nowMS < leftMS+g.HoldMS()+isolationCycleMS(g)
	if leftLately || c.Pending == 0 {
		return leftLately, nil
	}
	scanned := 0
	err = tx.EachOwned(h, g, c, streamid.ID{}, streamid.Max, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
		scanned++
		found = !tx.StillRunning(g, p.Time)
		return !found && scanned < maxHandScan, nil
	})
	return found, err
}

// heldEntries counts the entries that a consumer holds. A count is exact if it is zero, or if the two add up to less than several.
type heldEntries struct{ running, silent int }

const several = 2

func (n heldEntries) all() int { return n.running + n.silent }

// mayHold returns several for each kind of entry that c may hold, as far as its hand tells.
func mayHold(tx *store.Tx, g *store.Group, c *store.Consumer) (n heldEntries) {
	d := &c.Hand
	latestMS := cmp.Or(d.LatestMS, uint64(max(c.ActiveMS, 0)))
	switch {
	case c.Pending <= d.Stale:
	case tx.StillRunning(g, latestMS):
		n.running = several
	case tx.StillHeld(g, latestMS):
		n.silent = several
	}
	if d.Stale > 0 && tx.StillHeld(g, d.StaleMS-1) {
		n.silent = several
	}
	return n
}

// countHeld counts the entries that c holds. If c owns too many for a scan, it answers as mayHold does.
func countHeld(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer) (n heldEntries, err error) {
	estimate := mayHold(tx, g, c)
	if estimate.all() == 0 {
		return n, nil
	}
	left, noneIsSilent := maxHandScan, g.RunningMS() == g.HoldMS()
	err = tx.EachOwned(h, g, c, streamid.ID{}, streamid.Max, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
		left--
		switch {
		case left < 0:
			n = heldEntries{running: max(n.running, estimate.running), silent: max(n.silent, estimate.silent)}
			return false, nil
		case tx.StillRunning(g, p.Time):
			n.running++
		case tx.StillHeld(g, p.Time):
			n.silent++
		}
		knowsRunning := n.running > 0 || estimate.running == 0
		knowsSilent := n.silent > 0 || noneIsSilent
		return n.all() < several || !knowsRunning || !knowsSilent, nil
	})
	return n, err
}
