package streams

import (
	"bytes"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The bounds of one _OUTDATED: the streams and schedules that it reads, and the bytes of the schedules.
const (
	outdatedItems = 2 * maxRepeating
	outdatedBytes = 4 << 20
)

// _OUTDATED rules position name: finds schedules whose zone has older rules than these; see queue_zones.go. It answers
// [position, name, [[key, name, zone], …]]. The first two elements are the arguments of the next page. They are empty for the
// first page, and after the last one.
//
// Each stream with a schedule is on the agenda, so no other key is read. A stream that moves on the agenda between two pages
// may be missed, so the caller repeats the search from time to time.
var outdatedCmd = keyspace.Command{
	Command: command.Command{
		Name: "_outdated", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.SchedulesNameZones,
		Summary: "Finds schedules with outdated rules of their time zone.",
	},
	Run: withTx(runOutdated),
}

// outdatedSearch collects one page of _OUTDATED.
type outdatedSearch struct {
	tx      *Tx
	rules   string
	mirrors []Mirror
	room    pageRoom
	found   []resp.Value

	full     bool   // the page has ended at position and name
	position []byte // the key in the agenda at which the search is
	name     []byte // the schedules of that stream before this one are done
}

func runOutdated(tx *Tx, argv [][]byte) (resp.Value, error) {
	sys, err := tx.System()
	if err != nil {
		return resp.Value{}, err
	}
	s := outdatedSearch{tx: tx, rules: string(argv[1]), position: argv[2], name: argv[3], room: pageRoom{items: outdatedItems, bytes: outdatedBytes}}
	if s.mirrors, err = loadMirrors(tx.KV, tx.FirstSlot); err != nil {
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
		if s.full = !s.room.take(0); s.full {
			return false, nil
		}
		_, name := keyspace.TimeOfKey(s.position)
		k, err := s.tx.ReadKey(name)
		if err == nil && k != nil {
			err = s.stream(headOf(k))
		}
		return !s.full, err
	})
}

func (s *outdatedSearch) stream(h *Head) error {
	if h.sched.repeating == 0 || s.rests(h) {
		return nil
	}
	prefix := h.namedKey(kindRepeating, nil)
	return s.tx.Scan(h.namedKey(kindRepeating, s.name), keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		s.name = bytes.Clone(key[len(prefix):])
		_, one, err := s.tx.findScheduled(h, s.name)
		if err != nil || one == nil {
			return true, err
		}
		if times := one.outdatedBy(s.rules); times != nil {
			s.found = append(s.found, resp.Array(resp.Bulk(h.Name), resp.Bulk(one.name), resp.BulkString(times.Zone)))
		}
		if s.full = !s.room.take(len(one.entry) + len(one.times)); s.full {
			s.name = append(s.name, 0) // the first name after it
		}
		return !s.full, nil
	})
}

// rests reports whether the schedules of h do not run here yet. Those of a mirror's copy follow their source.
func (s *outdatedSearch) rests(h *Head) bool {
	mirrored := slices.ContainsFunc(s.mirrors, func(m Mirror) bool { return m.holds() && m.Covers(h.Name) })
	return mirrored || h.isDraft()
}
