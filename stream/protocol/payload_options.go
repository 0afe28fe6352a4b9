package protocol

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/format/timeunit"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// A payload holds policies and scheduled entries as stored bytes. This file translates them to and from the words of
// commands, for tools that write them as text.

// Options are options of XCFGSET or XGROUP CFGSET with their values. Their names are in lower case, as XINFO has them.
type Options map[string]string

// Words returns names and values in turn, in the order of the names. Durations get their unit, so that no command refuses them.
func (o Options) Words() (words []string) {
	for _, name := range slices.Sorted(maps.Keys(o)) {
		words = append(words, name, timeunit.Explicit(name, o[name]))
	}
	return words
}

func (o Options) argv() (argv [][]byte) {
	for _, name := range slices.Sorted(maps.Keys(o)) {
		argv = append(argv, []byte(name), []byte(o[name]))
	}
	return argv
}

func refusalError(refusal *resp.Value) error {
	if refusal == nil {
		return nil
	}
	return errors.New(strings.TrimPrefix(string(refusal.Str), "ERR "))
}

// RetentionOf returns the options of XCFGSET by which s deletes or refuses entries, or is deleted itself.
func RetentionOf(s *rdb.Stream) Options {
	o := Options{}
	rules, _ := ParseRules(s.Policy) // dump.Export or SetRetention has written them
	for _, option := range copiedOptions {
		l := *option.Field(&rules)
		if n, set := l.Get(); set {
			o[strings.ToLower(option.Name)] = strconv.FormatUint(n, 10)
		} else if l == LimitOff {
			o[strings.ToLower(option.Name)] = "OFF"
		}
	}
	for _, name := range []string{"KEEPREF", "DELREF", "ACKED"} {
		if refs, _ := ParseRefPolicy([]byte(name)); rules.Refs == 1+refChoice(refs) {
			o["trim-refs"] = name
		}
	}
	if len(s.Compact) > 0 {
		o["compact"] = string(s.Compact)
	}
	return o
}

// SetRetention is the reverse of RetentionOf. It refuses the values that XCFGSET refuses.
func SetRetention(s *rdb.Stream, o Options) error {
	if len(o) == 0 {
		return nil
	}
	seconds, size, change, refusal := ParseCfgSet(o.argv())
	if refusal != nil {
		return refusalError(refusal)
	}
	if seconds != 0 || size != 0 {
		return errors.New("IDMP-DURATION and IDMP-MAXSIZE are no options of a retention")
	}
	var rules RuleSet
	if change.Apply(&rules); rules != (RuleSet{}) {
		s.Policy = rules.Append(nil)
	}
	if change.Compact != nil {
		s.Compact = []byte(*change.Compact)
	}
	return nil
}

// Retry is the retry policy and the filter of a group, with their state.
type Retry struct {
	Options                            Options
	Redeliveries, DeadLetters, DeadRun uint64                    // the counters; DeadRun is the one for DEAD-PAUSE
	Turns                              map[streamid.ID]NamedTurn // of the pending entries without an owner
}

// NamedTurn says what happens next to a pending entry without an owner.
type NamedTurn struct {
	State     string // "retry", or the reason for which the entry is spent: "timeout", "failed", "rejected" or "filter"
	AtMS      uint64 // from when on
	LastOwner int    // index of the consumer that has released the entry, or rdb.Nobody
}

var turnNames = [...]string{
	TurnRetry: "retry", TurnLast: "last", TurnTimedOut: "timeout", TurnFailed: "failed", TurnRejected: "rejected", TurnUnfiltered: ReasonUnfiltered,
}

// RetryOf returns the policy of g. It has no options if g has none.
func RetryOf(g *rdb.Group) Retry {
	p, turns, _ := ReadDumpedPolicy(g) // dump.Export or SetRetry has written it
	r := Retry{Options: p.Options(), Redeliveries: p.Redeliveries, DeadLetters: p.DeadLetters, DeadRun: p.DeadRun, Turns: map[streamid.ID]NamedTurn{}}
	for id, t := range turns {
		if t.State != TurnNone && int(t.State) < len(turnNames) {
			r.Turns[id] = NamedTurn{State: turnNames[t.State], AtMS: t.At, LastOwner: int(t.Owner) - 1}
		}
	}
	return r
}

// Options returns the options of XGROUP CFGSET that give a group the rules of p.
func (p *GroupRules) Options() Options {
	o := Options{}
	var pauses []string
	for _, ms := range p.BackoffMS {
		pauses = append(pauses, strconv.FormatUint(ms, 10))
	}
	for name, n := range map[string]uint64{"ack-timeout": p.AckTimeoutMS, "max-deliveries": p.MaxDeliveries, "dead-pause": p.DeadPause} {
		if n != 0 {
			o[name] = strconv.FormatUint(n, 10)
		}
	}
	for name, text := range map[string]string{"backoff": strings.Join(pauses, ","), "dead-letter": p.DeadLetter, "filter": p.Filter} {
		if text != "" {
			o[name] = text
		}
	}
	if p.Paused {
		o["paused"] = "YES"
	}
	p.Limits.addTo(o)
	return o
}

