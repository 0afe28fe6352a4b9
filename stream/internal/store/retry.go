package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
//	0 s    c1 reads 5-1                      protocol.TurnRetry at 31 s: the timeout and the first pause
//	30 s   the timeout passes                the same; an XACK of c1 would still count
//	31 s   c2 reads, and gets 5-1            protocol.TurnRetry at 66 s: the timeout and the second pause
//	66 s   c1 reads, and gets 5-1            protocol.TurnLast at 96 s
//	96 s   the entry is spent                the same, but no reader gets the entry any more
//	then   _DUE adds it to {s}:dead          none: it is no longer pending
//
// XREADGROUP does the redeliveries (groups/retry_read.go). _DUE only wakes blocked consumers (groups/retry_due.go) and makes
// dead letters (groups/deadletter.go). XREPLAY gives a dead letter back to its group (groups/xreplay.go).
//
// The code relies on these invariants:
//
//   - An entry's turn is the one that RetryPolicy.Renew computes for it. The exception is the time after a change of the
//     policy, while _DUE walks over the pending entries (RetryPolicy.Walking). No dead letter is made meanwhile.
//   - Code that stores a turn with a time calls Tx.AwaitTurn, so that the stream is on the due queue by then.
//   - Claims and reads of a history obey the policy too (groups.rulingFor). Otherwise they would bypass MAX-DELIVERIES.
//   - A dead letter is added in the same command that drops its pending entry, so a crash neither loses nor doubles it.
//     For that, both streams must have the same slot.
//
// Job queues have two more parts, which need no retry policy. A scheduled entry waits outside its stream until _DUE adds it
// (entries/scheduled.go). XACKADD acknowledges entries and adds their results in one step (groups/xackadd.go).

// RetryPolicy is what XGROUP CFGSET has set for a group, and what its rules need to know. A group has one only while
// something is set, or while its pending entries still have turns.
//
//	+-------------------------------------------------------------------------+
//	| u8 = 2 | protocol.GroupRules | from, FinalFrom: each due uvarint, ID 16 |
//	| walking u8, and only if it is 1: walk 16                                |
//	| redeliveries, deadLetters, DeadRun, StuckUntilMS, StuckMS: uvarints     |
//	+-------------------------------------------------------------------------+
//
// If ResumedMS is not zero, the version is 3, and ResumedMS follows as a uvarint. With a FilterHistory, the version is 4, and
// both follow. If the rules have limits, a LimitUsage ends it.
// 128 is added to the version if FreshFirst is set, and 64 if LastFirst is. 32 is added if a RefilterWalk comes before the LimitUsage.
type RetryPolicy struct {
	protocol.GroupRules

	Redeliveries, DeadLetters uint64
	DeadRun                   uint64 // dead letters since the last acknowledgement or pause
	// The stream of dead letters has refused one, and is left alone for StuckMS, until StuckUntilMS. Zero: it has not.
	StuckUntilMS, StuckMS uint64

	From      ClaimPlace  // no entry that is to be delivered again is before it
	FinalFrom ClaimPlace  // no entry with a final turn is before it
	Walking   bool        // whether pending entries may have turns of an older policy
	Walk      streamid.ID // those before it do not

	Usage LimitUsage // see groups/limits.go

	ResumedMS uint64 // when PAUSED NO last ended a pause of a group with DEAD-PAUSE; zero: never

	FreshFirst bool // retries have filled the last reply, so the next one begins with new entries
	LastFirst  bool // a last delivery was left out of a reply that had room, so the next one begins with it

	Filtered FilterHistory // see groups/filter.go
	Refilter RefilterWalk  // see groups/filter_failed.go
}

const (
	retryVersion         = 2
	resumedRetryVersion  = 3
	filteredRetryVersion = 4
	retryFreshFirst      = 128
	retryLastFirst       = 64
	retryRefilters       = 32
)

// NoTurns is RetryPolicy.From of a group in which no entry is to be delivered again.
var NoTurns = ClaimPlace{Due: math.MaxUint64, ID: streamid.Max}

