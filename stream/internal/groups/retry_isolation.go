package groups

import (
	"cmp"

	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A reply of its own (retry_last.go) does not isolate a last delivery from a worker that runs several replies at once. So from
// level.LastDeliveriesAreAlone on, these rules hold across all streams of a read:
//
//  1. A last delivery goes only to a consumer that holds nothing else (store/group_hand.go). Others get the entries behind it. Once it has
//     waited for an ACK-TIMEOUT, it may join silent ordinary entries, because a worker that leaves its failed jobs may always hold some.
//  2. That consumer gets nothing more while the entry is running. If no answer comes, ordinary entries go first for a while, so that
//     a series of bad entries takes only a small share of the worker's time.
//  3. A worker may always have a job in hand. So once a last delivery has waited for drainAfterMS, consumers with running entries get
//     nothing, and drain, unless a silent entry would bar them anyway. Heartbeats can keep an entry running for hours, so an attempt
//     to drain has an end, and the consumer is served until the next one.
//  4. A consumer that leaves its failed jobs can drain only by waiting until they are silent, and its next failure undoes that. So it
//     skips the first attempt of rule 3, and drains at the start of each cycle of the clock. Then it gets last deliveries before other
//     entries, so that one drain serves them all. The later attempts remain for jobs that are too long for such a drain.
//  5. If a history or a claim meets an entry of the consumer itself that these rules withhold, it releases the entry. Otherwise a
//     restarted worker would wait for jobs that it has lost.
//
// If a read has pieces on several shards, the router applies the rules to the standings of all; see router/xread_isolation.go.

const (
	// drainAfterMS leaves a last delivery to the consumers that are free anyway.
	drainAfterMS = 1000
	// vainEvery spaces the waits that were in vain, be it for a drain or for the answer to a last delivery. While ordinary entries
	// are ready, the next wait begins this many lengths of a wait after the previous one began.
	vainEvery = 10
	// maxLastsPassed bounds the last deliveries that a read passes over to find other retries.
	maxLastsPassed = 2 * store.MaxRun
)

// cyclePhase returns the facts that follow from the place of the present time in its cycle.
func cyclePhase(tx *store.Tx, g *store.Group) protocol.Standing {
	switch phaseMS := uint64(tx.NowMS) % isolationCycleMS(g); {
	case phaseMS < g.RunningMS()*5/4: // a little more than a left entry needs to go silent
		return protocol.CycleDrains | protocol.CycleServes
	case phaseMS < g.RunningMS()*3: // the bound keeps the backlog of an outage from starving new entries
		return protocol.CycleServes
	}
	return 0
}

// StandingOf returns the facts about a consumer in the stream of r. It finds the facts about held and left entries only if
// withBusy is set, because they may take a scan.
func StandingOf(tx *store.Tx, r *StreamRead, name []byte, withBusy bool) (s protocol.Standing, _ error) {
	c, err := tx.Consumer(r.H, r.G, name)
	if err != nil {
		return 0, err
	}
	if c == nil {
		c = &store.Consumer{}
	}
	if c.Hand.WatchedMS != 0 {
		s |= protocol.Watched
	}
	s |= latestLastOf(tx, r.G, c)
	if withBusy {
		held, err := countHeld(tx, r.H, r.G, c)
		if err != nil {
			return 0, err
		}
		if held.running > 0 {
			s |= protocol.Running
		}
		if held.silent > 0 {
			s |= protocol.Silent
		}
		leavesJobs, err := leavesJobs(tx, r.H, r.G, c)
		if err != nil {
			return 0, err
		}
		if leavesJobs {
			s |= protocol.Leaves
		}
	}
	if !r.Fresh || !tx.IsolatesConsumers(r.G) || r.G.Pending == 0 || r.G.Paused() {
		return s, nil
	}
	_, err = eachReady(tx, r.H, r.G, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
		if comesAlone(tx, r.G, p) {
			s |= lastDueFor(tx, r.G, c, p)
		}
		return false, nil
	})
	return s, err
}

