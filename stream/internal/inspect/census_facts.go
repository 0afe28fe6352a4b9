package inspect

import (
	"math"

	"millrace/internal/format/groupstate"
	"millrace/internal/keyspace"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// censusActive is how many of a group's newest consumers the census reads. The work of older consumers still counts as
// progress, because it changes the group's position or its number of pending entries.
const censusActive = 32

// groupFacts returns the facts from which the state of g follows. lag, idleMS and heldBy are those in its row.
func groupFacts(c *store.Walk, h *store.Head, g *store.Group, lag, idleMS int64, heldBy string) (groupstate.Facts, error) {
	lags := lag != 0
	free := heldBy == "" || heldBy == protocol.HeldByNothing
	missedSinceMove := g.Misses.Kept && g.MissesNow(h).Missed > g.Misses.Missed
	f := groupstate.Facts{
		NowMS:        c.Tx.NowMS,
		Paused:       g.Paused(),
		CountsMisses: g.Misses.Kept,
		Pending:      g.Pending > 0,
		Lags:         lags,
		Ready:        lags && free && !g.Withholds(),
		Overtaken:    lags && missedSinceMove,
	}
	if err := addPolicy(c, &f, h, g); err != nil {
		return f, err
	}
	if err := addBlocker(c, &f, h, g, idleMS); err != nil {
		return f, err
	}
	hasWork := f.Lags || f.Pending
	if !hasWork || g.Consumers == 0 {
		return f, nil
	}
	err := addActivity(c, &f, h, g)
	return f, err
}

// addPolicy adds the facts about the filter and the retries of g.
func addPolicy(c *store.Walk, f *groupstate.Facts, h *store.Head, g *store.Group) (err error) {
	p := g.Retry
	if p == nil {
		return nil
	}
	f.AckTimeoutMS = int64(p.AckTimeoutMS)
	f.FilterFailedMS = int64(p.Filtered.FailedMS)
	f.FilterWorkedMS = int64(p.Filtered.WorkedMS)
	f.FilterFailed = p.Filtered.Failures > 0
	f.FilterKeepsFailing = p.Filtered.Streak > 1
	if !groups.MayHaveSpent(c.Tx, g) || g.Pending == 0 {
		return nil
	}
	c.Work += 2
	f.FilterHoldsEntry, err = groups.KeepsUnfiltered(c.Tx, h, g)
	if err != nil {
		return err
	}
	if g.Refilters() { // the next read asks a new filter about the spent entries
		f.Ready = !g.Withholds()
		return nil
	}
	f.RetryMS, err = c.Tx.FirstTurn(h, g, p.From, store.FinalPlaces)
	makesLetters := p.DeadLetter != "" && p.StuckMS == 0
	if err != nil || makesLetters {
		return err
	}
	f.SpentMS, err = c.Tx.FirstTurn(h, g, p.FinalFrom, store.KeptPlaces)
	return err
}

// addBlocker adds the facts about the oldest pending entry of g, which may block a key or fail for ever.
func addBlocker(c *store.Walk, f *groupstate.Facts, h *store.Head, g *store.Group, idleMS int64) error {
	onePerKey := g.Limits().KeyPending <= 1
	if g.Pending == 0 {
		return nil
	}
	f.KeysWait = g.Parked() > 0 && onePerKey
	if f.KeysWait && f.AckTimeoutMS == 0 && idleMS > 0 {
		f.BlockerMS = f.NowMS - idleMS
	}
	deliveriesEnd := g.Retry != nil && g.Retry.MaxDeliveries > 0 // without a policy, the workers may claim it for ever
	if deliveriesEnd {
		return nil
	}
	c.Work++
	return c.Tx.EachPending(h, g, streamid.ID{}, streamid.Max, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
		f.BlockerDeliveries = int64(p.Deliveries)
		return false, nil
	})
}

// addActivity adds the last read and the last delivery among the newest consumers of g.
func addActivity(c *store.Walk, f *groupstate.Facts, h *store.Head, g *store.Group) error {
	var firstCID uint64
	if g.Consumers > censusActive {
		firstCID = g.NextCID - censusActive
	}
	lo := store.AppendConsumerKey(nil, h.Prefix, g.GID, firstCID)
	hi := keyspace.After(store.AppendGIDKey(nil, h.Prefix, store.KindConsumer, g.GID))
	return c.Tx.ScanHot(lo, hi, func(_, value []byte) (bool, error) {
		member, err := store.DecodeConsumer(value)
		if err != nil {
			return false, err
		}
		c.Read(member.Name)
		f.ReadMS = max(f.ReadMS, member.SeenMS)
		f.ProgressMS = max(f.ProgressMS, member.ActiveMS)
		return true, nil
	})
}

// skipsUntilMS returns the time until which a new entry of h would land behind the position of g, so that g never gets it.
// It returns 0 if the position is not beyond the end of h.
//
// A position after the last ID is usual where IDs are times. A group that begins an hour ago in a quiet stream gets the next
// entry, and so does a partition that has had no entry lately.
func skipsUntilMS(g *store.Group, h *store.Head) int64 {
	end := h.Last
	if h.IsPartition() {
		end = h.ClosedUpTo()
	}
	getsEntries := !h.IsRoot() && !h.IsOrigin()
	if !getsEntries || !end.Less(g.Delivered) {
		return 0
	}
	isNumbered := !h.IsPartition() && !end.IsZero() && end.MS < store.FirstTimeMS
	if isNumbered {
		return math.MaxInt64
	}
	return max(int64(min(g.Delivered.MS, math.MaxInt64))-groups.FutureMS, 0)
}