func (p *RetryPolicy) append(b []byte) []byte {
	version := byte(retryVersion)
	if p.ResumedMS != 0 {
		version = resumedRetryVersion
	}
	if p.Filtered != (FilterHistory{}) {
		version = filteredRetryVersion
	}
	b = append(b, version)
	if p.FreshFirst {
		b[len(b)-1] |= retryFreshFirst
	}
	if p.LastFirst {
		b[len(b)-1] |= retryLastFirst
	}
	if p.Refilter.On {
		b[len(b)-1] |= retryRefilters
	}
	b = p.GroupRules.Append(b)
	for _, at := range [...]ClaimPlace{p.From, p.FinalFrom} {
		b = at.ID.AppendBytes(binary.AppendUvarint(b, at.Due))
	}
	if b = wire.AppendBool(b, p.Walking); p.Walking {
		b = p.Walk.AppendBytes(b)
	}
	b = keyspace.AppendUvarints(b, p.Redeliveries, p.DeadLetters, p.DeadRun, p.StuckUntilMS, p.StuckMS)
	if version >= resumedRetryVersion {
		b = binary.AppendUvarint(b, p.ResumedMS)
	}
	if version >= filteredRetryVersion {
		b = p.Filtered.append(b)
	}
	if p.Refilter.On {
		b = p.Refilter.From.AppendBytes(b)
	}
	if !p.Limits.None() {
		b = p.Usage.append(b)
	}
	return b
}

// readRetryPolicy reads a policy, or nil if there are no bytes.
func readRetryPolicy(b []byte) (*RetryPolicy, error) {
	if len(b) == 0 {
		return nil, nil
	}
	r := keyspace.NewReader(b)
	version := r.U8() &^ (retryRefilters | retryFreshFirst | retryLastFirst)
	if version < retryVersion || version > filteredRetryVersion {
		return nil, fmt.Errorf("stream: retry policy has version %d: not known here", version)
	}
	p := &RetryPolicy{GroupRules: protocol.ReadGroupRules(&r), FreshFirst: b[0]&retryFreshFirst != 0, LastFirst: b[0]&retryLastFirst != 0}
	p.From, p.FinalFrom = ClaimPlace{r.Uvarint(), protocol.ReadID(&r)}, ClaimPlace{r.Uvarint(), protocol.ReadID(&r)}
	if p.Walking = r.U8() != 0; p.Walking {
		p.Walk = protocol.ReadID(&r)
	}
	p.Redeliveries, p.DeadLetters, p.DeadRun = r.Uvarint(), r.Uvarint(), r.Uvarint()
	p.StuckUntilMS, p.StuckMS = r.Uvarint(), r.Uvarint()
	if version >= resumedRetryVersion {
		p.ResumedMS = r.Uvarint()
	}
	if version >= filteredRetryVersion {
		p.Filtered = readFilterHistory(&r)
	}
	if b[0]&retryRefilters != 0 {
		p.Refilter = RefilterWalk{On: true, From: protocol.ReadID(&r)}
	}
	if !p.Limits.None() {
		p.Usage = readLimitUsage(&r)
	}
	return p, r.Err("retry policy", nil)
}

// Print shows the policy in words; nothing if there is none.
func (p *RetryPolicy) Print() string {
	if p == nil {
		return ""
	}
	text := fmt.Sprintf("groupRules:%s,redeliveries:%d,deadLetters:%d,deadRun:%d,stuckUntilMS:%d,stuckMS:%d,from:%s,finalFrom:%s,walking:%t,walk:%s",
		p.GroupRules.Print(), p.Redeliveries, p.DeadLetters, p.DeadRun, p.StuckUntilMS, p.StuckMS, p.From.print(), p.FinalFrom.print(), p.Walking, printHalves(p.Walk, ","))
	if usage := p.Usage.print(); usage != "" {
		text += ",usage:{" + usage + "}"
	}
	if p.ResumedMS != 0 {
		text += fmt.Sprintf(",resumedMS:%d", p.ResumedMS)
	}
	if p.FreshFirst {
		text += ",freshFirst:true"
	}
	if p.LastFirst {
		text += ",lastFirst:true"
	}
	if f := p.Filtered; f != (FilterHistory{}) {
		text += fmt.Sprintf(",filtered:{failures:%d,failedMS:%d,workedMS:%d,streak:%d}", f.Failures, f.FailedMS, f.WorkedMS, f.Streak)
	}
	if p.Refilter != (RefilterWalk{}) {
		text += fmt.Sprintf(",refilter:{on:%t,from:%s}", p.Refilter.On, printHalves(p.Refilter.From, ","))
	}
	return " retry={" + text + "}"
}

