package streams

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
)

// In Redis, an entry whose consumer has crashed stays pending until a client claims it. A job queue needs more: the entry
// should come again by itself, after a growing pause, and be set aside if it keeps failing. A retry policy does that for
// a plain XREADGROUP. A timer for each entry would be costly, and would be lost with the leader.
//
// So each delivery computes at once what happens if no XACK comes, and stores that with the pending entry as its turn: a
// state, and the time at which the state ends. The order of claims (pending.go) sorts by this time, so one seek finds the
// first entry that is due. A timeout writes nothing, because readers compare the turn with the time of their call.
// For example, no consumer acknowledges the entry 5-1:
//
//	XGROUP CFGSET s g ACK-TIMEOUT 30s BACKOFF 1s,5s MAX-DELIVERIES 3 DEAD-LETTER {s}:dead
//
//	time   event                             stored turn
//	0 s    c1 reads 5-1                      turnRetry at 31 s: the timeout and the first pause
//	30 s   the timeout passes                the same; an XACK of c1 would still count
//	31 s   c2 reads, and gets 5-1            turnRetry at 66 s: the timeout and the second pause
//	66 s   c1 reads, and gets 5-1            turnLast at 96 s
//	96 s   the entry is spent                the same, but no reader gets the entry any more
//	then   _DUE adds it to {s}:dead          none: it is no longer pending
//
// XREADGROUP does the redeliveries (queue_retry_read.go). _DUE only wakes blocked consumers (queue_retry_due.go) and makes
// dead letters (queue_deadletter.go). XREPLAY gives a dead letter back to its group (queue_xreplay.go).
//
// The code relies on these invariants:
//
//   - An entry's turn is the one that retryPolicy.renew computes for it. The exception is the time after a change of the
//     policy, while _DUE walks over the pending entries (retryPolicy.walking). No dead letter is made meanwhile.
//   - Code that stores a turn with a time calls Tx.awaitTurn, so that the stream is on the due queue by then.
//   - Claims and reads of a history obey the policy too (retryPolicy.ruling). Otherwise they would bypass MAX-DELIVERIES.
//   - A dead letter is added in the same command that drops its pending entry, so a crash neither loses nor doubles it.
//     For that, both streams must have the same slot.
//
// The family has two more parts, which need no retry policy. A scheduled entry waits outside its stream until _DUE adds it
// (queue_scheduled.go). XACKADD acknowledges entries and adds their results in one step (queue_xackadd.go).

// turn is the part of a pending entry that only groups with a retry policy have. Otherwise it is zero.
type turn struct {
	state turnState
	at    uint64 // when the state ends by itself, in ms
	owner uint64 // number of the last owner, if XNACK has released the entry
	late  bool   // that owner has only missed its ACK-TIMEOUT, so its heartbeat takes the entry back
	// delayed says that XNACK DELAY has chosen at during the walk after a reset of the shard's time, which must leave it alone.
	delayed bool
}

// turnState says what happens to a pending entry next. The numbers are stored.
type turnState uint8

const (
	turnNone  turnState = iota
	turnRetry           // it is delivered again from turn.at on
	turnKept            // its owner keeps it, because there is no ACK-TIMEOUT
	// From turn.at on, an entry in one of the states below is spent; see queue_deadletter.go.
	turnLast       // its owner has it for the last time
	turnTimedOut   // it has no owner, and the last one has not answered
	turnFailed     // the last owner has given it back
	turnRejected   // by XNACK FATAL
	turnUnfiltered // the filter has failed on it, so it was never delivered; see group_filter_failed.go
)

// final reports whether the entry is not delivered again.
func (t turn) final() bool { return t.state >= turnLast }

// spent reports whether the last delivery of the entry has failed by nowMS.
func (t turn) spent(nowMS int64) bool { return t.final() && t.at <= uint64(nowMS) }

// The order of claims has the entries with a turn behind all others, and those to be delivered again first. The place
// is the sum of turnPlaces, the group of the state, and turn.at.
const (
	turnPlaces  = 3 << 62
	turnGroup   = 1 << 60
	finalPlaces = turnPlaces | turnGroup
	keptPlaces  = turnPlaces | 3*turnGroup
)

// due returns the place of an entry with a turn in the order of claims.
func (t turn) due() uint64 {
	at := min(t.at, turnGroup-1)
	switch {
	case t.state == turnKept:
		return keptPlaces | at
	case t.final():
		return finalPlaces | at
	}
	return turnPlaces | at
}

