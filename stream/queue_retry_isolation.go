package streams

import (
	"cmp"

	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A reply of its own (queue_retry_last.go) does not isolate a last delivery from a worker that runs several replies at once. So from
// level.LastDeliveriesAreAlone on, these rules hold across all streams of a read:
//
//  1. A last delivery goes only to a consumer that holds nothing else (group_hand.go). Others get the entries behind it. Once it has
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
	maxLastsPassed = 2 * maxRun
)

// cycleMS returns the length of a cycle of rule 4. The clock alone defines the cycles, so that all partitions agree on them.
// In units of runningMS, a cycle is:
//
//	0       1.25                3                                       8
//	+-------+-------------------+---------------------------------------+
//	| drain | last deliveries   | no drain; entries come in their turns |
//	+-------+-------------------+---------------------------------------+
func (g *group) cycleMS() uint64 { return 8 * g.runningMS() }

// cyclePhase returns the facts that follow from the place of the present time in its cycle.
func (tx *Tx) cyclePhase(g *group) Standing {
	switch phaseMS := uint64(tx.NowMS) % g.cycleMS(); {
	case phaseMS < g.runningMS()*5/4: // a little more than a left entry needs to go silent
		return cycleDrains | cycleServes
	case phaseMS < g.runningMS()*3: // the bound keeps the backlog of an outage from starving new entries
		return cycleServes
	}
	return 0
}

// isolatesConsumers reports whether the rules above hold for g.
func (tx *Tx) isolatesConsumers(g *group) bool {
	return tx.isolates(g) && tx.Level >= level.LastDeliveriesAreAlone
}

// Standing is a set of facts about a consumer in one stream, or the union for several streams.
type Standing uint16

// The facts of a Standing.
const (
	RunsLast    Standing = 1 << iota // it has a running last delivery
	silentLast                       // it has a silent last delivery
	Yields                           // its latest last delivery got no answer, so that ordinary entries go first
	running                          // it has a running entry
	silent                           // it has a silent entry
	LastDue                          // the next retry is a last delivery
	drains                           // that delivery is overdue, and the first attempt to drain the consumer is under way
	drainsAgain                      // the same for a later attempt
	cycleDrains                      // that delivery is overdue, and the cycle is in its drain
	cycleServes                      // a last delivery is due, and the cycle is in its drain or in the part for last deliveries
	leaves                           // see Tx.leavesJobs
	starves                          // that delivery has waited for an ACK-TIMEOUT
	Watched                          // see hand.watchedMS
	unwatched                        // a last delivery is due, and the consumer has yet to be watched
)

// Busy is the facts that say that a consumer holds an entry.
const Busy = running | silent

// Has reports whether s has one of the facts.
func (s Standing) Has(facts Standing) bool { return s&facts != 0 }

// GetsNothing reports whether the rules withhold all entries from the consumer.
func (s Standing) GetsNothing() bool {
	mustDrain := s.Has(running) && s.isTimeToDrain() && !s.Has(Yields) && !s.isBarredBySilent()
	return s.Has(RunsLast) || mustDrain
}

func (s Standing) isTimeToDrain() bool {
	if s.Has(leaves) {
		return s.Has(cycleDrains | drainsAgain)
	}
	return s.Has(drains | drainsAgain)
}

// PrefersLast reports whether last deliveries go before all other entries, if the consumer may get one.
func (s Standing) PrefersLast() bool {
	return s.Has(leaves) && s.Has(cycleServes) && s.Has(Watched) && !s.Has(Yields)
}

// GetsLast reports whether the rules allow the consumer a last delivery.
func (s Standing) GetsLast() bool { return !s.Has(running) && !s.isBarredBySilent() }

// isBarredBySilent reports whether a silent entry keeps last deliveries from the consumer. Two last deliveries never meet, because
// a crash would make dead letters of both.
func (s Standing) isBarredBySilent() bool {
	return s.Has(silentLast) || s.Has(silent) && !s.Has(starves)
}

// TextUnchecked is the refusal of a read with command.ShareUnchecked.
const TextUnchecked = "TRYAGAIN The consumer has to be checked for a last delivery. The command was not done."

