package streams

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XGROUP CFGSET key group [ACK-TIMEOUT duration] [BACKOFF duration[,duration…]] [MAX-DELIVERIES n] [DEAD-LETTER key]
// [DEAD-PAUSE n] [PAUSED YES | NO] [FILTER expression] [MAX-PENDING n] [RATE n/duration] [KEY-PENDING n]: sets the limits of a group (group_limits.go),
// when XREADGROUP delivers the pending entries of a group again (queue.go), and when
// it gives them up (queue_deadletter.go), and which entries it passes over (group_filter.go). OFF takes an option back.
var xgroupCfgSet = keyspace.Command{
	Command: command.Command{
		Name: "xgroup|cfgset", Arity: -4, Flags: command.Write | command.DenyOOM | command.MovableKeys,
		Keys: command.Keys{ // dead letters are copies, so the user must have the right to read the stream
			First: 2, Last: 2, Step: 1, Find: cfgSetKeys, Keyword: "DEAD-LETTER", KeywordFrom: 4, Access: "RW access update; RW insert incomplete",
		},
		Usage:      "key groupname [ACK-TIMEOUT timeout] [BACKOFF pauses] [MAX-DELIVERIES deliveries] [DEAD-LETTER dead:key] [DEAD-PAUSE letters] [PAUSED paused:(YES|NO)] [FILTER expression] [MAX-PENDING pending] [RATE rate] [KEY-PENDING key-pending]",
		Categories: []string{"write", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
		Summary:    "Sets the limits of a group, when it delivers entries again that were not acknowledged, and when it gives them up.",
		Complexity: "O(1); pending entries get their new times later.",
		Resolve:    resolver(resolveGroupCfgSet).resolve,
		Check:      func(argv [][]byte) *resp.Value { return checkGroupCfgSetAt(level.WrongUnitsAreRefused, argv) },
	},
	CheckAt:  checkGroupCfgSetAt,
	Work:     keyspace.Work{Fixed: 50 + 2*maxCountedConsumers + 2*tablePages*pageSlots},
	Run:      withTx(runXGroupCfgSet),
	AtLevel3: func(argv [][]byte) [][]byte { return withoutLevel4Options(argv, 4, 2, createOptions...) },
}

// The bounds of the options.
const (
	minAckTimeoutMS = 100
	maxAckTimeoutMS = 7 * 86_400_000
	maxBackoffs     = 32
	maxBackoffMS    = maxAckTimeoutMS
	mostDeliveries  = 10_000
	maxDeadPause    = 1_000_000
	maxDeadName     = 1024 // bytes; the name is written with each change of the group
)

// cfgSetKeys returns the indexes of the stream and of its dead letters.
func cfgSetKeys(argv [][]byte) []int {
	for i := 4; i+1 < len(argv); i += 2 {
		if command.IsWord(argv[i], "DEAD-LETTER") && !command.IsWord(argv[i+1], "OFF") {
			return []int{2, i + 1}
		}
	}
	return []int{2}
}

// groupOption is an option of XGROUP CFGSET.
type groupOption struct {
	name string
	set  func(p *groupRules, value []byte) (ok bool)
	rule string // of its values, for the refusal
}

var groupOptions = append([]groupOption{
	{"ACK-TIMEOUT", (*groupRules).setAckTimeout, "OFF or between 100 milliseconds and 7 days"},
	{"BACKOFF", (*groupRules).setBackoff, "OFF or 1 to 32 durations of at most 7 days"},
	{"MAX-DELIVERIES", func(p *groupRules, v []byte) bool { return setCount(&p.maxDeliveries, v, mostDeliveries) }, "OFF or between 1 and 10000"},
	{"DEAD-LETTER", (*groupRules).setDeadLetter, "OFF or a name of 1 to 1024 bytes"},
	{"DEAD-PAUSE", func(p *groupRules, v []byte) bool { return setCount(&p.deadPause, v, maxDeadPause) }, "OFF or between 1 and 1000000"},
	{"PAUSED", (*groupRules).setPaused, "YES or NO"},
	{"FILTER", (*groupRules).setFilter, "OFF or an expression"},
}, groupLimitOptions...)

func (p *groupRules) setAckTimeout(value []byte) bool {
	if p.ackTimeoutMS = 0; command.IsWord(value, "OFF") {
		return true
	}
	ms, ok := parseDuration(value)
	p.ackTimeoutMS = uint64(ms)
	return ok && ms >= minAckTimeoutMS && ms <= maxAckTimeoutMS
}

func (p *groupRules) setBackoff(value []byte) bool {
	if p.backoffMS = nil; command.IsWord(value, "OFF") {
		return true
	}
	for word := range bytes.SplitSeq(value, []byte(",")) {
		ms, ok := parseDuration(word)
		if !ok || ms > maxBackoffMS || len(p.backoffMS) == maxBackoffs {
			return false
		}
		p.backoffMS = append(p.backoffMS, uint64(ms))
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

func (p *groupRules) setDeadLetter(value []byte) bool {
	if p.deadLetter = ""; !command.IsWord(value, "OFF") {
		p.deadLetter = string(value)
	}
	return len(value) > 0 && len(value) <= maxDeadName
}

func (p *groupRules) setFilter(value []byte) bool {
	if p.filter = ""; !command.IsWord(value, "OFF") {
		p.filter = string(value)
	}
	return len(value) > 0
}

// filterRefusal returns the refusal of the filter, or nil.
func (p *groupRules) filterRefusal() (refusal *resp.Value) {
	if p.filter != "" {
		_, refusal = compileFilter(p.filter)
	}
	return refusal
}

// valid reports whether XGROUP CFGSET could have set these rules, apart from the filter.
func (p *groupRules) valid() bool {
	return (p.ackTimeoutMS == 0 || p.ackTimeoutMS >= minAckTimeoutMS) && p.ackTimeoutMS <= maxAckTimeoutMS &&
		!slices.ContainsFunc(p.backoffMS, func(ms uint64) bool { return ms > maxBackoffMS }) &&
		p.maxDeliveries <= mostDeliveries && p.deadPause <= maxDeadPause && len(p.deadLetter) <= maxDeadName && p.limits.valid()
}

var errDeadItself = resp.Err("ERR DEAD-LETTER must be OFF or the name of another stream")

func (p *groupRules) setPaused(value []byte) bool {
	p.paused = command.IsWord(value, "YES")
	return p.paused || command.IsWord(value, "NO")
}

func resolveGroupCfgSet(argv [][]byte) ([][]byte, *resp.Value) {
	return plainOptions(argv, 4, len(argv))
}

func checkGroupCfgSet(argv [][]byte) *resp.Value {
	argv, refusal := resolveGroupCfgSet(argv)
	if refusal != nil {
		return refusal
	}
	return cmp.Or(refuseCreateOptions(argv), parseGroupOptions(argv, &groupRules{}))
}

// createOptions are the options of a group that only XGROUP CREATE takes.
var createOptions = []string{"FAIR", "ORDERED"}

// refuseCreateOptions returns the refusal of an XGROUP CFGSET that names one of createOptions, or nil.
func refuseCreateOptions(argv [][]byte) *resp.Value {
	for option := range slices.Chunk(argv[4:], 2) {
		for _, name := range createOptions {
			if command.IsWord(option[0], name) {
				return new(resp.Err("ERR " + name + " can only be given when a group is created, in XGROUP CREATE"))
			}
		}
	}
	return nil
}

// parseGroupOptions reads the options of an XGROUP CFGSET into p, which is empty.
func parseGroupOptions(argv [][]byte, p *groupRules) *resp.Value {
	if keys := cfgSetKeys(argv); len(keys) > 1 && bytes.Equal(argv[2], argv[keys[1]]) {
		return &errDeadItself
	} else if len(keys) > 1 && kv.Slot(argv[2]) != kv.Slot(argv[keys[1]]) {
		return &keyspace.ErrCrossSlot
	}
	if refusal := setGroupOptions(argv[4:], p); refusal != nil {
		return refusal
	}
	return p.filterRefusal()
}

// setGroupOptions sets options of p.
func setGroupOptions(words [][]byte, p *groupRules) *resp.Value {
	if len(words) == 0 {
		return &errCfgNone
	}
	seen := 0 // a bit for each option
	for i := 0; i < len(words); i += 2 {
		known := false
		for n, o := range groupOptions {
			if !strings.EqualFold(string(words[i]), o.name) {
				continue
			}
			switch {
			case i+1 == len(words):
				return detail.NoValue(command.ErrSyntax, words[i])
			case seen&(1<<n) != 0:
				return new(resp.Err("ERR " + o.name + " specified multiple times"))
			case !o.set(p, words[i+1]):
				return refuseValue(resp.Err("ERR "+o.name+" must be "+o.rule), o.name, words[i+1])
			}
			known, seen = true, seen|1<<n
		}
		if !known {
			return detail.Unexpected(command.ErrSyntax, words[i])
		}
	}
	return nil
}

func runXGroupCfgSet(tx *Tx, argv [][]byte) (resp.Value, error) {
	var given groupRules
	refusal := parseGroupOptions(argv, &given)
	if refusal != nil {
		refusal = tx.Reworded(cmp.Or(refuseCreateOptions(argv), refusal), refusal)
	}
	if err := tx.Step(filter.CompileCost(given.filter)); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	h, g, refusal, err := tx.cfgSetTarget(argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.OK, tx.configureGroup(h, g, argv[4:])
}

// cfgSetTarget is xgroupTarget for an XGROUP CFGSET with valid options. It also refuses limits that the group cannot have.
func (tx *Tx) cfgSetTarget(argv [][]byte) (*Head, *group, *resp.Value, error) {
	h, g, refusal, err := tx.xgroupTarget(argv)
	switch {
	case g != nil:
		refusal = tx.refuseLimits(h, g.fair(), argv[4:])
	case refusal == &errXGroupNoKey, refusal == &keyspace.ErrWrongType:
		refusal = tx.namingKey(refusal, argv[2])
	}
	return h, g, refusal, err
}

// configureGroup sets options of g that parseGroupOptions has accepted.
func (tx *Tx) configureGroup(h *Head, g *group, options [][]byte) error {
	var rules groupRules
	if g.retry != nil {
		rules = g.retry.groupRules
	}
	_ = setGroupOptions(options, &rules)
	return tx.setGroupRules(h, g, rules)
}

// setGroupRules gives g valid rules.
func (tx *Tx) setGroupRules(h *Head, g *group, rules groupRules) error {
	p := newRetryPolicy(groupRules{})
	if g.retry != nil {
		*p = *g.retry
	}
	p.groupRules = rules
	tx.TouchKey(&h.Key) // a blocked XREADGROUP may find entries, if the group was paused
	if tx.Level >= level.Three && g.paused() && !p.paused && p.deadPause > 0 {
		p.resumedMS, p.deadRun = uint64(tx.NowMS), 0
	}
	usage, err := tx.usageUnder(h, g, p.limits)
	if err != nil {
		return err
	}
	raised := p.limits.keyPending > g.limits().keyPending
	p.usage = usage
	err = tx.changeRetry(h, g, p)
	if err != nil || !raised {
		return err
	}
	return tx.rejoinAll(h, g)
}

// changeRetry gives g the policy p, and has _DUE bring the pending entries in line with it.
func (tx *Tx) changeRetry(h *Head, g *group, p *retryPolicy) error {
	p.stuckUntilMS, p.stuckMS = 0, 0
	if g.filters() && p.filter != g.retry.filter {
		walk, err := tx.walkForNewFilter(h, g)
		if err != nil {
			return err
		}
		p.filtered = filterHistory{}
		p.refilter = walk
	}
	if !p.sameRules(g.retry) {
		p.walking, p.walk, p.usage.timeouts = g.pending > 0, ID{}, timeouts{}
	}
	return tx.setRetry(h, g, p)
}