// On reports whether the policy delivers entries again. p may be nil.
func (p *RetryPolicy) On() bool {
	return p != nil && (p.AckTimeoutMS > 0 || len(p.BackoffMS) > 0 || p.MaxDeliveries > 0 || p.DeadLetter != "")
}

// UsedUp reports whether e has had all its deliveries. p may be nil.
func (p *RetryPolicy) UsedUp(e PendingEntry) bool {
	return p.On() && (e.Deliveries == MaxDeliveries || p.MaxDeliveries > 0 && e.Deliveries >= p.MaxDeliveries)
}

// Empty reports whether the group needs no policy any more.
func (p *RetryPolicy) Empty() bool {
	return !p.On() && !p.Paused && p.DeadPause == 0 && p.Filter == "" && p.Limits.None() && !p.Walking && !p.Refilter.On
}

// SameRules reports whether pending entries have the same turns under both policies. o may be nil.
func (p *RetryPolicy) SameRules(o *RetryPolicy) bool {
	if o == nil {
		return !p.On()
	}
	return p.On() == o.On() && p.MaxDeliveries == o.MaxDeliveries && p.AckTimeoutMS == o.AckTimeoutMS && slices.Equal(p.BackoffMS, o.BackoffMS)
}

// Paused reports whether XREADGROUP is to find nothing.
func (g *Group) Paused() bool { return g.Retry != nil && g.Retry.Paused }

// PauseMS returns the pause after the delivery with this number.
func (p *RetryPolicy) PauseMS(deliveries uint64) uint64 {
	n := uint64(len(p.BackoffMS))
	if n == 0 {
		return 0
	}
	return p.BackoffMS[min(max(deliveries, 1), n)-1]
}

// Taken returns the turn of an entry that its owner has got at e.Time.
func (p *RetryPolicy) Taken(e PendingEntry) protocol.Turn {
	switch {
	case !p.On():
		return protocol.Turn{}
	case p.AckTimeoutMS == 0:
		return protocol.Turn{State: protocol.TurnKept}
	case p.UsedUp(e):
		return protocol.Turn{State: protocol.TurnLast, At: e.Time + p.AckTimeoutMS}
	}
	return protocol.Turn{State: protocol.TurnRetry, At: e.Time + p.AckTimeoutMS + p.PauseMS(e.Deliveries)}
}

// Released returns the turn of an entry that loses its owner at nowMS. It is delivered again after pauseMS, or it is spent.
func (p *RetryPolicy) Released(e PendingEntry, nowMS int64, pauseMS uint64) protocol.Turn {
	t := protocol.Turn{State: protocol.TurnRetry, At: uint64(nowMS), Owner: cmp.Or(e.CID, e.Owner)}
	switch {
	case !p.On():
		return protocol.Turn{}
	case e.Deliveries == MaxDeliveries:
		t.State = protocol.TurnRejected
	case p.UsedUp(e):
		t.State = protocol.TurnFailed
	default:
		t.At += pauseMS
	}
	return t
}

// Renew returns the turn that e has under the policy, if it had another one before.
func (p *RetryPolicy) Renew(e PendingEntry) protocol.Turn {
	switch {
	case e.State == protocol.TurnUnfiltered:
		return e.Turn
	case !p.On():
		return protocol.Turn{}
	case e.CID != 0:
		return p.Taken(e)
	case e.State == protocol.TurnNone || e.Final() != p.UsedUp(e):
		return p.Released(e, protocol.LongAgoMS, 0)
	}
	return e.Turn
}

// Waits reports whether e is to be left alone until its next turn.
func (p *RetryPolicy) Waits(e PendingEntry, nowMS int64) bool {
	switch {
	case p == nil || e.State != protocol.TurnRetry || uint64(nowMS) >= e.At:
		return false
	case e.CID == 0:
		return true
	}
	return uint64(nowMS) >= e.Time+p.AckTimeoutMS
}

