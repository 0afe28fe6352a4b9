package streams

import (
	"fmt"
	"sync/atomic"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A stream can have work to do although nobody writes to it: for example, its policy says that entries go after an
// hour. The agenda is the timetable of all streams with such work. A stream stands there once, at the earliest time of
// any of its work, and its head has the same time.
//
// When that time comes, the shard's leader proposes _DUE, an ordinary command in an ordinary record; see state.State.Due. It
// takes the streams in the order of the agenda and calls each of the duties below. All replicas decide from the state and
// the time of the record what is due. So a new leader has nothing to take over.
//
// The time is a lower bound: a change that makes work due later leaves it alone, and the next _DUE finds nothing to do
// and notes the right time.
//
// To add another kind of work:
//
//  1. Write a duty, and add it to the list. It does the work that is due, but not more than it may, and answers when it
//     wants to be called next.
//  2. Call Tx.wake wherever a command creates work, or makes it due earlier.
//
// DEL, RENAME, COPY and splits of the shard need nothing more, because they know the agenda.

// duty does one kind of work on a stream, as far as it is due at tx.NowMS. It may read, write or delete about most
// records. units is how many it did. nextMS is the time at which there may be more work: tx.NowMS if the duty
// had to stop early, and zero if only another command can create work.
type duty func(tx *Tx, h *Head, most int) (units int, nextMS int64, err error)

// duties lists all kinds of work.
var duties []duty

// The list is set here, because commands refer to it.
func init() {
	duties = []duty{endEntries, sweepEnds, finishTrims, retain, trimCapped, evictSpared, tendRetries, promote, tendCompaction, freeReleased, releaseChildren, borrow, tendTier, retireOrigin}
}

// The bounds of one _DUE. It takes a few milliseconds. A stream with more work than dueOfStream goes back to the agenda,
// behind those that were due before.
const (
	dueUnits    = 1024
	dueOfStream = 512
	// shortDue divides both bounds for _DUE SHORT.
	shortDue = 4
)

// dueWork bounds the work of a _DUE, and of the commands that do such work for another shard.
var dueWork = keyspace.Work{Fixed: 12 * (dueUnits + dueOfStream)}

// _DUE [NOSPACE] [SHORT]: does work of streams whose time has come. With NOSPACE, work that adds entries waits. With SHORT, it does less.
var dueCmd = keyspace.Command{
	Command: command.Command{
		Name: "_due", Arity: -1, Flags: command.Write | command.Internal, Group: "stream",
		Summary: "Does the work of streams that is due, such as the removal of old entries.",
	},
	Work: dueWork,
	Run:  withTx(runDue),
}

func runDue(tx *Tx, argv [][]byte) (resp.Value, error) {
	left, ofStream := dueUnits, dueOfStream
	for _, option := range argv[1:] {
		switch {
		case command.IsWord(option, "SHORT"):
			left, ofStream = dueUnits/shortDue, dueOfStream/shortDue
		case command.IsWord(option, "NOSPACE"):
			tx.noSpace = true
		}
	}
	if tx.state.Sys.Reset.Walks() {
		if err := tx.walkAfterReset(ofStream); err != nil {
			return resp.Value{}, err
		}
		left -= ofStream
	}
	if tx.state.Sys.Walk != 0 {
		if err := tx.walkPolicies(); err != nil {
			return resp.Value{}, err
		}
		left = max(left-policyWalkNames, ofStream)
	}
	if !tx.state.Sys.Agenda.Due(tx.NowMS) {
		return resp.OK, nil
	}
	err := tx.EachDue(kv.SystemAgenda, func() bool { return left <= 0 }, func(name []byte, atMS int64) error {
		h, err := tx.loadHead(name)
		if err == nil && (h == nil || h.dueMS() != atMS) {
			err = fmt.Errorf("stream: %d on the agenda for %q is of no stream", atMS, name)
		}
		if err != nil {
			return err
		}
		n, err := tx.work(h, min(left, ofStream))
		left -= n
		tx.count(DueWork, uint64(n))
		return err
	})
	return resp.OK, err
}

// mirroredPauseMS is the time between two looks whether a stream with work is still mirrored.
const mirroredPauseMS = 10_000

// work does the work of h that is due, and notes when it is due again. It returns how many units that took.
func (tx *Tx) work(h *Head, most int) (units int, err error) {
	units = 1
	if tx.Lapsed(&h.Key) {
		return units + int(min(h.RecordCount(), keyspace.PointDeleteMax)), tx.Remove(&h.Key)
	}
	if err := tx.catchUp(h); err != nil {
		return units, err
	}
	if h.policy != nil {
		h.policy.noted = true // so that applyPolicies leaves h alone
		defer func() { h.policy.noted = false }()
	}
	// Both times are cleared before any work sets one, because EachDue needs h to leave the agenda.
	n, reclaims := 0, h.garbage.dueMS != 0 && h.garbage.dueMS <= tx.NowMS
	if reclaims {
		err = tx.setReclaim(h, 0)
	}
	if err == nil && h.AgendaMS != 0 && h.AgendaMS <= tx.NowMS {
		n, err = tx.allDuties(h, most-units)
		units += n
	}
	if err == nil && reclaims {
		n, err = tx.reclaim(h, max(most-units, minDutyUnits))
		units += n
	}
	return units, err
}

// allDuties calls all duties of h.
func (tx *Tx) allDuties(h *Head, most int) (units int, err error) {
	if err := tx.setAgenda(h, 0); err != nil {
		return 0, err
	}
	if h.isDraft() { // it stays on the agenda, so that its work is not forgotten under another name
		return 0, tx.wake(h, tx.NowMS+mirroredPauseMS)
	}
	if tx.mirrorOf(h.Name) != nil { // only the source changes it
		units, err = tx.doDuties(h, []duty{tendTier}, most)
		return units, keyspace.FirstError(err, tx.wake(h, tx.NowMS+mirroredPauseMS))
	}
	added, pending := h.Added, h.Pending
	units, err = tx.doDuties(h, duties, most)
	if err == nil && h.policy != nil && (h.Added != added || h.Pending != pending) {
		err = tx.wake(h, tx.NowMS+retainPauseMS) // a duty behind retain has added entries, or freed some
	}
	return units, err
}

// coldPauseMS is the time after which a duty looks again for a cold block that it has wished. So a stream that waits for the
// bucket costs four records a second.
const coldPauseMS = 250

// minDutyUnits is the share of a duty when those before it have used all units up.
const minDutyUnits = 32

// doDuties calls some duties of h, and makes sure that h is on the agenda when they want to be called next.
func (tx *Tx) doDuties(h *Head, some []duty, most int) (units int, err error) {
	nextMS := int64(0)
	for _, do := range some {
		n, atMS, err := do(tx, h, max(most-units, minDutyUnits))
		if tx.forgive(err) { // _DUE is not undone, because the work of other streams must not wait for the bucket
			atMS, err = tx.NowMS+coldPauseMS, nil
		}
		if err != nil {
			return units, fmt.Errorf("work of %q: %w", h.Name, err)
		}
		units, nextMS = units+n, keyspace.Earliest(nextMS, atMS)
	}
	return units, tx.resume(h, nextMS)
}

// mayAppend reports whether a duty can add an entry to h now. A nil h is a missing stream.
func (tx *Tx) mayAppend(h *Head) bool {
	return !tx.noSpace && (h == nil || h.Type == keyspace.TypeStream && !h.isRoot() && !h.Expired(tx.NowMS) && h.Last != MaxID && !h.fullWith(0))
}

// appendOwn adds an entry that no XADD brings, under the next ID. A nil h is a missing stream, which is created
// at name. Each KiB takes a unit, so that a _DUE writes about a MiB at most.
func (tx *Tx) appendOwn(h *Head, name []byte, words [][]byte, endMS int64) error {
	a, last := addArgs{auto: true, words: words, endMS: endMS}, ID{}
	if h != nil {
		last = h.Last
	}
	var into *Head
	if h.isPartition() {
		into = h
	}
	id, _ := a.nextID(into, last, tx.PeakMS()) // no refusal, because the caller has looked at h.Last
	tx.noteStray(h, id, words)
	_, err := tx.add(h, name, &a, id)
	return keyspace.FirstError(err, tx.Step(2+len(words)/64+int(a.size()>>10)))
}

// wake puts h on the agenda at atMS, unless it is there at an earlier time.
func (tx *Tx) wake(h *Head, atMS int64) error {
	if h.AgendaMS != 0 && h.AgendaMS <= atMS {
		return nil
	}
	return tx.setAgenda(h, atMS)
}

// resume is wake, except that zero means never.
func (tx *Tx) resume(h *Head, atMS int64) error {
	if atMS == 0 {
		return nil
	}
	return tx.wake(h, atMS)
}

// setAgenda makes the duties of h due at atMS. Zero means never.
func (tx *Tx) setAgenda(h *Head, atMS int64) error { return tx.setDue(h, atMS, h.garbage.dueMS) }

// dueMS returns the time of h on the agenda; zero: it is not there. Tx.reclaim has a time of its own, so that
// the duties, and what commands say of them, do not depend on how entries are stored.
func (h *Head) dueMS() int64 { return keyspace.Earliest(h.AgendaMS, h.garbage.dueMS) }

// setDue sets the times of the duties of h and of Tx.reclaim, and moves h to the earlier one on the agenda.
func (tx *Tx) setDue(h *Head, dutiesMS, reclaimMS int64) error {
	if dutiesMS == h.AgendaMS && reclaimMS == h.garbage.dueMS {
		return nil
	}
	from, to := h.dueMS(), keyspace.Earliest(dutiesMS, reclaimMS)
	if from != to && from != 0 {
		if err := tx.DropTime(kv.SystemAgenda, h.Name, from); err != nil {
			return err
		}
	}
	h.AgendaMS, h.garbage.dueMS = dutiesMS, reclaimMS
	tx.dirty(h)
	if from == to || to == 0 {
		return nil
	}
	return tx.AddTime(kv.SystemAgenda, h.Name, to)
}

// Event is something that streams and groups do by themselves.
type Event int

// The events that a State counts.
const (
	DueWork        Event = iota // a unit of work in a _DUE
	Trimmed                     // a policy has deleted an entry
	TrimmedPending              // such an entry has left a pending list
	Redelivered                 // a retry policy has delivered an entry again
	DeadTimedOut                // an entry has become a dead letter, for one of these reasons
	DeadFailed
	DeadRejected
	DeadUnfiltered
	GroupPaused  // DEAD-PAUSE has paused a group
	Promoted     // a scheduled entry was added to its stream
	Replaced     // compaction has deleted an entry
	FilterFailed // the filter of a group could not be computed for an entry
	DeadTrimmed  // an entry has become a dead letter, because its stream spared too many
	numEvents
)

// Events has the count of each Event, for all States that share it. The counts are not part of the state.
type Events [numEvents]atomic.Uint64

// count counts an event n times. A read counts nothing.
func (tx *Tx) count(e Event, n uint64) {
	if tx.state != nil && tx.state.Events != nil && n > 0 {
		tx.state.Events[e].Add(n)
	}
}
