package protocol

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"millrace/internal/base/wire"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// GroupRules are the options of XGROUP CFGSET. Zero stands for OFF.
//
//	+----------------------+---------------------------------------------+-----------+
//	| AckTimeoutMS uvarint | BackoffMS: number uvarint, of each: uvarint | paused u8 |
//	| MaxDeliveries, DeadPause: uvarints | DeadLetter, filter: length uvarint, bytes |
//	+--------------------------------------------------------------------------------+
//
// If there are limits, rulesHaveLimits is added to the number of pauses, and the GroupLimits follow. Earlier releases refuse that number.
type GroupRules struct {
	AckTimeoutMS  uint64
	BackoffMS     []uint64 // the pause after each delivery; the last one repeats
	Paused        bool
	MaxDeliveries uint64
	DeadPause     uint64 // dead letters in a row after which the group pauses
	DeadLetter    string // the name of the stream for spent entries
	Filter        string // an expression that new entries must match; see groups/filter.go
	Limits        GroupLimits
}

const rulesHaveLimits = 2 * MaxBackoffs

// Append appends the encoding of the rules.
func (s *GroupRules) Append(b []byte) []byte {
	n := uint64(len(s.BackoffMS))
	if !s.Limits.None() {
		n += rulesHaveLimits
	}
	b = keyspace.AppendUvarints(b, s.AckTimeoutMS, n)
	b = wire.AppendBool(keyspace.AppendUvarints(b, s.BackoffMS...), s.Paused)
	b = keyspace.AppendUvarints(b, s.MaxDeliveries, s.DeadPause)
	b = wire.AppendBytes(wire.AppendBytes(b, []byte(s.DeadLetter)), []byte(s.Filter))
	if s.Limits.None() {
		return b
	}
	return s.Limits.append(b)
}

// ReadGroupRules reads the bytes that GroupRules.Append wrote.
func ReadGroupRules(r *keyspace.Reader) GroupRules {
	s := GroupRules{AckTimeoutMS: r.Uvarint()}
	n := r.Uvarint()
	hasLimits := n&rulesHaveLimits != 0
	for n &^= rulesHaveLimits; n > 0 && !r.Bad; n-- {
		s.BackoffMS = append(s.BackoffMS, r.Uvarint())
		r.Bad = r.Bad || n > MaxBackoffs
	}
	s.Paused, s.MaxDeliveries, s.DeadPause = r.U8() != 0, r.Uvarint(), r.Uvarint()
	s.DeadLetter, s.Filter = string(r.Bytes()), string(r.Bytes())
	if hasLimits {
		s.Limits = readGroupLimits(r)
		r.Require(!s.Limits.None())
	}
	return s
}

// Print returns the rules for the printer of records. The text has no blank, because blanks separate the fields of a record.
func (r *GroupRules) Print() string {
	text := fmt.Sprintf("ackTimeoutMS:%d,backoffMS:%v,paused:%t,maxDeliveries:%d,deadPause:%d,deadLetter:%s,filter:%s",
		r.AckTimeoutMS, r.BackoffMS, r.Paused, r.MaxDeliveries, r.DeadPause, r.DeadLetter, r.Filter)
	if l := r.Limits; l != (GroupLimits{}) {
		text += fmt.Sprintf(",limits:{maxPending:%d,rate:%d,periodMS:%d,keyPending:%d}", l.MaxPending, l.Rate, l.PeriodMS, l.KeyPending)
	}
	return "{" + strings.ReplaceAll(text, " ", ",") + "}"
}

// valid reports whether XGROUP CFGSET could have set these rules, apart from the filter.
func (p *GroupRules) valid() bool {
	return (p.AckTimeoutMS == 0 || p.AckTimeoutMS >= minAckTimeoutMS) && p.AckTimeoutMS <= maxAckTimeoutMS &&
		!slices.ContainsFunc(p.BackoffMS, func(ms uint64) bool { return ms > MaxBackoffMS }) &&
		p.MaxDeliveries <= mostDeliveries && p.DeadPause <= maxDeadPause && len(p.DeadLetter) <= maxDeadName && p.Limits.Valid()
}

// FilterRefusal returns the refusal of the filter, or nil.
func (p *GroupRules) FilterRefusal() (refusal *resp.Value) {
	if p.Filter != "" {
		_, refusal = CompileFilter(p.Filter)
	}
	return refusal
}

// The bounds of the options of XGROUP CFGSET.
const (
	minAckTimeoutMS = 100
	maxAckTimeoutMS = 7 * 86_400_000
	MaxBackoffs     = 32
	MaxBackoffMS    = maxAckTimeoutMS
	mostDeliveries  = 10_000
	maxDeadPause    = 1_000_000
	maxDeadName     = 1024 // bytes; the name is written with each change of the group
)

// GroupOption is an option of XGROUP CFGSET.
type GroupOption struct {
	Name string
	set  func(p *GroupRules, value []byte) (ok bool)
	rule string // of its values, for the refusal
}