// Buries reports whether spent entries become dead letters at nowMS.
func (p *RetryPolicy) Buries(nowMS int64) bool {
	return p.DeadLetter != "" && !p.Paused && p.StuckUntilMS <= uint64(nowMS)
}

// FailedBeforeResume reports whether the spent entry e says nothing about the workers since the last PAUSED NO.
func (p *RetryPolicy) FailedBeforeResume(e PendingEntry) bool {
	if e.CID != 0 {
		return e.Time < p.ResumedMS
	}
	return e.At < p.ResumedMS
}

// LostMS returns the time of the failure of e, which is taken from its owner at nowMS without an answer. A delivery from before
// the last PAUSED NO keeps its time, for FailedBeforeResume.
func (p *RetryPolicy) LostMS(e PendingEntry, nowMS int64) uint64 {
	if e.CID != 0 && e.Time < p.ResumedMS {
		return max(e.Time, protocol.LongAgoMS)
	}
	return uint64(nowMS)
}

// Abandoned returns the turn of an entry whose owner is deleted at nowMS.
func (p *RetryPolicy) Abandoned(e PendingEntry, nowMS int64) protocol.Turn {
	t := p.Released(e, nowMS, 0)
	if t.Final() {
		t.At = p.LostMS(e, nowMS)
	}
	return t
}

// SetRetry gives g the policy p, or none if p is empty.
func (tx *Tx) SetRetry(h *Head, g *Group, p *RetryPolicy) error {
	if p.On() != g.Retry.On() {
		h.switchRetries(g)
	}
	had, sameRules := g.Retry != nil, p.SameRules(g.Retry)
	if g.Retry = p; p.Empty() {
		g.Retry = nil
	}
	if !sameRules {
		tx.NoteGroup(h, g, protocol.SectionHeld, streamid.ID{}, streamid.Max)
		tx.NoteGroup(h, g, protocol.SectionConsumers, streamid.ID{}, streamid.ID{})
	}
	tx.ChangedGroup(h, g)
	if has := g.Retry != nil; has != had {
		key := AppendRetryKey(nil, h.Prefix, g.Name)
		put := tx.Batch.Delete
		if has {
			put = func(key []byte) error { return tx.Batch.Set(key, nil) }
		}
		if err := put(key); err != nil {
			return fmt.Errorf("retry policy of group %q of %q: %w", g.Name, h.Name, err)
		}
	}
	if g.Retry == nil {
		return nil
	}
	return tx.WakeGroups(h, tx.NowMS)
}

// AwaitTurn puts h on the agenda for an entry with this turn.
func (tx *Tx) AwaitTurn(h *Head, t protocol.Turn) error {
	if t.State != protocol.TurnRetry && !t.Final() {
		return nil
	}
	return tx.WakeGroups(h, max(int64(t.At), tx.NowMS))
}

// TendHead is the part of a head that lets a pass over all groups with a policy take several steps.
//
//	+----------------+---------------------------------+
//	| nextMS uvarint | from: length uvarint, bytes     |
//	+----------------+---------------------------------+
type TendHead struct {
	From   []byte // the name of the group at which the pass goes on; empty: none is under way
	NextMS int64  // when the next pass is due, as far as is known; zero: never
}

func (t *TendHead) append(b []byte) []byte {
	return wire.AppendBytes(binary.AppendUvarint(b, uint64(t.NextMS)), t.From)
}

func readTend(r *keyspace.Reader) TendHead {
	return TendHead{NextMS: int64(r.Uvarint()), From: append([]byte(nil), r.Bytes()...)}
}

// WakeGroups is Wake for the work of a group. A pass that is under way may have left that group behind.
func (tx *Tx) WakeGroups(h *Head, atMS int64) error {
	if len(h.Tend.From) > 0 {
		h.Tend.NextMS = keyspace.Earliest(h.Tend.NextMS, atMS)
		tx.Dirty(h)
	}
	return tx.Wake(h, atMS)
}
