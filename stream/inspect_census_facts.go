package streams

import (
	"math"

	"millrace/internal/format/groupstate"
	"millrace/internal/keyspace"
)

// censusActive is how many of a group's newest consumers the census reads. The work of older consumers still counts as
// progress, because it changes the group's position or its number of pending entries.
const censusActive = 32

// facts returns the facts from which the state of g follows. lag, idleMS and heldBy are those in its row.
func (c *censusWalk) facts(h *Head, g *group, lag, idleMS int64, heldBy string) (groupstate.Facts, error) {
	lags := lag != 0
	free := heldBy == "" || heldBy == HeldByNothing
	missedSinceMove := g.misses.kept && g.missesNow(h).missed > g.misses.missed
	f := groupstate.Facts{
		NowMS:        c.tx.NowMS,
		Paused:       g.paused(),
		CountsMisses: g.misses.kept,
		Pending:      g.pending > 0,
		Lags:         lags,
		Ready:        lags && free && !g.withholds(),
		Overtaken:    lags && missedSinceMove,
	}
	if err := c.addPolicy(&f, h, g); err != nil {
		return f, err
	}
	if err := c.addBlocker(&f, h, g, idleMS); err != nil {
		return f, err
	}
	hasWork := f.Lags || f.Pending
	if !hasWork || g.consumers == 0 {
		return f, nil
	}
	err := c.addActivity(&f, h, g)
	return f, err
}

// addPolicy adds the facts about the filter and the retries of g.
func (c *censusWalk) addPolicy(f *groupstate.Facts, h *Head, g *group) (err error) {
	p := g.retry
	if p == nil {
		return nil
	}
	f.AckTimeoutMS = int64(p.ackTimeoutMS)
	f.FilterFailedMS = int64(p.filtered.failedMS)
	f.FilterWorkedMS = int64(p.filtered.workedMS)
	f.FilterFailed = p.filtered.failures > 0
	f.FilterKeepsFailing = p.filtered.streak > 1
	if !c.tx.mayHaveSpent(g) || g.pending == 0 {
		return nil
	}
	c.work += 2
	f.FilterHoldsEntry, err = c.tx.keepsUnfiltered(h, g)
	if err != nil {
		return err
	}
	if g.refilters() { // the next read asks a new filter about the spent entries
		f.Ready = !g.withholds()
		return nil
	}
	f.RetryMS, err = c.tx.firstTurn(h, g, p.from, finalPlaces)
	makesLetters := p.deadLetter != "" && p.stuckMS == 0
	if err != nil || makesLetters {
		return err
	}
	f.SpentMS, err = c.tx.firstTurn(h, g, p.finalFrom, keptPlaces)
	return err
}

// addBlocker adds the facts about the oldest pending entry of g, which may block a key or fail for ever.
func (c *censusWalk) addBlocker(f *groupstate.Facts, h *Head, g *group, idleMS int64) error {
	onePerKey := g.limits().keyPending <= 1
	if g.pending == 0 {
		return nil
	}
	f.KeysWait = g.parked() > 0 && onePerKey
	if f.KeysWait && f.AckTimeoutMS == 0 && idleMS > 0 {
		f.BlockerMS = f.NowMS - idleMS
	}
	deliveriesEnd := g.retry != nil && g.retry.maxDeliveries > 0 // without a policy, the workers may claim it for ever
	if deliveriesEnd {
		return nil
	}
	c.work++
	return c.tx.eachPending(h, g, ID{}, MaxID, func(_ ID, p pendingEntry) (bool, error) {
		f.BlockerDeliveries = int64(p.deliveries)
		return false, nil
	})
}

// addActivity adds the last read and the last delivery among the newest consumers of g.
func (c *censusWalk) addActivity(f *groupstate.Facts, h *Head, g *group) error {
	var firstCID uint64
	if g.consumers > censusActive {
		firstCID = g.nextCID - censusActive
	}
	lo := appendConsumerKey(nil, h.Prefix, g.gid, firstCID)
	hi := keyspace.After(appendGIDKey(nil, h.Prefix, kindConsumer, g.gid))
	return c.tx.scanHot(lo, hi, func(_, value []byte) (bool, error) {
		member, err := decodeConsumer(value)
		if err != nil {
			return false, err
		}
		c.read(member.name)
		f.ReadMS = max(f.ReadMS, member.seenMS)
		f.ProgressMS = max(f.ProgressMS, member.activeMS)
		return true, nil
	})
}

// skipsUntilMS returns the time until which a new entry of h would land behind the position of g, so that g never gets it.
// It returns 0 if the position is not beyond the end of h.
//
// A position after the last ID is usual where IDs are times. A group that begins an hour ago in a quiet stream gets the next
// entry, and so does a partition that has had no entry lately.
func (g *group) skipsUntilMS(h *Head) int64 {
	end := h.Last
	if h.isPartition() {
		end = h.closedUpTo()
	}
	getsEntries := !h.isRoot() && !h.isOrigin()
	if !getsEntries || !end.Less(g.delivered) {
		return 0
	}
	isNumbered := !h.isPartition() && !end.IsZero() && end.MS < firstTimeMS
	if isNumbered {
		return math.MaxInt64
	}
	return max(int64(min(g.delivered.MS, math.MaxInt64))-futureMS, 0)
}
