package inspect

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/format/timereset"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

const (
	// lateStreams bounds the streams of the agenda that _LATE reads.
	lateStreams = 20_000
	// lateNameBytes bounds a name in its answer.
	lateNameBytes = 200
)

// _LATE: answers the JSON of a timereset.Late.
var lateCmd = keyspace.Command{
	Name: "_late", Arity: 1, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.TimeResets,
	Summary: "Tells which deadlines a reset of the shard's time keeps.",
	Run:     store.WithTx(runLate),
}

// lateSurvey collects the answer of _LATE.
type lateSurvey struct {
	timereset.Late
	tx      *store.Tx
	streams int // that were read
}

func runLate(tx *store.Tx, _ [][]byte) (resp.Value, error) {
	sys, err := tx.System()
	if err != nil {
		return resp.Value{}, err
	}
	s := lateSurvey{Keys: sys.Deadlines.Count, First: []timereset.Deadline{}, tx: tx}
	for slot := int(tx.FirstSlot); slot <= int(tx.LastSlot); slot = kv.NextSection(slot) {
		if err := keyspace.FirstError(s.keys(uint16(slot), &sys.Deadlines), s.agenda(uint16(slot), &sys.Agenda)); err != nil {
			return resp.Value{}, err
		}
	}
	b, err := json.Marshal(s.Late)
	return resp.Bulk(b), err
}

// keys notes the first deadlines of the keys of a section.
func (s *lateSurvey) keys(section uint16, all *keyspace.TimeIndex) error {
	if all.Count == 0 {
		return nil
	}
	lo, hi := keyspace.TimeBounds(section, kv.SystemExpiry, all.FirstMS)
	return s.tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		atMS, name := keyspace.TimeOfKey(key)
		return s.note(name, "key expires", atMS), nil
	})
}

// agenda counts the delayed and the expiring entries of a section. Their streams are all on the agenda.
func (s *lateSurvey) agenda(section uint16, all *keyspace.TimeIndex) error {
	if all.Count == 0 || s.Partial {
		return nil
	}
	lo, hi := keyspace.TimeBounds(section, kv.SystemAgenda, all.FirstMS)
	return s.tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		if s.Partial = s.streams == lateStreams; s.Partial {
			return false, nil
		}
		s.streams++
		_, name := keyspace.TimeOfKey(key)
		k, err := s.tx.ReadKey(bytes.Clone(name))
		if err != nil || k == nil {
			return true, err
		}
		return true, s.stream(store.HeadOf(k))
	})
}

func (s *lateSurvey) stream(h *store.Head) error {
	if h.Ends.Count > 0 {
		s.Expiring += h.Ends.Count
		s.note(h.RootName(), "entry expires", h.Ends.First.AtMS)
	}
	if h.Sched.Count == h.Sched.Repeating {
		return nil
	}
	s.Delayed += h.Sched.Count - h.Sched.Repeating
	return s.tx.EachScheduled(h, streamid.ID{}, func(ticket streamid.ID, record []byte) (bool, error) {
		entry, err := protocol.DecodeScheduled(record)
		if err != nil || entry.Repeats() {
			return true, err
		}
		s.note(h.RootName(), "delayed entry comes", int64(ticket.MS))
		return false, nil
	})
}

// note keeps a deadline if it is among the first so far, and reports whether it is.
func (s *lateSurvey) note(name []byte, what string, atMS int64) bool {
	i, _ := slices.BinarySearchFunc(s.First, atMS+1, func(d timereset.Deadline, ms int64) int { return cmp.Compare(d.AtMS, ms) })
	if i == timereset.MaxFirst {
		return false
	}
	db := database.Of(name)
	d := timereset.Deadline{DB: int(db), Key: command.Printable(db.Name(name), lateNameBytes), What: what, AtMS: atMS}
	s.First = slices.Insert(s.First, i, d)
	s.First = s.First[:min(len(s.First), timereset.MaxFirst)]
	return true
}
