package streams

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
)

// A step of the clock can carry a repeating entry past its UNTIL. The step may be right, so the entry comes no more. But it may be
// wrong, so the schedule stays for a while under a ticket after its UNTIL, and a reset of the time revives it (core_reset.go).

// hasEnded reports whether s only waits for a reset under this ticket.
func (tx *Tx) hasEnded(ticket ID, s *scheduled) bool {
	return tx.Level >= level.AgesOutlastSteps && s.isOverAt(int64(ticket.MS))
}

// isOverAt reports whether a time is after the UNTIL of s.
func (s *scheduled) isOverAt(atMS int64) bool { return s.untilMS != 0 && uint64(atMS) > s.untilMS }

// keptUntilMS returns the time of that ticket for a repeating entry that has no further run, or zero if it is over by any clock.
func (tx *Tx) keptUntilMS(s *scheduled) int64 {
	lagMS, waitEndMS := tx.state.Sys.Steps.Lag(tx.NowMS, keyspace.StepWaitMS)
	untilMS := int64(min(s.untilMS, maxTicketPart-1))
	if lagMS == 0 || untilMS+lagMS <= tx.NowMS {
		return 0
	}
	return max(min(waitEndMS, untilMS+lagMS), untilMS+1)
}