// readyBelow returns the place below which all entries with a turn are to be delivered again at nowMS.
func readyBelow(nowMS int64) uint64 { return turnPlaces | uint64(nowMS+1) }

// retryPolicy is what XGROUP CFGSET has set for a group, and what its rules need to know. A group has one only while
// something is set, or while its pending entries still have turns.
//
//	+--------+------------+------------------+-----------------------------------------+
//	| u8 = 2 | groupRules | from, finalFrom: | walking u8, and only if it is 1: walk 16 |
//	|        |            | due uvarint, ID 16                                         |
//	| redeliveries, deadLetters, deadRun, stuckUntilMS, stuckMS: uvarints               |
//	+-----------------------------------------------------------------------------------+
//
// If resumedMS is not zero, the version is 3, and resumedMS follows as a uvarint. With a filterHistory, the version is 4, and
// both follow. If the rules have limits, a limitUsage ends it.
// 128 is added to the version if freshFirst is set, and 64 if lastFirst is. 32 is added if a refilterWalk comes before the limitUsage.
type retryPolicy struct {
	groupRules

	redeliveries, deadLetters uint64
	deadRun                   uint64 // dead letters since the last acknowledgement or pause
	// The stream of dead letters has refused one, and is left alone for stuckMS, until stuckUntilMS. Zero: it has not.
	stuckUntilMS, stuckMS uint64

	from      claimPlace // no entry that is to be delivered again is before it
	finalFrom claimPlace // no entry with a final turn is before it
	walking   bool       // whether pending entries may have turns of an older policy
	walk      ID         // those before it do not

	usage limitUsage // see group_limits.go

	resumedMS uint64 // when PAUSED NO last ended a pause of a group with DEAD-PAUSE; zero: never

	freshFirst bool // retries have filled the last reply, so the next one begins with new entries
	lastFirst  bool // a last delivery was left out of a reply that had room, so the next one begins with it

	filtered filterHistory // see group_filter.go
	refilter refilterWalk  // see group_filter_failed.go
}

// groupRules are the options of XGROUP CFGSET. Zero stands for OFF.
//
//	+----------------------+---------------------------------------------+-----------+
//	| ackTimeoutMS uvarint | backoffMS: number uvarint, of each: uvarint | paused u8 |
//	| maxDeliveries, deadPause: uvarints | deadLetter, filter: length uvarint, bytes |
//	+--------------------------------------------------------------------------------+
//
// If there are limits, rulesHaveLimits is added to the number of pauses, and the groupLimits follow. Earlier releases refuse that number.
type groupRules struct {
	ackTimeoutMS  uint64
	backoffMS     []uint64 // the pause after each delivery; the last one repeats
	paused        bool
	maxDeliveries uint64
	deadPause     uint64 // dead letters in a row after which the group pauses
	deadLetter    string // the name of the stream for spent entries
	filter        string // an expression that new entries must match; see group_filter.go
	limits        groupLimits
}

const rulesHaveLimits = 2 * maxBackoffs

const (
	retryVersion         = 2
	resumedRetryVersion  = 3
	filteredRetryVersion = 4
	retryFreshFirst      = 128
	retryLastFirst       = 64
	retryRefilters       = 32
)

func newRetryPolicy(rules groupRules) *retryPolicy {
	return &retryPolicy{groupRules: rules, from: noTurns, finalFrom: noTurns}
}

// noTurns is retryPolicy.from of a group in which no entry is to be delivered again.
var noTurns = claimPlace{due: math.MaxUint64, id: MaxID}

func (s *groupRules) append(b []byte) []byte {
	n := uint64(len(s.backoffMS))
	if !s.limits.none() {
		n += rulesHaveLimits
	}
	b = keyspace.AppendUvarints(b, s.ackTimeoutMS, n)
	b = wire.AppendBool(keyspace.AppendUvarints(b, s.backoffMS...), s.paused)
	b = keyspace.AppendUvarints(b, s.maxDeliveries, s.deadPause)
	b = wire.AppendBytes(wire.AppendBytes(b, []byte(s.deadLetter)), []byte(s.filter))
	if s.limits.none() {
		return b
	}
	return s.limits.append(b)
}

