package streams

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
)

// MAX-PENDING counts the entries that workers hold, and each delivery needs a free place, also a retry. A worker that has missed its
// ACK-TIMEOUT holds its entry no more. Otherwise the entries of dead workers would keep their places through a long BACKOFF, or for
// ever if they are spent. So a group with both options takes such entries from their owners.
//
// The order of claims sorts an entry by the end of its pause (queue.go). With BACKOFF 1s,1h, those that have timed out by now are
// therefore before now + 1 s or before now + 1 h. The group has a cursor for each pause, and one for the entries in their last delivery.
//
// A clock that jumps ahead lets all entries seem late while their workers still have them. So for one ACK-TIMEOUT after it has
// noticed a jump, the group leaves the jump out.

const (
	// timeoutsAtOnce bounds the entries at which one step looks. It is above maxRun, because a cursor moves by whole runs.
	timeoutsAtOnce = 4 * maxRun
	// timeoutPauseMS is the least time between two steps without a backlog.
	timeoutPauseMS = 50
)

// timeouts is the part of a limitUsage that finds the entries whose ACK-TIMEOUT has passed.
//
//	+-----------------------------------------------+-----------------------------------------+
//	| nextMS, jumpedMS, lagMS, lagUntilMS: uvarints | n, and n times: due uvarint, a short ID |
//	+-----------------------------------------------+-----------------------------------------+
type timeouts struct {
	nextMS            int64        // the time of the next step; zero: there was none yet
	jumpedMS          int64        // Tx.jumpedMS at the last step
	lagMS, lagUntilMS int64        // the jumps that it leaves out, and until when
	cursors           []claimPlace // nil: they are at the beginning
}

func (t *timeouts) append(b []byte) []byte {
	b = keyspace.AppendUvarints(b, uint64(t.nextMS), uint64(t.jumpedMS), uint64(t.lagMS), uint64(t.lagUntilMS), uint64(len(t.cursors)))
	for _, at := range t.cursors {
		b = at.id.appendShort(keyspace.AppendUvarints(b, at.due))
	}
	return b
}

func readTimeouts(r *keyspace.Reader) timeouts {
	t := timeouts{nextMS: int64(r.Uvarint()), jumpedMS: int64(r.Uvarint()), lagMS: int64(r.Uvarint()), lagUntilMS: int64(r.Uvarint())}
	n := r.Uvarint()
	r.Require(n <= maxBackoffs+1)
	for ; n > 0 && !r.Bad; n-- {
		t.cursors = append(t.cursors, claimPlace{r.Uvarint(), readShortID(r)})
	}
	return t
}

// timesOut reports whether g takes entries from their owners at the end of ACK-TIMEOUT.
func (tx *Tx) timesOut(g *group) bool {
	return g.retry != nil && g.retry.limits.maxPending != 0 && g.retry.ackTimeoutMS != 0 && tx.Level >= level.PlacesAreJobs
}

// awaitTimeout puts h on the agenda for the timeout of an entry that has got an owner.
func (tx *Tx) awaitTimeout(h *Head, g *group, e pendingEntry) error {
	if e.cid == 0 || !tx.timesOut(g) {
		return nil
	}
	t, atMS := &g.retry.usage.timeouts, int64(e.time+g.retry.ackTimeoutMS)
	if atMS < t.nextMS { // a claim has named an earlier time
		t.nextMS, t.cursors = longAgoMS, nil
		tx.changedGroup(h, g)
	}
	return tx.wakeGroups(h, max(atMS, tx.NowMS))
}

// timeoutRanges returns for each cursor the place in the order of claims of an entry that has timed out at the time zero.
func (p *retryPolicy) timeoutRanges() []uint64 {
	ranges := []uint64{turnPlaces + p.pauseMS(1), finalPlaces}
	for _, pauseMS := range p.backoffMS {
		ranges = append(ranges, turnPlaces+pauseMS)
	}
	slices.Sort(ranges)
	return slices.Compact(ranges)
}

