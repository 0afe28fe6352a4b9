package streams

import (
	"bytes"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/cron"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

// A schedule stores the offsets of its zone, because replicas may have different zone files. When a country changes its rules, these
// offsets become wrong. So the schedule also names the zone and the version of the rules, and a leader with newer ones corrects it:
//
//	_OUTDATED 2026b "" ""         a read     finds "report" in jobs, with America/Vancouver of 2025c (queue_zones_outdated.go)
//	_REZONE jobs report <times>   a record   stores the leader's offsets, and moves the next run
//
// A schedule from below level.SchedulesNameZones names no zone, and its offsets do not tell it: until 2026b, Vancouver had those of
// Los Angeles. It gets the name from its next XSCHED SET.

// _REZONE key name times: gives a schedule the offsets of a cron.Times, if they are of its zone and from newer rules. It answers
// 1 if it did, and otherwise 0.
var rezoneCmd = keyspace.Command{
	Command: command.Command{
		Name: "_rezone", Arity: 4, Flags: command.Write | command.Internal, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Group: "stream", Level: level.SchedulesNameZones,
		Summary: "Corrects a schedule by newer rules of its time zone.",
	},
	Work: trimWork,
	Run:  withTx(runRezone),
}

func runRezone(tx *Tx, argv [][]byte) (resp.Value, error) {
	offsets := decodedTimes(argv[3])
	if offsets == nil || offsets.Zone == "" {
		return command.ErrSyntax, nil
	}
	h, refusal, err := tx.namedStream(argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	ticket, s, err := tx.findScheduled(h, argv[2])
	if err = keyspace.FirstError(err, tx.Step(repeatUnits)); err != nil || s == nil {
		return resp.Int(0), err
	}
	old := s.outdatedBy(offsets.Rules)
	if old == nil || old.Zone != offsets.Zone {
		return resp.Int(0), nil
	}
	if err := tx.unschedule(h, ticket, s); err != nil {
		return resp.Value{}, err
	}
	times := old.WithZoneOf(offsets)
	s.times = times.Encode()
	if !tx.hasEnded(ticket, s) {
		dueMS := times.Move(old, int64(ticket.MS), tx.NowMS)
		if s.isOverAt(dueMS) {
			return resp.Int(1), nil
		}
		ticket.MS = uint64(dueMS)
	}
	return resp.Int(1), tx.schedule(h, ticket, s)
}

// decodedTimes returns the cron.Times in b, or nil if there are none.
func decodedTimes(b []byte) *cron.Times {
	times, _ := cron.Decode(b)
	return times
}

// outdatedBy returns the times of s if they name a zone, and rules are newer than theirs. Otherwise it returns nil.
func (s *scheduled) outdatedBy(rules string) *cron.Times {
	times := decodedTimes(s.times)
	if times == nil || times.Zone == "" || !cron.Newer(rules, times.Rules) {
		return nil
	}
	return times
}

// continuing returns the times of s and of old if they differ only in the name or the rules of their zone. Otherwise it returns nil.
func (s *scheduled) continuing(old *scheduled) (times, oldTimes *cron.Times) {
	namesZone := cron.IsNamed(s.times) || cron.IsNamed(old.times)
	if !namesZone || bytes.Equal(s.times, old.times) {
		return nil, nil
	}
	times, oldTimes = decodedTimes(s.times), decodedTimes(old.times)
	if times == nil || oldTimes == nil || !times.Continues(oldTimes) {
		return nil, nil
	}
	return times, oldTimes
}

// succeed prepares s, which XSCHED SET stores in place of old. If s brings other rules for the same times, rezoned is true, and movedMS
// is the new time of the run that old has at dueMS. If the rules of old are newer, s takes them, so that no router undoes a correction.
func (s *scheduled) succeed(old *scheduled, dueMS, nowMS int64) (movedMS int64, rezoned bool) {
	s.keepNewerRules(old)
	times, oldTimes := s.continuing(old)
	if times == nil {
		return dueMS, false
	}
	return times.Move(oldTimes, dueMS, nowMS), true
}

// keepNewerRules gives s the offsets of old if those are of its zone and from newer rules. The expressions may differ.
func (s *scheduled) keepNewerRules(old *scheduled) {
	if !cron.IsNamed(old.times) || bytes.Equal(s.times, old.times) {
		return
	}
	oldTimes := decodedTimes(old.times)
	if oldTimes == nil {
		return
	}
	if times := s.outdatedBy(oldTimes.Rules); times != nil && times.Zone == oldTimes.Zone {
		s.times = times.WithZoneOf(oldTimes).Encode()
	}
}

// redeclares reports whether s and old come from the same XSCHED SET, perhaps under different rules.
func (s *scheduled) redeclares(old *scheduled) bool {
	same := *s
	if times, _ := s.continuing(old); times != nil {
		same.times = old.times
	}
	return bytes.Equal(same.encode(), old.encode())
}

// lacksLevelForZone reports whether s names its zone, which a node of the cluster may not be able to read.
func (tx *Tx) lacksLevelForZone(s *scheduled) bool {
	return tx.Level < level.SchedulesNameZones && cron.IsNamed(s.times)
}

// lacksLevelForZones is lacksLevelForZone for the schedules in a payload, which may be nil.
func (tx *Tx) lacksLevelForZones(payload *rdb.Stream) bool {
	return payload != nil && tx.Level < level.SchedulesNameZones && NamesZones(payload)
}

// NamesZones reports whether a payload has a schedule that a cluster below level.SchedulesNameZones refuses.
func NamesZones(payload *rdb.Stream) bool {
	return slices.ContainsFunc(payload.Scheduled, func(e rdb.Scheduled) bool {
		s, err := decodeScheduled(e.Record)
		return err == nil && cron.IsNamed(s.times)
	})
}

// DropZoneNames makes NamesZones false for a valid payload. The schedules keep their times.
func DropZoneNames(payload *rdb.Stream) {
	for i, e := range payload.Scheduled {
		s, err := decodeScheduled(e.Record)
		if err != nil {
			continue // RESTORE refuses it
		}
		if times := decodedTimes(s.times); times != nil {
			times.Zone = ""
			s.times = times.Encode()
			payload.Scheduled[i].Record = s.encode()
		}
	}
}

// SameSchedule reports whether two records of a payload come from the same XSCHED SET, perhaps under different rules.
func SameSchedule(a, b []byte) bool {
	one, errOne := decodeScheduled(a)
	other, errOther := decodeScheduled(b)
	return errOne == nil && errOther == nil && (one.redeclares(other) || other.redeclares(one))
}
