package census

import (
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/format/groupstate"
)

// factsBytes is about the memory of the facts in the row of a group.
const factsBytes = 128

// state returns the state of g, some time after its row was read.
func (g *groupRow) state(since time.Duration, mirrored bool) groupstate.State {
	f := g.facts
	f.Mirrored = mirrored
	if g.Uncounted > 0 || f.NowMS == 0 {
		return groupstate.Unknown
	}
	f.NowMS += max(since.Milliseconds(), 0)
	return groupstate.Of(f, g.HeldBy)
}

// noteChanges adds the facts that follow from the last row of g. No record has the time of an XACK, so that
// acknowledgements stay cheap.
func (g *groupRow) noteChanges(was *groupRow) {
	f := &g.facts
	f.ProgressMS = max(f.ProgressMS, was.facts.ProgressMS)
	f.MissedMS = max(f.MissedMS, was.facts.MissedMS)
	f.FinishedMS = was.facts.FinishedMS
	if g.Uncounted > 0 || was.Uncounted > 0 {
		return
	}
	if f.NowMS != 0 { // after a reset of the shard's time, these would stay recent for hours
		f.ProgressMS, f.MissedMS, f.FinishedMS = min(f.ProgressMS, f.NowMS), min(f.MissedMS, f.NowMS), min(f.FinishedMS, f.NowMS)
	}
	consumersWereIdle := g.Consumers > 0 && was.Lag == 0 && was.Pending == 0
	moved := g.positions != was.positions && g.Parked <= was.Parked // parking moves the position too
	finished := g.Pending < was.Pending || g.Parked < was.Parked
	if consumersWereIdle || moved || finished {
		f.ProgressMS = f.NowMS
	}
	stillReady := f.Ready && was.facts.Ready && g.positions == was.positions
	if stillReady {
		f.ReadyMS = min(f.ReadyMS, was.facts.ReadyMS)
	}
	replaced := moved && g.Pending == was.Pending
	if finished || replaced {
		f.FinishedMS = f.NowMS
	}
}

// noteLosses gives a time to the entries that g has missed since it had missed so many, because a trim of unread entries stores
// none. before may be admin.Unknown.
func (g *groupRow) noteLosses(before int64) {
	if g.Uncounted > 0 {
		g.missedInAll = before
		return
	}
	g.missedInAll = g.Missed
	hasLost := before != admin.Unknown && g.Missed > before
	if hasLost && g.facts.CountsMisses {
		g.facts.MissedMS = g.facts.NowMS
	}
}

// lagAgeAfter returns the age of the lag of g, some time after its row was read. A retry becomes ready without a write.
func (g *groupRow) lagAgeAfter(since time.Duration) *int64 {
	sinceMS := max(since.Milliseconds(), 0)
	retryInMS := g.facts.RetryMS - g.facts.NowMS
	switch {
	case g.LagMS == nil:
		return nil
	case *g.LagMS > 0:
		return new(*g.LagMS + sinceMS)
	case 0 < retryInMS && retryInMS < sinceMS:
		return new(sinceMS - retryInMS)
	}
	return g.LagMS
}

// isLimited reports whether a limit holds a group of s. Time can end that without a write, so each count reads s again.
func (s *streamRow) isLimited() bool {
	return slices.ContainsFunc(s.groups, func(g groupRow) bool { return g.HeldBy == "rate" || g.HeldBy == "max-pending" })
}

func isStuck(g *admin.Group) bool { return groupstate.State(g.State).Stuck() }

// awaitsWorkers reports whether entries of g are known to wait, and somebody may read them.
func awaitsWorkers(g *admin.Group) bool {
	return lagAge(g) > 0 && groupstate.State(g.State) != groupstate.Standby
}

// lagAge is the number for SORT lag-age. An unknown age counts as zero.
func lagAge(g *admin.Group) float64 {
	if g.LagMS == nil {
		return 0
	}
	return float64(*g.LagMS)
}

// urgency is the number for SORT state. Stuck groups have the greatest, and then held ones. Among each kind, the lag decides.
func urgency(g *admin.Group) float64 {
	const step = 1 << 50
	lag := float64(min(uint64(g.Lag), step-1))
	switch {
	case isStuck(g):
		return 2*step + lag
	case groupstate.State(g.State) == groupstate.Held:
		return step + lag
	}
	return lag
}