// latestLastOf returns the facts that follow from the latest last delivery to c.
func latestLastOf(tx *store.Tx, g *store.Group, c *store.Consumer) (s protocol.Standing) {
	deliveredMS := cmp.Or(c.Hand.LastMS, c.Hand.LapsedMS)
	if deliveredMS == 0 || !tx.IsolatesConsumers(g) {
		return 0
	}
	if runsLast(tx, g, c) {
		return protocol.RunsLast
	}
	if c.Hand.LastMS != 0 && tx.StillHeld(g, deliveredMS) {
		s |= protocol.SilentLast
	}
	if nowMS := uint64(tx.NowMS); deliveredMS <= nowMS && nowMS < deliveredMS+vainEvery*g.RunningMS() {
		s |= protocol.Yields
	}
	return s
}

// lastDueFor returns the facts for c that follow if the last delivery of p is due.
func lastDueFor(tx *store.Tx, g *store.Group, c *store.Consumer, p store.PendingEntry) protocol.Standing {
	s, watchedForMS := protocol.LastDue|cyclePhase(tx, g), uint64(0)
	if sinceMS := int64(c.Hand.WatchedMS); sinceMS == 0 {
		s |= protocol.Unwatched
	} else {
		watchedForMS = uint64(max(tx.NowMS-sinceMS, sinceMS-tx.NowMS))
	}
	attemptMS := drainAfterMS + g.HoldMS() + g.RunningMS() // so that a drain can still succeed once the delivery starves
	switch isOverdue := p.At+drainAfterMS <= uint64(tx.NowMS); {
	case !isOverdue:
		s &^= protocol.CycleDrains
	case watchedForMS < attemptMS:
		s |= protocol.Drains
	case watchedForMS%(vainEvery*attemptMS) < attemptMS:
		s |= protocol.DrainsAgain
	}
	if p.At+g.HoldMS() <= uint64(tx.NowMS) {
		s |= protocol.Starves
	}
	return s
}

// isolationOf applies the rules to a read. It changes nothing.
func isolationOf(tx *store.Tx, a *command.Read, reads []StreamRead) (iso protocol.Isolation, err error) {
	if tx.Level < level.LastDeliveriesAreAlone {
		return iso, nil
	}
	applies, movedBack := a.Share != command.ShareWhole, false
	for i := range reads {
		if g := reads[i].G; tx.IsolatesConsumers(g) {
			applies = true
			movedBack = movedBack || g.Pending > 0 && g.Delivered.Less(g.MaxPending)
		}
	}
	if !applies || a.NoAck {
		return iso, nil
	}
	if iso.Standing, err = standingInAll(tx, a, reads, false); err != nil {
		return iso, err
	}
	mayGetLast := a.Share == command.ShareWhole || a.Share == command.ShareLast
	seeksLast := mayGetLast && (movedBack || iso.Standing.Has(protocol.LastDue))
	if seeksLast {
		iso.Standing, err = standingInAll(tx, a, reads, true)
	}
	iso.Refuses = a.Share == command.ShareUnchecked && iso.Standing.Has(protocol.LastDue|protocol.RunsLast|protocol.Watched)
	iso.BarsLast = !seeksLast || !iso.Standing.GetsLast()
	iso.DefersLast = a.Share == command.ShareWhole && !iso.BarsLast && iso.Standing.Has(protocol.Yields)
	iso.PrefersLast = !iso.BarsLast && iso.Standing.PrefersLast()
	iso.OnlyLast = a.Share == command.ShareLast
	iso.Withholds = iso.Standing.GetsNothing() || iso.OnlyLast && (iso.BarsLast || !iso.Standing.Has(protocol.LastDue))
	return iso, err
}

// eachIsolated calls read for the streams of an XREADGROUP, in their order and under the rules of iso.
func eachIsolated(iso protocol.Isolation, order entries.ReadOrder, reads []StreamRead, limit *protocol.ReadLimit, read func(i int) error) error {
	limit.Isolation = iso
	limit.Isolation.BarsLast = iso.BarsLast || iso.DefersLast
	if err := order.Each(limit, read); err != nil {
		return err
	}
	if !iso.DefersLast || limit.Entries > 0 {
		return nil
	}
	limit.Isolation = protocol.Isolation{OnlyLast: true}
	return order.Each(limit, func(i int) error {
		if !reads[i].Fresh {
			return nil
		}
		return read(i)
	})
}

