package state

import (
	"millrace/internal/format/timereset"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// If most clocks were ahead for a moment, the shard's time stands still until they have caught up. A reset sets it back to the
// clocks. Each kind of time in the state gets one of four treatments:
//
//	it never goes back      IDs, fences and mirror epochs come from Tx.PeakMS, and watermarks from IDs. Backups, the
//	                        causes of intents and the garbage of tiered storage follow the cut time, which the shard raises.
//	it goes on              The steady clock of RATE leaves the step out. So have ages and UNTIL until the reset (keyspace/steps.go).
//	it counts from now      Leases (pop/lease_reset.go), and deliveries, pauses, repeating entries, idempotent IDs, ages and
//	                        the agenda of streams (stream/reset.go). Short commands rewrite them after the reset.
//	it stays                Deadlines of keys and entries, and the times of delayed entries. The state does not know whether
//	                        a client has named them by a right clock, so it lets them come late and never early.

// ClockStepped says that nothing vouches for the last ms of the time up to atMS. It precedes the calls of a record. The shard
// remembers a step that is large enough for a reset, unless it has nothing to lose.
func (s *State) ClockStepped(b kv.Batch, atMS, ms int64) error {
	if ms < timereset.ProblemMS {
		return nil
	}
	if s.store.Sys == nil {
		if err := s.streams.Load(b); err != nil {
			return err
		}
	}
	if sys := s.store.Sys; sys.Keys > 0 {
		sys.Steps.Add(atMS, ms)
		sys.Dirty = true
	}
	return nil
}

// MayResetTime reports that s can go on after the shard's time was set back.
func (s *State) MayResetTime() bool { return true }

// ResetTime sets the shard's time back from fromMS to toMS. It precedes the calls of a record. It changes nothing and returns false
// while expired keys wait for their removal, because they would come back.
func (s *State) ResetTime(b kv.Batch, fromMS, toMS int64) (done bool, err error) {
	if s.store.Sys == nil {
		if err := s.streams.Load(b); err != nil {
			return false, err
		}
	}
	sys := s.store.Sys
	if sys.Deadlines.Due(fromMS) {
		return false, nil
	}
	if sys.CountsJumps {
		sys.JumpedMS -= fromMS - toMS
	}
	sys.Reset = keyspace.TimeReset{PeakMS: max(sys.Reset.PeakMS, fromMS), FromMS: max(sys.Reset.FromMS, fromMS), Leases: sys.Leases.Count > 0}
	sys.Steps.Revert(toMS)
	sys.Dirty = true
	return true, s.RaiseCutTime(b, fromMS)
}
