package protocol

import (
	"bytes"
	"slices"

	"millrace/internal/lang/cron"
	"millrace/stream/rdb"
)

// DecodedTimes returns the cron.Times in b, or nil if there are none.
func DecodedTimes(b []byte) *cron.Times {
	times, _ := cron.Decode(b)
	return times
}

// OutdatedBy returns the times of s if they name a zone, and rules are newer than theirs. Otherwise it returns nil.
func (s *Scheduled) OutdatedBy(rules string) *cron.Times {
	times := DecodedTimes(s.Times)
	if times == nil || times.Zone == "" || !cron.Newer(rules, times.Rules) {
		return nil
	}
	return times
}

// continuing returns the times of s and of old if they differ only in the name or the rules of their zone. Otherwise it returns nil.
func (s *Scheduled) continuing(old *Scheduled) (times, oldTimes *cron.Times) {
	namesZone := cron.IsNamed(s.Times) || cron.IsNamed(old.Times)
	if !namesZone || bytes.Equal(s.Times, old.Times) {
		return nil, nil
	}
	times, oldTimes = DecodedTimes(s.Times), DecodedTimes(old.Times)
	if times == nil || oldTimes == nil || !times.Continues(oldTimes) {
		return nil, nil
	}
	return times, oldTimes
}

// Succeed prepares s, which XSCHED SET stores in place of old. If s brings other rules for the same times, rezoned is true, and movedMS
// is the new time of the run that old has at dueMS. If the rules of old are newer, s takes them, so that no router undoes a correction.
func (s *Scheduled) Succeed(old *Scheduled, dueMS, nowMS int64) (movedMS int64, rezoned bool) {
	s.keepNewerRules(old)
	times, oldTimes := s.continuing(old)
	if times == nil {
		return dueMS, false
	}
	return times.Move(oldTimes, dueMS, nowMS), true
}

// keepNewerRules gives s the offsets of old if those are of its zone and from newer rules. The expressions may differ.
func (s *Scheduled) keepNewerRules(old *Scheduled) {
	if !cron.IsNamed(old.Times) || bytes.Equal(s.Times, old.Times) {
		return
	}
	oldTimes := DecodedTimes(old.Times)
	if oldTimes == nil {
		return
	}
	if times := s.OutdatedBy(oldTimes.Rules); times != nil && times.Zone == oldTimes.Zone {
		s.Times = times.WithZoneOf(oldTimes).Encode()
	}
}

// Redeclares reports whether s and old come from the same XSCHED SET, perhaps under different rules.
func (s *Scheduled) Redeclares(old *Scheduled) bool {
	same := *s
	if times, _ := s.continuing(old); times != nil {
		same.Times = old.Times
	}
	return bytes.Equal(same.Encode(), old.Encode())
}

// NamesZones reports whether a payload has a schedule that a cluster below level.SchedulesNameZones refuses.
func NamesZones(payload *rdb.Stream) bool {
	return slices.ContainsFunc(payload.Scheduled, func(e rdb.Scheduled) bool {
		s, err := DecodeScheduled(e.Record)
		return err == nil && cron.IsNamed(s.Times)
	})
}

// DropZoneNames makes NamesZones false for a valid payload. The schedules keep their times.
func DropZoneNames(payload *rdb.Stream) {
	for i, e := range payload.Scheduled {
		s, err := DecodeScheduled(e.Record)
		if err != nil {
			continue // RESTORE refuses it
		}
		if times := DecodedTimes(s.Times); times != nil {
			times.Zone = ""
			s.Times = times.Encode()
			payload.Scheduled[i].Record = s.Encode()
		}
	}
}

// SameSchedule reports whether two records of a payload come from the same XSCHED SET, perhaps under different rules.
func SameSchedule(a, b []byte) bool {
	one, errOne := DecodeScheduled(a)
	other, errOther := DecodeScheduled(b)
	return errOne == nil && errOther == nil && (one.Redeclares(other) || other.Redeclares(one))
}