// standingInAll returns the union of the standings in the streams of a read.
func standingInAll(tx *store.Tx, a *command.Read, reads []StreamRead, withBusy bool) (all protocol.Standing, _ error) {
	for i := range reads {
		s, err := StandingOf(tx, &reads[i], a.Consumer, withBusy)
		if err != nil {
			return 0, err
		}
		all |= s
	}
	return all, nil
}

// keepWatch begins or ends the watch of the consumer of a whole read.
func keepWatch(tx *store.Tx, a *command.Read, reads []StreamRead, iso protocol.Isolation) error {
	isNeedless := iso.Standing.Has(protocol.Watched) && !iso.Standing.Has(protocol.LastDue|protocol.RunsLast)
	switch {
	case iso.BeginsWatch(a):
		return setWatched(tx, a, reads, true)
	case a.Share == command.ShareWhole && isNeedless:
		return setWatched(tx, a, reads, false)
	}
	return nil
}

// setWatched marks the consumer of a read as watched in all its streams, or removes the marks.
func setWatched(tx *store.Tx, a *command.Read, reads []StreamRead, watched bool) error {
	for i := range reads {
		r := &reads[i]
		c, err := Attend(tx, r.H, r.G, a.Consumer)
		if err != nil {
			return err
		}
		if watched {
			c.Hand.Watch(tx.NowMS)
		} else {
			c.Hand.WatchedMS = 0
		}
	}
	return nil
}

// noteOwedLast notes that a read has left out the last delivery at the front of r, if there is one; see owedLastFirst.
func noteOwedLast(tx *store.Tx, r *StreamRead) error {
	if !tx.Isolates(r.G) {
		return nil
	}
	_, isLast, err := nextRetry(tx, r.H, r.G)
	if isLast {
		r.G.Retry.LastFirst = true
		tx.ChangedGroup(r.H, r.G)
	}
	return err
}

// SurveyStandings answers _XREADY with command.ShareSurvey: the standing of the consumer in each stream.
func SurveyStandings(tx *store.Tx, a *command.Read, reads []StreamRead) (resp.Value, error) {
	answers := make([]resp.Value, len(reads))
	for i := range reads {
		s, err := StandingOf(tx, &reads[i], a.Consumer, true)
		if err != nil {
			return resp.Value{}, err
		}
		answers[i] = resp.Int(int64(s))
	}
	return resp.Array(answers...), nil
}

// Retaker applies the rules of last deliveries to a history or a claim, which deliver entries that are pending already.
type Retaker struct {
	C        *store.Consumer // nil: the rules do not hold
	held     int             // see countHeld
	BarsLast bool            // the consumer has got an entry in this call, or may hold some on other shards
}

func newRetaker(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer) (Retaker, error) {
	if c == nil || !tx.IsolatesConsumers(g) {
		return Retaker{}, nil
	}
	held, err := countHeld(tx, h, g, c)
	return Retaker{C: c, held: held.all()}, err
}

// Bars reports whether the rules of last deliveries keep the next delivery of p from the consumer of t.
func (t *Retaker) Bars(tx *store.Tx, g *store.Group, p store.PendingEntry) bool {
	switch {
	case t.C == nil:
		return false
	case runsLast(tx, g, t.C):
		return true
	case !comesAlone(tx, g, p):
		return false
	}
	isOwn := p.CID == t.C.CID
	holdsOnlyThis := isOwn && (t.C.Pending == 1 || t.held == 1 && tx.StillHeld(g, p.Time))
	return t.BarsLast || t.held > 0 && !holdsOnlyThis
}

// isolationCycleMS returns the length of a cycle of rule 4. The clock alone defines the cycles, so that all partitions agree on them.
// In units of RunningMS, a cycle is:
//
//	0       1.25                3                                       8
//	+-------+-------------------+---------------------------------------+
//	| drain | last deliveries   | no drain; entries come in their turns |
//	+-------+-------------------+---------------------------------------+
func isolationCycleMS(g *store.Group) uint64 { return 8 * g.RunningMS() }