// standing returns the facts about a consumer in the stream of r. It finds Busy and leaves only on request, because they may take a scan.
func (tx *Tx) standing(r *groupRead, name []byte, withBusy bool) (s Standing, _ error) {
	c, err := tx.consumer(r.h, r.g, name)
	if err != nil {
		return 0, err
	}
	if c == nil {
		c = &consumer{}
	}
	if c.hand.watchedMS != 0 {
		s |= Watched
	}
	s |= tx.latestLastOf(r.g, c)
	if withBusy {
		held, err := tx.countHeld(r.h, r.g, c)
		if err != nil {
			return 0, err
		}
		if held.running > 0 {
			s |= running
		}
		if held.silent > 0 {
			s |= silent
		}
		leavesJobs, err := tx.leavesJobs(r.h, r.g, c)
		if err != nil {
			return 0, err
		}
		if leavesJobs {
			s |= leaves
		}
	}
	if !r.fresh || !tx.isolatesConsumers(r.g) || r.g.pending == 0 || r.g.paused() {
		return s, nil
	}
	_, err = tx.eachReady(r.h, r.g, func(_ ID, p pendingEntry) (bool, error) {
		if tx.comesAlone(r.g, p) {
			s |= tx.lastDueFor(r.g, c, p)
		}
		return false, nil
	})
	return s, err
}

// latestLastOf returns the facts that follow from the latest last delivery to c.
func (tx *Tx) latestLastOf(g *group, c *consumer) (s Standing) {
	deliveredMS := cmp.Or(c.hand.lastMS, c.hand.lapsedMS)
	if deliveredMS == 0 || !tx.isolatesConsumers(g) {
		return 0
	}
	if tx.runsLast(g, c) {
		return RunsLast
	}
	if c.hand.lastMS != 0 && tx.stillHeld(g, deliveredMS) {
		s |= silentLast
	}
	if nowMS := uint64(tx.NowMS); deliveredMS <= nowMS && nowMS < deliveredMS+vainEvery*g.runningMS() {
		s |= Yields
	}
	return s
}

// lastDueFor returns the facts for c that follow if the last delivery of p is due.
func (tx *Tx) lastDueFor(g *group, c *consumer, p pendingEntry) Standing {
	s, watchedForMS := LastDue|tx.cyclePhase(g), uint64(0)
	if sinceMS := int64(c.hand.watchedMS); sinceMS == 0 {
		s |= unwatched
	} else {
		watchedForMS = uint64(max(tx.NowMS-sinceMS, sinceMS-tx.NowMS))
	}
	attemptMS := drainAfterMS + g.holdMS() + g.runningMS() // so that a drain can still succeed once the delivery starves
	switch isOverdue := p.at+drainAfterMS <= uint64(tx.NowMS); {
	case !isOverdue:
		s &^= cycleDrains
	case watchedForMS < attemptMS:
		s |= drains
	case watchedForMS%(vainEvery*attemptMS) < attemptMS:
		s |= drainsAgain
	}
	if p.at+g.holdMS() <= uint64(tx.NowMS) {
		s |= starves
	}
	return s
}

// isolation is what the rules allow one XREADGROUP. Its zero value restricts nothing.
type isolation struct {
	standing    Standing
	refuses     bool // the answer is TextUnchecked
	withholds   bool // it gets no entry
	barsLast    bool // it gets no last delivery
	onlyLast    bool // it gets no other entry
	defersLast  bool // it gets a last delivery only if it finds no other entry
	prefersLast bool // it gets a last delivery even if it is the turn of other entries
}

// isolationOf applies the rules to a read. It changes nothing.
func (tx *Tx) isolationOf(a *command.Read, reads []groupRead) (iso isolation, err error) {
	if tx.Level < level.LastDeliveriesAreAlone {
		return iso, nil
	}
	applies, movedBack := a.Share != command.ShareWhole, false
	for i := range reads {
		if g := reads[i].g; tx.isolatesConsumers(g) {
			applies = true
			movedBack = movedBack || g.pending > 0 && g.delivered.Less(g.maxPending)
		}
	}
	if !applies || a.NoAck {
		return iso, nil
	}
	if iso.standing, err = tx.standingInAll(a, reads, false); err != nil {
		return iso, err
	}
	mayGetLast := a.Share == command.ShareWhole || a.Share == command.ShareLast
	seeksLast := mayGetLast && (movedBack || iso.standing.Has(LastDue))
	if seeksLast {
		iso.standing, err = tx.standingInAll(a, reads, true)
	}
	iso.refuses = a.Share == command.ShareUnchecked && iso.standing.Has(LastDue|RunsLast|Watched)
	iso.barsLast = !seeksLast || !iso.standing.GetsLast()
	iso.defersLast = a.Share == command.ShareWhole && !iso.barsLast && iso.standing.Has(Yields)
	iso.prefersLast = !iso.barsLast && iso.standing.PrefersLast()
	iso.onlyLast = a.Share == command.ShareLast
	iso.withholds = iso.standing.GetsNothing() || iso.onlyLast && (iso.barsLast || !iso.standing.Has(LastDue))
	return iso, err
}