func readGroupRules(r *keyspace.Reader) groupRules {
	s := groupRules{ackTimeoutMS: r.Uvarint()}
	n := r.Uvarint()
	hasLimits := n&rulesHaveLimits != 0
	for n &^= rulesHaveLimits; n > 0 && !r.Bad; n-- {
		s.backoffMS = append(s.backoffMS, r.Uvarint())
		r.Bad = r.Bad || n > maxBackoffs
	}
	s.paused, s.maxDeliveries, s.deadPause = r.U8() != 0, r.Uvarint(), r.Uvarint()
	s.deadLetter, s.filter = string(r.Bytes()), string(r.Bytes())
	if hasLimits {
		s.limits = readGroupLimits(r)
		r.Require(!s.limits.none())
	}
	return s
}

func (p *retryPolicy) append(b []byte) []byte {
	version := byte(retryVersion)
	if p.resumedMS != 0 {
		version = resumedRetryVersion
	}
	if p.filtered != (filterHistory{}) {
		version = filteredRetryVersion
	}
	b = append(b, version)
	if p.freshFirst {
		b[len(b)-1] |= retryFreshFirst
	}
	if p.lastFirst {
		b[len(b)-1] |= retryLastFirst
	}
	if p.refilter.on {
		b[len(b)-1] |= retryRefilters
	}
	b = p.groupRules.append(b)
	for _, at := range [...]claimPlace{p.from, p.finalFrom} {
		b = at.id.appendBytes(binary.AppendUvarint(b, at.due))
	}
	if b = wire.AppendBool(b, p.walking); p.walking {
		b = p.walk.appendBytes(b)
	}
	b = keyspace.AppendUvarints(b, p.redeliveries, p.deadLetters, p.deadRun, p.stuckUntilMS, p.stuckMS)
	if version >= resumedRetryVersion {
		b = binary.AppendUvarint(b, p.resumedMS)
	}
	if version >= filteredRetryVersion {
		b = p.filtered.append(b)
	}
	if p.refilter.on {
		b = p.refilter.from.appendBytes(b)
	}
	if !p.limits.none() {
		b = p.usage.append(b)
	}
	return b
}

// readRetryPolicy reads a policy, or nil if there are no bytes.
func readRetryPolicy(b []byte) (*retryPolicy, error) {
	if len(b) == 0 {
		return nil, nil
	}
	r := keyspace.NewReader(b)
	version := r.U8() &^ (retryRefilters | retryFreshFirst | retryLastFirst)
	if version < retryVersion || version > filteredRetryVersion {
		return nil, fmt.Errorf("stream: retry policy has version %d: not known here", version)
	}
	p := &retryPolicy{groupRules: readGroupRules(&r), freshFirst: b[0]&retryFreshFirst != 0, lastFirst: b[0]&retryLastFirst != 0}
	p.from, p.finalFrom = claimPlace{r.Uvarint(), readID(&r)}, claimPlace{r.Uvarint(), readID(&r)}
	if p.walking = r.U8() != 0; p.walking {
		p.walk = readID(&r)
	}
	p.redeliveries, p.deadLetters, p.deadRun = r.Uvarint(), r.Uvarint(), r.Uvarint()
	p.stuckUntilMS, p.stuckMS = r.Uvarint(), r.Uvarint()
	if version >= resumedRetryVersion {
		p.resumedMS = r.Uvarint()
	}
	if version >= filteredRetryVersion {
		p.filtered = readFilterHistory(&r)
	}
	if b[0]&retryRefilters != 0 {
		p.refilter = refilterWalk{on: true, from: readID(&r)}
	}
	if !p.limits.none() {
		p.usage = readLimitUsage(&r)
	}
	return p, r.Err("retry policy", nil)
}