var groupOptions = append([]GroupOption{
	{"ACK-TIMEOUT", (*GroupRules).setAckTimeout, "OFF or between 100 milliseconds and 7 days"},
	{"BACKOFF", (*GroupRules).setBackoff, "OFF or 1 to 32 durations of at most 7 days"},
	{"MAX-DELIVERIES", func(p *GroupRules, v []byte) bool { return setCount(&p.MaxDeliveries, v, mostDeliveries) }, "OFF or between 1 and 10000"},
	{"DEAD-LETTER", (*GroupRules).setDeadLetter, "OFF or a name of 1 to 1024 bytes"},
	{"DEAD-PAUSE", func(p *GroupRules, v []byte) bool { return setCount(&p.DeadPause, v, maxDeadPause) }, "OFF or between 1 and 1000000"},
	{"PAUSED", (*GroupRules).setPaused, "YES or NO"},
	{"FILTER", (*GroupRules).setFilter, "OFF or an expression"},
}, GroupLimitOptions...)

// ErrDeadItself refuses to make a stream the DEAD-LETTER of one of its own groups.
var ErrDeadItself = resp.Err("ERR DEAD-LETTER must be OFF or the name of another stream")

// CfgSetKeys returns the indexes of the keys of an XGROUP CFGSET: that of the stream, and that of its dead letters if it names them.
func CfgSetKeys(argv [][]byte) []int {
	for i := 4; i+1 < len(argv); i += 2 {
		if command.IsWord(argv[i], "DEAD-LETTER") && !command.IsWord(argv[i+1], "OFF") {
			return []int{2, i + 1}
		}
	}
	return []int{2}
}

// ParseGroupOptions reads the options of an XGROUP CFGSET into p, which is empty.
func ParseGroupOptions(argv [][]byte, p *GroupRules) *resp.Value {
	if keys := CfgSetKeys(argv); len(keys) > 1 && bytes.Equal(argv[2], argv[keys[1]]) {
		return &ErrDeadItself
	} else if len(keys) > 1 && kv.Slot(argv[2]) != kv.Slot(argv[keys[1]]) {
		return &keyspace.ErrCrossSlot
	}
	if refusal := SetGroupOptions(argv[4:], p); refusal != nil {
		return refusal
	}
	return p.FilterRefusal()
}

// SetGroupOptions changes p by words, which are options and their values in turn.
func SetGroupOptions(words [][]byte, p *GroupRules) *resp.Value {
	if len(words) == 0 {
		return &errCfgNone
	}
	seen := 0 // a bit for each option
	for i := 0; i < len(words); i += 2 {
		known := false
		for n, o := range groupOptions {
			if !strings.EqualFold(string(words[i]), o.Name) {
				continue
			}
			switch {
			case i+1 == len(words):
				return detail.NoValue(command.ErrSyntax, words[i])
			case seen&(1<<n) != 0:
				return new(resp.Err("ERR " + o.Name + " specified multiple times"))
			case !o.set(p, words[i+1]):
				return RefuseValue(resp.Err("ERR "+o.Name+" must be "+o.rule), o.Name, words[i+1])
			}
			known, seen = true, seen|1<<n
		}
		if !known {
			return detail.Unexpected(command.ErrSyntax, words[i])
		}
	}
	return nil
}

func (p *GroupRules) setAckTimeout(value []byte) bool {
	if p.AckTimeoutMS = 0; command.IsWord(value, "OFF") {
		return true
	}
	ms, ok := ParseDuration(value)
	p.AckTimeoutMS = uint64(ms)
	return ok && ms >= minAckTimeoutMS && ms <= maxAckTimeoutMS
}

func (p *GroupRules) setBackoff(value []byte) bool {
	if p.BackoffMS = nil; command.IsWord(value, "OFF") {
		return true
	}
	for word := range bytes.SplitSeq(value, []byte(",")) {
		ms, ok := ParseDuration(word)
		if !ok || ms > MaxBackoffMS || len(p.BackoffMS) == MaxBackoffs {
			return false
		}
		p.BackoffMS = append(p.BackoffMS, uint64(ms))
	}
	return true
}

// setCount reads OFF as zero, or a number from 1 to most.
func setCount(to *uint64, value []byte, most int64) bool {
	if *to = 0; command.IsWord(value, "OFF") {
		return true
	}
	n, ok := command.ParseInt(value)
	*to = uint64(n)
	return ok && n >= 1 && n <= most
}

func (p *GroupRules) setDeadLetter(value []byte) bool {
	if p.DeadLetter = ""; !command.IsWord(value, "OFF") {
		p.DeadLetter = string(value)
	}
	return len(value) > 0 && len(value) <= maxDeadName
}

func (p *GroupRules) setFilter(value []byte) bool {
	if p.Filter = ""; !command.IsWord(value, "OFF") {
		p.Filter = string(value)
	}
	return len(value) > 0
}

func (p *GroupRules) setPaused(value []byte) bool {
	p.Paused = command.IsWord(value, "YES")
	return p.Paused || command.IsWord(value, "NO")
}
