package entries

import (
	"bytes"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/lang/cron"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// A schedule stores the offsets of its zone, because replicas may have different zone files. When a country changes its rules, these
// offsets become wrong. So the schedule also names the zone and the version of the rules, and a leader with newer ones corrects it:
//
//	_OUTDATED 2026b "" ""         a read     finds "report" in jobs, with America/Vancouver of 2025c
//	_REZONE jobs report <times>   a record   stores the leader's offsets, and moves the next run
//
// A schedule from below level.SchedulesNameZones names no zone, and its offsets do not tell it: until 2026b, Vancouver had those of
// Los Angeles. It gets the name from its next XSCHED SET.

// _REZONE key name times: gives a schedule the offsets of a cron.Times, if they are of its zone and from newer rules. It answers
// 1 if it did, and otherwise 0.
var rezoneCmd = keyspace.Command{
	Name: "_rezone", Arity: 4, Flags: command.Write | command.Internal, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Group: "stream", Level: level.SchedulesNameZones,
	Summary: "Corrects a schedule by newer rules of its time zone.",
	Work:    retention.TrimWork,
	Run:     store.WithTx(runRezone),
}

func runRezone(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	offsets := protocol.DecodedTimes(argv[3])
	if offsets == nil || offsets.Zone == "" {
		return command.ErrSyntax, nil
	}
	h, refusal, err := tx.NamedStream(argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	ticket, s, err := FindScheduled(tx, h, argv[2])
	if err = keyspace.FirstError(err, tx.Step(RepeatUnits)); err != nil || s == nil {
		return resp.Int(0), err
	}
	old := s.OutdatedBy(offsets.Rules)
	if old == nil || old.Zone != offsets.Zone {
		return resp.Int(0), nil
	}
	if err := Unschedule(tx, h, ticket, s); err != nil {
		return resp.Value{}, err
	}
	times := old.WithZoneOf(offsets)
	s.Times = times.Encode()
	if !HasEnded(tx, ticket, s) {
		dueMS := times.Move(old, int64(ticket.MS), tx.NowMS)
		if s.IsOverAt(dueMS) {
			return resp.Int(1), nil
		}
		ticket.MS = uint64(dueMS)
	}
	return resp.Int(1), Schedule(tx, h, ticket, s)
}

// lacksLevelForZone reports whether s names its zone, which a node of the cluster may not be able to read.
func lacksLevelForZone(tx *store.Tx, s *protocol.Scheduled) bool {
	return tx.Level < level.SchedulesNameZones && cron.IsNamed(s.Times)
}

// LacksLevelForZones is lacksLevelForZone for the schedules in a payload, which may be nil.
func LacksLevelForZones(tx *store.Tx, payload *rdb.Stream) bool {
	return payload != nil && tx.Level < level.SchedulesNameZones && protocol.NamesZones(payload)
}

// The bounds of one _OUTDATED: the streams and schedules that it reads, and the bytes of the schedules.
const (
	outdatedItems = 2 * MaxRepeating
	outdatedBytes = 4 << 20
)

// _OUTDATED rules position name: finds schedules whose zone has older rules than these. It answers
// [position, name, [[key, name, zone], …]]. The first two elements are the arguments of the next page. They are empty for the
// first page, and after the last one.
//
// Each stream with a schedule is on the agenda, so no other key is read. A stream that moves on the agenda between two pages
// may be missed, so the caller repeats the search from time to time.
var outdatedCmd = keyspace.Command{
	Name: "_outdated", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.SchedulesNameZones,
	Summary: "Finds schedules with outdated rules of their time zone.",
	Run:     store.WithTx(runOutdated),
}

// outdatedSearch collects one page of _OUTDATED.
type outdatedSearch struct {
	tx      *store.Tx
	rules   string
	mirrors []protocol.Mirror
	room    store.PageRoom
	found   []resp.Value

	full     bool   // the page has ended at position and name
	position []byte // the key in the agenda at which the search is
	name     []byte // the schedules of that stream before this one are done
}

func runOutdated(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	sys, err := tx.System()
	if err != nil {
		return resp.Value{}, err
	}
	s := outdatedSearch{tx: tx, rules: string(argv[1]), position: argv[2], name: argv[3], room: store.PageRoom{Items: outdatedItems, Bytes: outdatedBytes}}
	if s.mirrors, err = store.LoadMirrors(tx.KV, tx.FirstSlot); err != nil {
		return resp.Value{}, err
	}
	for slot := int(tx.FirstSlot); slot <= int(tx.LastSlot) && sys.Agenda.Count > 0; slot = kv.NextSection(slot) {
		if err := s.section(keyspace.TimeBounds(uint16(slot), kv.SystemAgenda, sys.Agenda.FirstMS)); err != nil {
			return resp.Value{}, err
		}
		if s.full {
			return resp.Array(resp.Bulk(s.position), resp.BulkString(string(s.name)), resp.Array(s.found...)), nil
		}
	}
	return resp.Array(resp.BulkString(""), resp.BulkString(""), resp.Array(s.found...)), nil
}

// section searches the part of the agenda from lo to hi, as far as it is not done.
func (s *outdatedSearch) section(lo, hi []byte) error {
	if bytes.Compare(s.position, hi) >= 0 {
		return nil
	}
	if bytes.Compare(s.position, lo) > 0 {
		lo = s.position
	}
	return s.tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		if !bytes.Equal(key, s.position) {
			s.position, s.name = bytes.Clone(key), nil
		}
		if s.full = !s.room.Take(0); s.full {
			return false, nil
		}
		_, name := keyspace.TimeOfKey(s.position)
		k, err := s.tx.ReadKey(name)
		if err == nil && k != nil {
			err = s.stream(store.HeadOf(k))
		}
		return !s.full, err
	})
}

func (s *outdatedSearch) stream(h *store.Head) error {
	if h.Sched.Repeating == 0 || s.rests(h) {
		return nil
	}
	prefix := h.NamedKey(store.KindRepeating, nil)
	return s.tx.Scan(h.NamedKey(store.KindRepeating, s.name), keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		s.name = bytes.Clone(key[len(prefix):])
		_, one, err := FindScheduled(s.tx, h, s.name)
		if err != nil || one == nil {
			return true, err
		}
		if times := one.OutdatedBy(s.rules); times != nil {
			s.found = append(s.found, resp.Array(resp.Bulk(h.Name), resp.Bulk(one.Name), resp.BulkString(times.Zone)))
		}
		if s.full = !s.room.Take(len(one.Entry) + len(one.Times)); s.full {
			s.name = append(s.name, 0) // the first name after it
		}
		return !s.full, nil
	})
}

// rests reports whether the schedules of h do not run here yet. Those of a mirror's copy follow their source.
func (s *outdatedSearch) rests(h *store.Head) bool {
	mirrored := slices.ContainsFunc(s.mirrors, func(m protocol.Mirror) bool { return m.Holds() && m.Covers(h.Name) })
	return mirrored || h.IsDraft()
}