// each calls read for the streams of an XREADGROUP, in their order and under the rules of iso.
func (iso isolation) each(order readOrder, reads []groupRead, limit *readLimit, read func(i int) error) error {
	limit.isolation = iso
	limit.isolation.barsLast = iso.barsLast || iso.defersLast
	if err := order.each(limit, read); err != nil {
		return err
	}
	if !iso.defersLast || limit.entries > 0 {
		return nil
	}
	limit.isolation = isolation{onlyLast: true}
	return order.each(limit, func(i int) error {
		if !reads[i].fresh {
			return nil
		}
		return read(i)
	})
}

// standingInAll returns the union of the standings in the streams of a read.
func (tx *Tx) standingInAll(a *command.Read, reads []groupRead, withBusy bool) (all Standing, _ error) {
	for i := range reads {
		s, err := tx.standing(&reads[i], a.Consumer, withBusy)
		if err != nil {
			return 0, err
		}
		all |= s
	}
	return all, nil
}

// beginsWatch reports whether a whole read has to note the time from which its consumer drains.
func (iso isolation) beginsWatch(a *command.Read) bool {
	return a.Share == command.ShareWhole && iso.standing.Has(Busy) && iso.standing.Has(unwatched)
}

// keepWatch begins or ends the watch of the consumer of a whole read.
func (tx *Tx) keepWatch(a *command.Read, reads []groupRead, iso isolation) error {
	isNeedless := iso.standing.Has(Watched) && !iso.standing.Has(LastDue|RunsLast)
	switch {
	case iso.beginsWatch(a):
		return tx.setWatched(a, reads, true)
	case a.Share == command.ShareWhole && isNeedless:
		return tx.setWatched(a, reads, false)
	}
	return nil
}

// setWatched marks the consumer of a read as watched in all its streams, or removes the marks.
func (tx *Tx) setWatched(a *command.Read, reads []groupRead, watched bool) error {
	for i := range reads {
		r := &reads[i]
		c, err := tx.attend(r.h, r.g, a.Consumer)
		if err != nil {
			return err
		}
		if watched {
			c.hand.watch(tx.NowMS)
		} else {
			c.hand.watchedMS = 0
		}
	}
	return nil
}

// owe notes that a read has left out the last delivery at the front of r, if there is one; see Tx.owedLastFirst.
func (tx *Tx) owe(r *groupRead) error {
	if !tx.isolates(r.g) {
		return nil
	}
	_, isLast, err := tx.nextRetry(r.h, r.g)
	if isLast {
		r.g.retry.lastFirst = true
		tx.changedGroup(r.h, r.g)
	}
	return err
}

// surveyStandings is _XREADY with command.ShareSurvey.
func (tx *Tx) surveyStandings(a *command.Read, reads []groupRead) (resp.Value, error) {
	answers := make([]resp.Value, len(reads))
	for i := range reads {
		s, err := tx.standing(&reads[i], a.Consumer, true)
		if err != nil {
			return resp.Value{}, err
		}
		answers[i] = resp.Int(int64(s))
	}
	return resp.Array(answers...), nil
}

// retaker applies the rules to a history or a claim, which deliver entries that are pending already.
type retaker struct {
	c        *consumer // nil: the rules do not hold
	held     int       // see countHeld
	barsLast bool      // the consumer has got an entry in this call, or may hold some on other shards
}

func (tx *Tx) newRetaker(h *Head, g *group, c *consumer) (retaker, error) {
	if c == nil || !tx.isolatesConsumers(g) {
		return retaker{}, nil
	}
	held, err := tx.countHeld(h, g, c)
	return retaker{c: c, held: held.all()}, err
}

// bars reports whether the rules keep the next delivery of p from the consumer of t.
func (tx *Tx) bars(t *retaker, g *group, p pendingEntry) bool {
	switch {
	case t.c == nil:
		return false
	case tx.runsLast(g, t.c):
		return true
	case !tx.comesAlone(g, p):
		return false
	}
	isOwn := p.cid == t.c.cid
	holdsOnlyThis := isOwn && (t.c.pending == 1 || t.held == 1 && tx.stillHeld(g, p.time))
	return t.barsLast || t.held > 0 && !holdsOnlyThis
}

// releaseBarred takes an entry that the rules withhold from its owner. It is due at once.
func (tx *Tx) releaseBarred(h *Head, g *group, id ID, p pendingEntry) error {
	if p.cid == 0 {
		return nil
	}
	t := g.retry.released(p, tx.NowMS, 0)
	tx.TouchKey(&h.Key)
	return tx.takeAway(h, g, id, p, t)
}

// withdrawOrRelease takes an entry from its owner, whose history has left it out.
func (tx *Tx) withdrawOrRelease(h *Head, g *group, id ID, p pendingEntry) error {
	if tx.withholds(g, p) {
		return tx.withdraw(h, g, id, p)
	}
	return tx.releaseBarred(h, g, id, p)
}