// print shows the policy in words; nothing if there is none.
func (p *retryPolicy) print() string {
	if p == nil {
		return ""
	}
	text := fmt.Sprintf("groupRules:%s,redeliveries:%d,deadLetters:%d,deadRun:%d,stuckUntilMS:%d,stuckMS:%d,from:%s,finalFrom:%s,walking:%t,walk:%s",
		p.groupRules.print(), p.redeliveries, p.deadLetters, p.deadRun, p.stuckUntilMS, p.stuckMS, p.from.print(), p.finalFrom.print(), p.walking, printHalves(p.walk, ","))
	if usage := p.usage.print(); usage != "" {
		text += ",usage:{" + usage + "}"
	}
	if p.resumedMS != 0 {
		text += fmt.Sprintf(",resumedMS:%d", p.resumedMS)
	}
	if p.freshFirst {
		text += ",freshFirst:true"
	}
	if p.lastFirst {
		text += ",lastFirst:true"
	}
	if f := p.filtered; f != (filterHistory{}) {
		text += fmt.Sprintf(",filtered:{failures:%d,failedMS:%d,workedMS:%d,streak:%d}", f.failures, f.failedMS, f.workedMS, f.streak)
	}
	if p.refilter != (refilterWalk{}) {
		text += fmt.Sprintf(",refilter:{on:%t,from:%s}", p.refilter.on, printHalves(p.refilter.from, ","))
	}
	return " retry={" + text + "}"
}

// on reports whether the policy delivers entries again. p may be nil.
func (p *retryPolicy) on() bool {
	return p != nil && (p.ackTimeoutMS > 0 || len(p.backoffMS) > 0 || p.maxDeliveries > 0 || p.deadLetter != "")
}

// usedUp reports whether e has had all its deliveries. p may be nil.
func (p *retryPolicy) usedUp(e pendingEntry) bool {
	return p.on() && (e.deliveries == maxDeliveries || p.maxDeliveries > 0 && e.deliveries >= p.maxDeliveries)
}

// empty reports whether the group needs no policy any more.
func (p *retryPolicy) empty() bool {
	return !p.on() && !p.paused && p.deadPause == 0 && p.filter == "" && p.limits.none() && !p.walking && !p.refilter.on
}

// sameRules reports whether pending entries have the same turns under both policies. o may be nil.
func (p *retryPolicy) sameRules(o *retryPolicy) bool {
	if o == nil {
		return !p.on()
	}
	return p.on() == o.on() && p.maxDeliveries == o.maxDeliveries && p.ackTimeoutMS == o.ackTimeoutMS && slices.Equal(p.backoffMS, o.backoffMS)
}

// paused reports whether XREADGROUP is to find nothing.
func (g *group) paused() bool { return g.retry != nil && g.retry.paused }

// pauseMS returns the pause after the delivery with this number.
func (p *retryPolicy) pauseMS(deliveries uint64) uint64 {
	n := uint64(len(p.backoffMS))
	if n == 0 {
		return 0
	}
	return p.backoffMS[min(max(deliveries, 1), n)-1]
}

// taken returns the turn of an entry that its owner has got at e.time.
func (p *retryPolicy) taken(e pendingEntry) turn {
	switch {
	case !p.on():
		return turn{}
	case p.ackTimeoutMS == 0:
		return turn{state: turnKept}
	case p.usedUp(e):
		return turn{state: turnLast, at: e.time + p.ackTimeoutMS}
	}
	return turn{state: turnRetry, at: e.time + p.ackTimeoutMS + p.pauseMS(e.deliveries)}
}

// released returns the turn of an entry that loses its owner at nowMS. It is delivered again after pauseMS, or it is spent.
func (p *retryPolicy) released(e pendingEntry, nowMS int64, pauseMS uint64) turn {
	t := turn{state: turnRetry, at: uint64(nowMS), owner: cmp.Or(e.cid, e.owner)}
	switch {
	case !p.on():
		return turn{}
	case e.deliveries == maxDeliveries:
		t.state = turnRejected
	case p.usedUp(e):
		t.state = turnFailed
	default:
		t.at += pauseMS
	}
	return t
}

// longAgoMS is the time of a turn that has come already. Zero would mean never.
const longAgoMS = 1

// renew returns the turn that e has under the policy, if it had another one before.
func (p *retryPolicy) renew(e pendingEntry) turn {
	switch {
	case e.state == turnUnfiltered:
		return e.turn
	case !p.on():
		return turn{}
	case e.cid != 0:
		return p.taken(e)
	case e.state == turnNone || e.final() != p.usedUp(e):
		return p.released(e, longAgoMS, 0)
	}
	return e.turn
}

// waits reports whether e is to be left alone until its next turn.
func (p *retryPolicy) waits(e pendingEntry, nowMS int64) bool {
	switch {
	case p == nil || e.state != turnRetry || uint64(nowMS) >= e.at:
		return false
	case e.cid == 0:
		return true
	}
	return uint64(nowMS) >= e.time+p.ackTimeoutMS
}
