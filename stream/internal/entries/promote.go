package entries

import (
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// _DUE promotes the scheduled entries of a stream in the order of their tickets. It stops at the first one that is not due, that the
// stream cannot take, or that must wait for the ancestors of a partition. It passes over an entry whose key is in another partition
// by now, and hands that entry over (handover.go).

const (
	// PromotePauseMS is the time after which a promotion to a full stream or onto full disks is tried again.
	PromotePauseMS = 1000
	// RepeatUnits are the units for finding the times of a repeating entry.
	RepeatUnits = 16
)

// Promote is the duty that adds scheduled entries to their stream, in the order of their tickets.
func Promote(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	if h.Sched.Count > 0 && promotionWaits(h) { // the end of the wait wakes it
		return 0, tx.NowMS + store.MirroredPauseMS, nil
	}
	before, first := tx.Spent, streamid.Max // of the tickets that stay
	refused := false
	var moved handover
	var waitsUntilMS int64 // for the ancestors of a partition
	if max(h.Sched.First.MS, h.Sched.StuckUntilMS) <= uint64(tx.NowMS) {
		h.Sched.StuckUntilMS = 0
		err = tx.EachScheduled(h, streamid.ID{}, func(ticket streamid.ID, record []byte) (bool, error) {
			ok, err := ticket.MS <= uint64(tx.NowMS) && tx.Spent-before < most, error(nil)
			if ok {
				waitsUntilMS, err = awaitAncestors(tx, h, ticket)
				ok = waitsUntilMS == 0 && err == nil
			}
			if ok {
				if p, elsewhere, err := MovedTo(tx, h, record); elsewhere || err != nil {
					first = streamid.Lesser(first, ticket)
					return !tx.NoSpace && moved.add(p, ticket, record), keyspace.FirstError(err, tx.StepWrite(len(record)))
				}
				ok, err = MayPromote(tx, h, ticket, record)
				refused = !ok
			}
			if !ok {
				first = streamid.Lesser(first, ticket)
				return false, err
			}
			again, err := PromoteOne(tx, h, ticket, record)
			first = streamid.Lesser(first, again)
			return true, err
		})
		if h.Sched.Count > 0 {
			h.Sched.First = first
			if tx.NoSpace && first.MS <= uint64(tx.NowMS) {
				h.Sched.StuckUntilMS = uint64(tx.NowMS + PromotePauseMS)
			}
		}
		err = keyspace.FirstError(beginHandover(tx, h, &moved), err)
	}
	switch {
	case h.Sched.Count == 0:
	case waitsUntilMS != 0: // their answer wakes it
		nextMS = waitsUntilMS
	case tx.MayAppend(h) || tx.NoSpace || !refused && tx.Level >= level.DueEntriesDoNotPause:
		nextMS = max(int64(max(h.Sched.First.MS, h.Sched.StuckUntilMS)), tx.NowMS)
	default:
		nextMS = max(int64(h.Sched.First.MS), tx.NowMS+PromotePauseMS)
	}
	return tx.Spent - before, nextMS, err
}

// MayPromote reports whether h takes a scheduled entry now.
func MayPromote(tx *store.Tx, h *store.Head, ticket streamid.ID, record []byte) (bool, error) {
	return retention.TakesOwnEntry(tx, h, func() ([][]byte, error) {
		s, err := protocol.DecodeScheduled(record)
		if err != nil {
			return nil, err
		}
		words, err := protocol.EntryWords(s.Entry)
		return s.WithTime(words, int64(ticket.MS)), err
	})
}

// PromoteOne adds a scheduled entry to h. It returns the next ticket of the entry, or streamid.Max if there is none. A repeating
// entry is added once for all times that it has missed.
func PromoteOne(tx *store.Tx, h *store.Head, ticket streamid.ID, record []byte) (again streamid.ID, err error) {
	s, err := protocol.DecodeScheduled(record)
	if err != nil {
		return streamid.Max, err
	}
	words, err := protocol.EntryWords(s.Entry)
	if err = keyspace.FirstError(err, Unschedule(tx, h, ticket, s)); err != nil {
		return streamid.Max, err
	}
	if again = streamid.Max; s.Repeats() {
		lastMS, nextMS, err := s.Runs(int64(ticket.MS), tx.NowMS)
		if nextMS == 0 && err == nil {
			nextMS = keptUntilMS(tx, s)
		}
		if nextMS != 0 {
			again = streamid.ID{MS: uint64(nextMS), Seq: ticket.Seq}
			err = Schedule(tx, h, again, s)
		}
		if err = keyspace.FirstError(err, tx.Step(RepeatUnits)); err != nil {
			return streamid.Max, err
		}
		if HasEnded(tx, ticket, s) {
			return again, nil
		}
		words = s.WithTime(words, lastMS)
	}
	return again, AppendScheduled(tx, h, s, words)
}

// AppendScheduled adds the entry of s to h, with these words.
func AppendScheduled(tx *store.Tx, h *store.Head, s *protocol.Scheduled, words [][]byte) error {
	endMS := s.EndMS
	if s.TTLMS != 0 {
		endMS = min(uint64(tx.NowMS)+s.TTLMS, math.MaxInt64)
	}
	tx.Count(protocol.Promoted, 1)
	return AppendOwn(tx, h, h.Name, words, int64(endMS))
}

// promotionWaits reports whether h must promote nothing for now: it has a handover under way, or it is an origin whose partitions are not
// open yet.
func promotionWaits(h *store.Head) bool {
	return h.IsPartition() && (!h.Part.Family.Handed.IsZero() || h.Part.Phase == store.PhaseClosed)
}

// A step of the clock can carry a repeating entry past its UNTIL. The step may be right, so the entry comes no more. But it may be
// wrong, so the schedule stays for a while under a ticket after its UNTIL, and a reset of the time revives it (stream/reset.go).

// HasEnded reports whether s only waits for a reset under this ticket.
func HasEnded(tx *store.Tx, ticket streamid.ID, s *protocol.Scheduled) bool {
	return tx.Level >= level.AgesOutlastSteps && s.IsOverAt(int64(ticket.MS))
}

// keptUntilMS returns the time of that ticket for a repeating entry that has no further run, or zero if it is over by any clock.
func keptUntilMS(tx *store.Tx, s *protocol.Scheduled) int64 {
	lagMS, waitEndMS := tx.State.Sys.Steps.Lag(tx.NowMS, keyspace.StepWaitMS)
	untilMS := int64(min(s.UntilMS, MaxTicketPart-1))
	if lagMS == 0 || untilMS+lagMS <= tx.NowMS {
		return 0
	}
	return max(min(waitEndMS, untilMS+lagMS), untilMS+1)
}
