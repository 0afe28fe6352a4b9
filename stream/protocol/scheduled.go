package protocol

import (
	"bytes"
	"fmt"
	"math"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/lang/cron"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// The bounds of scheduled entries.
const (
	MaxDelayMS = 5 * YearMS
	YearMS     = 366 * 86_400_000
)

// Scheduled is the record of a scheduled entry.
//
//	+--------+-------------------------------------------+------------------------------------+---------------------------+
//	| u8 = 1 | TTLMS, EndMS, EveryMS, UntilMS: uvarints  | name, times: length uvarint, bytes | entry (store/entry.go)        |
//	+--------+-------------------------------------------+------------------------------------+---------------------------+
type Scheduled struct {
	TTLMS uint64 // how long the entry lives after its promotion; zero: see EndMS
	EndMS uint64 // its deadline; zero: none
	Entry []byte

	Name    []byte // of a repeating entry; empty: it is promoted once
	EveryMS uint64 // its period; zero: see times
	Times   []byte // a cron.Times
	UntilMS uint64 // no run is later (entries/scheduled.go); zero: it repeats for ever
}

const scheduledVersion = 1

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

func (s *Scheduled) Repeats() bool { return len(s.Name) > 0 }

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

// Runs returns the last time of a repeating entry from DueMS to nowMS, and the first one after nowMS; zero if none comes.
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

// ParseTicket reads a ticket, and reports whether word is one.
func ParseTicket(word []byte) (streamid.ID, bool) {
	text, marked := bytes.CutPrefix(word, []byte("@"))
	ticket, ok := ParseID(text, 0)
	return ticket, marked && ok
}

// TicketMark is set in the number of a ticket that stands in place of an ID, in the record of an idempotent ID.
const TicketMark = 1 << 63

// delayArg is the option DELAY or AT of XADD.
type delayArg struct {
	given, relative bool
	ms              int64
	Index           int // of the option in argv, also if its value was refused; zero: there is none
}

var (
	ErrDelay        = resp.Err("ERR invalid delay in 'xadd' command")
	errDelayOnlyNew = resp.Err("ERR syntax error, DELAY and AT can be used only with auto-generated IDs")
	errDelayMixed   = resp.Err("ERR syntax error, DELAY and AT cannot be combined with MAXLEN, MINID or IFLAST")
)

// option reads DELAY or AT at argv[i] and returns the index of its last word, or i-1 when there is neither.
func (d *delayArg) option(argv [][]byte, i int) (int, *resp.Value) {
	relative := command.IsWord(argv[i], "DELAY")
	if i+1 >= len(argv) || !relative && !command.IsWord(argv[i], "AT") {
		return i - 1, nil
	}
	if d.given {
		return i, detail.Unexpected(command.ErrSyntax, argv[i])
	}
	d.Index = i
	parse := command.ParseInt
	if relative {
		parse = ParseDuration
	}
	ms, ok := parse(argv[i+1])
	switch {
	case !ok || ms < 0:
		return i, detail.Got(ErrDelay, argv[i+1])
	case relative && ms > MaxDelayMS:
		return i, RefuseValue(ErrDelay, "DELAY", argv[i+1])
	}
	*d = delayArg{true, relative, ms, i}
	return i + 1, nil
}

// DueMS returns when the entry is to be added. Without the option that is zero.
func (d *delayArg) DueMS(nowMS int64) int64 {
	if d.relative {
		return nowMS + d.ms
	}
	return d.ms
}

// WithTime returns the words with which s is added for the time AtMS. words are those of its entry.
func (s *Scheduled) WithTime(words [][]byte, atMS int64) [][]byte {
	if !s.Repeats() {
		return words
	}
	return append(words, []byte("_sched-name"), s.Name, []byte("_sched-at"), strconv.AppendInt(nil, atMS, 10))
}

// IsOverAt reports whether a time is after the UNTIL of s.
func (s *Scheduled) IsOverAt(atMS int64) bool { return s.UntilMS != 0 && uint64(atMS) > s.UntilMS }

// The bounds of a repeating entry.
const (
	MinEveryMS      = 1000
	maxScheduleName = 256
)

func ValidScheduleName(name []byte) bool {
	return len(name) > 0 && len(name) <= maxScheduleName && name[0] != '@'
}

// The entries that one XSCHED LIST or CANCEL is about.
const (
	defaultSchedCount = 100
	MaxSchedCount     = 1000
)

var (
	errSchedCount = resp.Err(fmt.Sprintf("ERR COUNT must be between 1 and %d", MaxSchedCount))
	errTicket     = resp.Err("ERR AFTER needs a ticket, such as @1733000060000-7")
)

// SchedListArgs holds the options of XSCHED LIST.
type SchedListArgs struct {
	Count int64
	After streamid.ID
	Only  []byte // a ticket or a name; nil: all entries
	Full  bool
}

// ParseSchedListAt reads the options of XSCHED LIST. ONLY and FULL exist from level 3 on.
func ParseSchedListAt(active uint8, words [][]byte) (a SchedListArgs, refusal *resp.Value) {
	a.Count = defaultSchedCount
	for len(words) > 0 {
		var ok bool
		used := 2
		switch {
		case len(words) > 1 && command.IsWord(words[0], "COUNT"):
			if a.Count, ok = command.ParseInt(words[1]); !ok || a.Count < 1 || a.Count > MaxSchedCount {
				return a, detail.Got(errSchedCount, words[1])
			}
		case len(words) > 1 && command.IsWord(words[0], "AFTER"):
			if a.After, ok = ParseTicket(words[1]); !ok {
				return a, detail.Got(errTicket, words[1])
			}
		case len(words) > 1 && command.IsWord(words[0], "ONLY") && active >= level.Three:
			a.Only = append([]byte{}, words[1]...)
		case command.IsWord(words[0], "FULL") && active >= level.Three:
			a.Full, used = true, 1
		case command.IsWord(words[0], "COUNT"), command.IsWord(words[0], "AFTER"), command.IsWord(words[0], "ONLY"):
			return a, detail.NoValue(command.ErrSyntax, words[0])
		default:
			return a, detail.Unexpected(command.ErrSyntax, words[0])
		}
		words = words[used:]
	}
	return a, nil
}
