package stream

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/partitions"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/internal/tier"
	"millrace/stream/protocol"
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
//  2. Call store.Tx.Wake wherever a command creates work, or makes it due earlier.
//
// DEL, RENAME, COPY and splits of the shard need nothing more, because they know the agenda.

// duties lists all kinds of work.
var duties []store.Duty

// The list is set here, because commands refer to it.
func init() {
	duties = []store.Duty{
		retention.EndEntries,
		retention.SweepEnds,
		retention.FinishTrims,
		retention.Retain,
		partitions.TrimCapped,
		groups.EvictSpared,
		groups.TendRetries,
		entries.Promote,
		retention.TendCompaction,
		partitions.FreeReleased,
		partitions.ReleaseChildren,
		partitions.Borrow,
		tier.Tend,
		partitions.RetireOrigin,
		retention.WatchEmpty, // after all duties that can delete the last entry
	}
}

// _DUE [NOSPACE] [SHORT]: does work of streams whose time has come. With NOSPACE, work that adds entries waits. With SHORT, it does less.
var dueCmd = keyspace.Command{
	Name: "_due", Arity: -1, Flags: command.Write | command.Internal, Group: "stream",
	Summary: "Does the work of streams that is due, such as the removal of old entries.",
	Work:    store.DueWork,
	Run:     store.WithTx(runDue),
}

func runDue(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	left, ofStream := store.DueUnits, store.DueOfStream
	for _, option := range argv[1:] {
		switch {
		case command.IsWord(option, "SHORT"):
			left, ofStream = store.DueUnits/store.ShortDue, store.DueOfStream/store.ShortDue
		case command.IsWord(option, "NOSPACE"):
			tx.NoSpace = true
		}
	}
	if tx.State.Sys.Reset.Walks() {
		if err := walkAfterReset(tx, ofStream); err != nil {
			return resp.Value{}, err
		}
		left -= ofStream
	}
	if tx.State.Sys.Walk != 0 {
		if err := retention.WalkPolicies(tx); err != nil {
			return resp.Value{}, err
		}
		left = max(left-retention.PolicyWalkNames, ofStream)
	}
	if !tx.State.Sys.Agenda.Due(tx.NowMS) {
		return resp.OK, nil
	}
	err := tx.EachDue(kv.SystemAgenda, func() bool { return left <= 0 }, func(name []byte, atMS int64) error {
		h, err := tx.LoadHead(name)
		if err == nil && (h == nil || h.DueMS() != atMS) {
			err = fmt.Errorf("stream: %d on the agenda for %q is of no stream", atMS, name)
		}
		if err != nil {
			return err
		}
		n, err := work(tx, h, min(left, ofStream))
		left -= n
		tx.Count(protocol.DueWork, uint64(n))
		return err
	})
	return resp.OK, err
}

// work does the work of h that is due, and notes when it is due again. It returns how many units that took.
func work(tx *store.Tx, h *store.Head, most int) (units int, err error) {
	units = 1
	if tx.Lapsed(&h.Key) {
		return remove(tx, h)
	}
	if err := tx.CatchUp(h); err != nil {
		return units, err
	}
	goes, err := retention.IsEmptyTooLong(tx, h)
	if err != nil {
		return units, err
	}
	if goes {
		return remove(tx, h)
	}
	if h.Policy != nil {
		h.Policy.Noted = true // so that retention.ApplyPolicies leaves h alone
		defer func() { h.Policy.Noted = false }()
	}
	// Both times are cleared before any work sets one, because EachDue needs h to leave the agenda.
	n, reclaims := 0, h.Garbage.DueMS != 0 && h.Garbage.DueMS <= tx.NowMS
	if reclaims {
		err = tx.SetReclaim(h, 0)
	}
	if err == nil && h.AgendaMS != 0 && h.AgendaMS <= tx.NowMS {
		n, err = allDuties(tx, h, most-units)
		units += n
	}
	if err == nil && reclaims {
		n, err = tx.Reclaim(h, max(most-units, store.MinDutyUnits))
		units += n
	}
	return units, err
}

// remove is the work of a stream that has to go.
func remove(tx *store.Tx, h *store.Head) (units int, err error) {
	units = 1 + int(min(h.RecordCount(), keyspace.PointDeleteMax))
	return units, tx.Remove(&h.Key)
}

// allDuties calls all duties of h.
func allDuties(tx *store.Tx, h *store.Head, most int) (units int, err error) {
	if err := tx.SetAgenda(h, 0); err != nil {
		return 0, err
	}
	if h.IsDraft() { // it stays on the agenda, so that its work is not forgotten under another name
		return 0, tx.Wake(h, tx.NowMS+store.MirroredPauseMS)
	}
	if tx.MirrorOf(h.Name) != nil { // only the source changes it
		units, err = tx.DoDuties(h, []store.Duty{tier.Tend}, most)
		return units, keyspace.FirstError(err, tx.Wake(h, tx.NowMS+store.MirroredPauseMS))
	}
	added, pending := h.Added, h.Pending
	units, err = tx.DoDuties(h, duties, most)
	if err == nil && h.Policy != nil && (h.Added != added || h.Pending != pending) {
		err = tx.Wake(h, tx.NowMS+retention.RetainPauseMS) // a duty after retention.Retain has added entries, or freed some
	}
	return units, err
}
