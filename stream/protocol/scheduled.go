package protocol

import (
	"bytes"
	"math"
	"strconv"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/lang/cron"
)

// The bounds of scheduled entries.
const (
	MaxDelayMS = 5 * YearMS
	YearMS     = 366 * 86_400_000
)

// The bounds of a repeating entry.
const (
	MinEveryMS      = 1000
	maxScheduleName = 256
)

// ValidScheduleName reports whether a repeating entry may have a name. A name must not look like a ticket.
func ValidScheduleName(name []byte) bool {
	return len(name) > 0 && len(name) <= maxScheduleName && name[0] != '@'
}

// Scheduled is the record of a scheduled entry.
//
//	+--------+-------------------------------------------+------------------------------------+---------------------------+
//	| u8 = 1 | TTLMS, EndMS, EveryMS, UntilMS: uvarints  | Name, Times: length uvarint, bytes | Entry; see AppendEntry    |
//	+--------+-------------------------------------------+------------------------------------+---------------------------+
type Scheduled struct {
	TTLMS uint64 // how long the entry lives after its promotion; zero: see EndMS
	EndMS uint64 // its deadline; zero: none
	Entry []byte

	Name    []byte // of a repeating entry; empty: it is promoted once
	EveryMS uint64 // its period; zero: see Times
	Times   []byte // a cron.Times
	UntilMS uint64 // no run is later (entries/promote.go); zero: it repeats for ever
}

const scheduledVersion = 1

// Encode returns the record of s.
func (s *Scheduled) Encode() []byte {
	b := keyspace.AppendUvarints([]byte{scheduledVersion}, s.TTLMS, s.EndMS, s.EveryMS, s.UntilMS)
	return append(wire.AppendBytes(wire.AppendBytes(b, s.Name), s.Times), s.Entry...)
}

// DecodeScheduled reads a record. The result shares no memory with b.
func DecodeScheduled(b []byte) (*Scheduled, error) {
	r := keyspace.NewReader(bytes.Clone(b))
	r.Require(r.U8() == scheduledVersion)
	s := &Scheduled{TTLMS: r.Uvarint(), EndMS: r.Uvarint(), EveryMS: r.Uvarint(), UntilMS: r.Uvarint(), Name: r.Bytes(), Times: r.Bytes()}
	s.Entry, r.Rest = r.Rest, nil
	return s, r.Err("scheduled entry", nil)
}

// Repeats reports whether s is a repeating entry of XSCHED SET.
func (s *Scheduled) Repeats() bool { return len(s.Name) > 0 }

// Expires reports whether the entry will have a deadline.
func (s *Scheduled) Expires() bool { return s.TTLMS != 0 || s.EndMS != 0 }

// Valid reports whether XADD or XSCHED could have made s.
func (s *Scheduled) Valid() bool {
	words, err := EntryWords(s.Entry)
	switch {
	case err != nil || len(words) == 0 || len(words) > 2*MaxEntryFields || max(s.TTLMS, s.EndMS, s.UntilMS) > math.MaxInt64:
		return false
	case !s.Repeats():
		return true
	case len(s.Times) > 0:
		_, err = cron.Decode(s.Times)
		return err == nil && s.EveryMS == 0 && ValidScheduleName(s.Name)
	}
	return s.EveryMS >= MinEveryMS && s.EveryMS <= YearMS && ValidScheduleName(s.Name)
}

// Runs returns the last time of a repeating entry from dueMS to nowMS, and the first one after nowMS; zero if none comes.
// With EVERY 10s, a ticket for 20 s and nowMS at 47 s, they are 40 s and 50 s.
func (s *Scheduled) Runs(dueMS, nowMS int64) (lastMS, nextMS int64, err error) {
	until := int64(math.MaxInt64)
	if s.UntilMS != 0 {
		until = int64(s.UntilMS)
	}
	nowMS = max(min(nowMS, until), dueMS)
	if every := int64(s.EveryMS); every > 0 {
		lastMS = nowMS - (nowMS-dueMS)%every
		nextMS = lastMS + every
	} else {
		times, err := cron.Decode(s.Times)
		if err != nil {
			return 0, 0, err
		}
		lastMS, nextMS = times.Last(dueMS, nowMS), times.Next(nowMS)
	}
	if nextMS > until {
		nextMS = 0
	}
	return lastMS, nextMS, nil
}

// WithTime returns the words with which s is added for the time atMS. words are those of its entry.
func (s *Scheduled) WithTime(words [][]byte, atMS int64) [][]byte {
	if !s.Repeats() {
		return words
	}
	return append(words, []byte("_sched-name"), s.Name, []byte("_sched-at"), strconv.AppendInt(nil, atMS, 10))
}

// IsOverAt reports whether a time is after the UNTIL of s.
func (s *Scheduled) IsOverAt(atMS int64) bool { return s.UntilMS != 0 && uint64(atMS) > s.UntilMS }
