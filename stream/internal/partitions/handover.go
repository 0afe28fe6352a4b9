package partitions

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// SCALE and CONVERT move no delayed entry, so its ticket goes on naming the partition that has it. If that partition no longer has the
// key when the entry falls due, it hands the entry over with an intent:
//
//	the old partition                             the partition of the key
//	collects its due entries, and begins    ->    _XTAKE adds as many as it can, and answers their number
//	_XHANDED deletes those that were taken  <-
//
// A part runs exactly once, and so does the command that ends an intent. The entries stay in the old partition until then, so one that
// is not taken is simply due again: its partition may be full, or be in the middle of a SCALE. A partition promotes nothing while its
// handover is under way, which keeps the entries of each key in the order of their tickets. handover_order.go merges them
// with those of the new partition.

// _XTAKE partition number records: adds the first of some scheduled entries, as far as the partition takes them now, and answers how many.
// It answers -1 if it has added only earlier entries of its own.
var xtake = keyspace.Command{
	Name: "_xtake", Arity: protocol.XTakeArity, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Handovers,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Adds delayed entries that have fallen due in another partition.",
	Work:    store.DueWork,
	Run:     store.WithTx(runXTake),
}

func runXTake(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, err := partitionOfStream(tx, argv[1], argv[2])
	if h == nil || h.Part.Phase == store.PhaseClosed || tx.Level < level.Handovers {
		return resp.Int(0), err
	}
	merges, err := mergesHandovers(tx, h)
	if err != nil {
		return resp.Value{}, err
	}
	taken, limit, own, added := int64(0), tx.Spent+2*store.DueUnits, streamid.ID{}, h.Added
	for r := keyspace.NewReader(argv[3]); len(r.Rest) > 0 && taken < entries.MaxHandedEntries && tx.Spent < limit; taken++ {
		atMS, record, ok, err := r.Uvarint(), r.Bytes(), true, error(nil)
		if !merges {
			ok, err = promoteBefore(tx, h, &own, atMS, limit)
		}
		if ok {
			ok, err = takeHanded(tx, h, record, atMS, merges)
		}
		if err != nil && !tx.Forgive(err) {
			return resp.Value{}, err
		}
		if !ok {
			break
		}
	}
	if taken == 0 && h.Added != added {
		taken = -1
	}
	return resp.Int(taken), nil
}

// takeHanded adds the scheduled entry with a record to h, or with merges schedules it again. It reports whether h has taken it.
func takeHanded(tx *store.Tx, h *store.Head, record []byte, atMS uint64, merges bool) (bool, error) {
	s, errRecord := protocol.DecodeScheduled(record)
	if errRecord != nil || !s.Valid() || s.Repeats() {
		return false, nil //nolint:nilerr // it is an argument, and no stored record
	}
	words, err := protocol.EntryWords(s.Entry)
	if err != nil || !h.Part.Holds(words) {
		return false, err
	}
	if ok, err := retention.TakesOwnEntry(tx, h, func() ([][]byte, error) { return words, nil }); !ok || err != nil {
		return false, err
	}
	if merges {
		return true, keyspace.FirstError(entries.Schedule(tx, h, h.NewTicket(max(int64(atMS)-1, 1)), s), tx.StepWrite(len(record)))
	}
	return true, entries.AppendScheduled(tx, h, s, words)
}

// _XHANDED partition number tickets… reply…: ends a handover. It has the tickets and the reply of each part.
var xhanded = keyspace.Command{
	Name: "_xhanded", Arity: -5, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Handovers,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Deletes the delayed entries that other partitions have added.",
	Work:    store.DueWork,
	Run:     store.WithTx(runXHanded),
}

func runXHanded(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, err := partitionOfStream(tx, argv[1], argv[2])
	if h == nil || h.Part.Family.Handed.IsZero() {
		return resp.OK, err
	}
	parts := len(argv[3:]) / 2
	progress := false
	for i, reply := range partReplies(argv[3+parts : 3+2*parts]) {
		taken := reply.Int
		if replyLost(reply) { // it has run, and a full partition is the exception
			taken = entries.MaxHandedEntries
		}
		progress = progress || taken != 0
		r := keyspace.NewReader(argv[3+i])
		for taken = min(taken, entries.MaxHandedEntries); taken > 0 && len(r.Rest) > 0 && !r.Bad; taken-- {
			ticket, s, err := entries.ScheduledAt(tx, h, protocol.ReadShortID(&r))
			if s != nil && err == nil {
				err = entries.Unschedule(tx, h, ticket, s)
			}
			if err != nil {
				return resp.Value{}, err
			}
		}
	}
	nextMS := tx.NowMS
	if !progress {
		nextMS += entries.PromotePauseMS
		h.Sched.StuckUntilMS = uint64(nextMS)
	}
	h.Part.Family.Handed = streamid.ID{}
	tx.Dirty(h)
	return resp.OK, tx.Wake(h, nextMS)
}