// endTimedOut takes entries whose ACK-TIMEOUT has passed from their owners, if it is time to look. It returns the time of the
// next step, or zero.
func (tx *Tx) endTimedOut(h *Head, g *group) (units int, nextMS int64, err error) {
	if !tx.timesOut(g) || g.retry.walking {
		return 0, 0, nil
	}
	if t := &g.retry.usage.timeouts; t.nextMS <= tx.NowMS {
		units, err = tx.stepTimeouts(h, g, t)
	}
	if tx.used(g, ofMaxPending) == 0 {
		return units, 0, err
	}
	return units, g.retry.usage.timeouts.nextMS, err
}

// stepTimeouts is one step of endTimedOut.
func (tx *Tx) stepTimeouts(h *Head, g *group, t *timeouts) (units int, _ error) {
	tx.countJumps()
	endMS := tx.NowMS + int64(g.retry.ackTimeoutMS)
	jumpMS := max(tx.jumpedMS()-t.jumpedMS, 0)
	if t.lagUntilMS <= tx.NowMS-jumpMS { // a second jump must not end the first
		t.lagMS, t.lagUntilMS = 0, 0
	}
	if jumpMS > 0 && t.nextMS != 0 {
		if t.lagMS == 0 || jumpMS > int64(g.retry.ackTimeoutMS/16) { // small jumps must not keep a large one alive
			t.lagUntilMS = endMS
		} else {
			t.lagUntilMS += jumpMS
		}
		t.lagMS = min(t.lagMS+jumpMS, tx.NowMS)
	}
	t.nextMS, t.jumpedMS = keyspace.Earliest(endMS, t.lagUntilMS), tx.jumpedMS()
	if tx.changedGroup(h, g); tx.used(g, ofMaxPending) == 0 {
		return 0, nil
	}
	ranges := g.retry.timeoutRanges()
	t.cursors = append(t.cursors, make([]claimPlace, len(ranges))...)[:len(ranges)]
	for i := 0; i < len(ranges) && units < timeoutsAtOnce; i++ {
		n, atMS, err := tx.endTimedOutIn(h, g, ranges[i], &t.cursors[i], uint64(tx.NowMS-t.lagMS))
		if err != nil {
			return units, err
		}
		if units += n; atMS != 0 {
			t.nextMS = min(t.nextMS, max(atMS+t.lagMS, tx.NowMS+timeoutPauseMS))
		}
	}
	if units >= timeoutsAtOnce {
		t.nextMS = tx.NowMS
	}
	return units, nil
}

// endTimedOutIn is endTimedOut for one of the timeoutRanges. It moves its cursor on, and returns the time at which that meets an entry again, or zero.
func (tx *Tx) endTimedOutIn(h *Head, g *group, base uint64, cursor *claimPlace, nowMS uint64) (units int, nextMS int64, err error) {
	from, end := maxPlace(*cursor, g.retry.from), uint64(finalPlaces)
	if base == finalPlaces {
		from, end = maxPlace(*cursor, claimPlace{due: finalPlaces}), finalPlaces+turnGroup
	}
	below := claimPlace{due: base + nowMS + 1}
	var late []claimable // they keep their places in the order, so the walk must not see them change
	next, err := tx.eachTurn(h, g, from, below, func(id ID, e pendingEntry) (bool, error) {
		if e.cid != 0 && e.time+g.retry.ackTimeoutMS <= nowMS {
			late = append(late, claimable{id: id, pending: e})
		}
		units++
		return units < timeoutsAtOnce, nil
	})
	if *cursor = below; next.less(below) {
		*cursor = next
	}
	for _, e := range late {
		err = keyspace.FirstError(err, tx.withdraw(h, g, e.id, e.pending))
	}
	if err != nil {
		return units, 0, err
	}
	atMS, err := tx.firstTurn(h, g, maxPlace(from, *cursor), end)
	if atMS != 0 {
		nextMS = atMS - int64(base%turnGroup)
	}
	return units, nextMS, err
}