// SetRetry is the reverse of RetryOf, for a group of the stream at key that has all its pending entries. It refuses the
// values that XGROUP CFGSET refuses.
func SetRetry(key []byte, g *rdb.Group, r Retry) error {
	var rules GroupRules
	if len(r.Options) > 0 {
		if refusal := ParseGroupOptions(append([][]byte{nil, nil, key, g.Name}, r.Options.argv()...), &rules); refusal != nil {
			return refusalError(refusal)
		}
	}
	b := keyspace.AppendUvarints(rules.Append([]byte{DumpedPolicyVersion}), r.Redeliveries, r.DeadLetters, r.DeadRun)
	for _, p := range g.Pending {
		if p.Owner != rdb.Nobody {
			continue
		}
		t, has := r.Turns[p.ID]
		state := slices.Index(turnNames[:], t.State)
		if state < 0 || t.AtMS >= TurnGroup {
			return fmt.Errorf("the pending entry %v has the turn %.20q at %d, which is none", p.ID, t.State, t.AtMS)
		}
		if !has {
			t.LastOwner = rdb.Nobody
		}
		b = keyspace.AppendUvarints(append(b, byte(state)), t.AtMS, uint64(t.LastOwner+1))
	}
	g.Policy = b
	return nil
}

// Schedule is a delayed or a repeating entry.
type Schedule struct {
	Words [][]byte // fields and values in turn
	TTLMS uint64   // how long the entry lives once it is added; zero: see EndMS
	EndMS uint64   // its deadline; zero: none

	Name    []byte // of a repeating entry; empty: it is added once
	EveryMS uint64 // its period; zero: see Times
	Times   []byte // the compiled times of a cron expression, whose text is not stored
	UntilMS uint64 // zero: it repeats for ever
}

// ScheduleOf reads the record of a scheduled entry in a payload.
func ScheduleOf(record []byte) (Schedule, error) {
	s, err := DecodeScheduled(record)
	if err != nil {
		return Schedule{}, err
	}
	words, err := EntryWords(s.Entry)
	return Schedule{Words: words, TTLMS: s.TTLMS, EndMS: s.EndMS, Name: s.Name, EveryMS: s.EveryMS, Times: s.Times, UntilMS: s.UntilMS}, err
}

// Record is the reverse of ScheduleOf. It refuses an entry that neither XADD nor XSCHED could have made.
func (s Schedule) Record() ([]byte, error) {
	r := Scheduled{Entry: AppendEntry(nil, s.Words), TTLMS: s.TTLMS, EndMS: s.EndMS, Name: s.Name, EveryMS: s.EveryMS, Times: s.Times, UntilMS: s.UntilMS}
	if !r.Valid() {
		return nil, errors.New("neither XADD nor XSCHED takes a scheduled entry with this name, these times and these fields")
	}
	return r.Encode(), nil
}

// DumpedPolicyVersion begins the retry policy of a group in a payload.
//
// A payload of DUMP has the scheduled entries of a stream as their records. The retry policy of a group has this form:
//
//	+--------+------------+----------------------------------------------+-------------------------------------------------------+
//	| u8 = 1 | GroupRules | Redeliveries, DeadLetters, DeadRun: uvarints | of each entry without an owner: state u8, at uvarint, |
//	|        |            |                                              | place of its last owner from 1, or 0: uvarint         |
//	+--------+------------+----------------------------------------------+-------------------------------------------------------+
//
// The turns of the other pending entries follow from the rules.
const DumpedPolicyVersion = 1

// DumpedPolicy is the part of a group's retry policy that a payload holds.
type DumpedPolicy struct {
	GroupRules
	Redeliveries, DeadLetters, DeadRun uint64
}

// ReadDumpedPolicy reads the policy of a group in a payload, and the turns of its entries without an owner. It reports whether
// commands could have led to them. Without a policy, the result is empty.
func ReadDumpedPolicy(g *rdb.Group) (p DumpedPolicy, turns map[streamid.ID]Turn, ok bool) {
	if g.Policy == nil {
		return p, nil, true
	}
	r := keyspace.NewReader(g.Policy)
	r.Require(r.U8() == DumpedPolicyVersion)
	p.GroupRules = ReadGroupRules(&r)
	p.Redeliveries, p.DeadLetters, p.DeadRun = r.Uvarint(), r.Uvarint(), r.Uvarint()
	turns = map[streamid.ID]Turn{}
	for _, e := range g.Pending {
		if e.Owner == rdb.Nobody {
			t := Turn{State: TurnState(r.U8()), At: max(r.Uvarint(), LongAgoMS), Owner: r.Uvarint()}
			r.Bad = r.Bad || t.State == TurnKept || t.State > TurnUnfiltered || t.At >= TurnGroup
			turns[e.ID] = t
		}
	}
	return p, turns, r.Err("", nil) == nil && p.valid()
}

// HasCounts reports whether s has counters that a cluster below level.CopiesKeepCounts refuses.
func HasCounts(s *rdb.Stream) bool {
	return s.Counts != rdb.Counts{} || slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Counts != rdb.GroupCounts{} })
}
