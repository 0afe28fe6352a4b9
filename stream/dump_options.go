package streams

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

// RetentionOf returns the options of XCFGSET by which s deletes or refuses entries.
func RetentionOf(s *rdb.Stream) Options {
	o := Options{}
	rules, _ := parseRules(s.Policy) // Export or SetRetention has written them
	for _, option := range policyOptions {
		l := *option.field(&rules)
		if n, set := l.get(); set {
			o[strings.ToLower(option.name)] = strconv.FormatUint(n, 10)
		} else if l == limitOff {
			o[strings.ToLower(option.name)] = "OFF"
		}
	}
	for _, name := range []string{"KEEPREF", "DELREF", "ACKED"} {
		if refs, _ := parseRefPolicy([]byte(name)); rules.refs == 1+refChoice(refs) {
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
	seconds, size, change, refusal := parseCfg(o.argv())
	if refusal != nil {
		return refusalError(refusal)
	}
	if seconds != 0 || size != 0 {
		return errors.New("IDMP-DURATION and IDMP-MAXSIZE are no options of a retention")
	}
	var rules ruleSet
	if change.apply(&rules); rules != (ruleSet{}) {
		s.Policy = rules.append(nil)
	}
	if change.compact != nil {
		s.Compact = []byte(*change.compact)
	}
	return nil
}

// Retry is the retry policy and the filter of a group, with their state.
type Retry struct {
	Options                            Options
	Redeliveries, DeadLetters, DeadRun uint64          // the counters; DeadRun is the one for DEAD-PAUSE
	Turns                              map[rdb.ID]Turn // of the pending entries without an owner
}

// Turn says what happens next to a pending entry without an owner.
type Turn struct {
	State     string // "retry", or the reason for which the entry is spent: "timeout", "failed", "rejected" or "filter"
	AtMS      uint64 // from when on
	LastOwner int    // index of the consumer that has released the entry, or rdb.Nobody
}

var turnNames = [...]string{
	turnRetry: "retry", turnLast: "last", turnTimedOut: "timeout", turnFailed: "failed", turnRejected: "rejected", turnUnfiltered: reasonUnfiltered,
}

// RetryOf returns the policy of g. It has no options if g has none.
func RetryOf(g *rdb.Group) Retry {
	p, turns, _ := readDumpedPolicy(g) // Export or SetRetry has written it
	r := Retry{Options: p.options(), Redeliveries: p.redeliveries, DeadLetters: p.deadLetters, DeadRun: p.deadRun, Turns: map[rdb.ID]Turn{}}
	for id, t := range turns {
		if t.state != turnNone && int(t.state) < len(turnNames) {
			r.Turns[rdb.ID(id)] = Turn{State: turnNames[t.state], AtMS: t.at, LastOwner: int(t.owner) - 1}
		}
	}
	return r
}

// options returns the options of XGROUP CFGSET that give a group the rules of p.
func (p *groupRules) options() Options {
	o := Options{}
	var pauses []string
	for _, ms := range p.backoffMS {
		pauses = append(pauses, strconv.FormatUint(ms, 10))
	}
	for name, n := range map[string]uint64{"ack-timeout": p.ackTimeoutMS, "max-deliveries": p.maxDeliveries, "dead-pause": p.deadPause} {
		if n != 0 {
			o[name] = strconv.FormatUint(n, 10)
		}
	}
	for name, text := range map[string]string{"backoff": strings.Join(pauses, ","), "dead-letter": p.deadLetter, "filter": p.filter} {
		if text != "" {
			o[name] = text
		}
	}
	if p.paused {
		o["paused"] = "YES"
	}
	p.limits.addTo(o)
	return o
}

// SetRetry is the reverse of RetryOf, for a group of the stream at key that has all its pending entries. It refuses the
// values that XGROUP CFGSET refuses.
func SetRetry(key []byte, g *rdb.Group, r Retry) error {
	var rules groupRules
	if len(r.Options) > 0 {
		if refusal := parseGroupOptions(append([][]byte{nil, nil, key, g.Name}, r.Options.argv()...), &rules); refusal != nil {
			return refusalError(refusal)
		}
	}
	b := keyspace.AppendUvarints(rules.append([]byte{dumpedPolicyVersion}), r.Redeliveries, r.DeadLetters, r.DeadRun)
	for _, p := range g.Pending {
		if p.Owner != rdb.Nobody {
			continue
		}
		t, has := r.Turns[p.ID]
		state := slices.Index(turnNames[:], t.State)
		if state < 0 || t.AtMS >= turnGroup {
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
	s, err := decodeScheduled(record)
	if err != nil {
		return Schedule{}, err
	}
	words, err := entryWords(s.entry)
	return Schedule{Words: words, TTLMS: s.ttlMS, EndMS: s.endMS, Name: s.name, EveryMS: s.everyMS, Times: s.times, UntilMS: s.untilMS}, err
}

// Record is the reverse of ScheduleOf. It refuses an entry that neither XADD nor XSCHED could have made.
func (s Schedule) Record() ([]byte, error) {
	r := scheduled{entry: appendEntry(nil, s.Words), ttlMS: s.TTLMS, endMS: s.EndMS, name: s.Name, everyMS: s.EveryMS, times: s.Times, untilMS: s.UntilMS}
	if !r.valid() {
		return nil, errors.New("neither XADD nor XSCHED takes a scheduled entry with this name, these times and these fields")
	}
	return r.encode(), nil
}
