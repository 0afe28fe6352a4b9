package partitions

import (
	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// After a CONVERT or a SCALE, a key may have delayed entries in its partition and in the ancestors of that partition. Two rules
// keep them in the order of their times. Among equal times, the ancestor's entry goes first, because it was scheduled first.
//
//  1. Before a partition promotes an entry, it must know that no ancestor has an earlier one to hand over. It asks with an intent:
//     each ancestor answers _XEARLIEST, and _XCLEARED notes the least answer. An ancestor gets no new entries of keys that it has
//     lost, so an answer stays true, and the questions end with the last such entry.
//  2. Before a partition takes an entry of a handover, it promotes its own earlier ones.
//
// For example, the origin has entries for 5 s and 7 s, and partition 1 has one for 6 s. At 9 s the partition asks, hears "5 s", and
// waits. The handover then adds all three in order.
//
// One ancestor may overtake another, because it does not ask its descendants. So a partition with several ancestors schedules the
// entries of a handover again, and rule 1 merges them. Their new tickets are 1 ms earlier, to go before its own of the same time.

// askPauseMS is the time after an answer without progress at which a partition asks again. It doubles up to entries.PromotePauseMS.
const askPauseMS = 100

// mergesHandovers reports whether the partition h schedules the entries of a handover again.
func mergesHandovers(tx *store.Tx, h *store.Head) (bool, error) {
	if tx.Level < level.HandoversMerge {
		return false, nil
	}
	l, err := tx.LoadLayout(h)
	return err == nil && len(entries.AncestorsOf(l, h.Part.Index)) > 1, err
}

// _XEARLIEST partition number from: looks for the first ticket from a short ID on whose entry the partition will hand over. It answers one word:
// that ticket or streamid.Max as a short ID, and a byte. If the byte is 1, the search has stopped early, and the ticket is where it can go on.
var xearliest = keyspace.Command{
	Name: "_xearliest", Arity: 4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Handovers,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Finds the first delayed entry that a partition will hand over.",
	Work:    store.DueWork,
	Run:     store.WithTx(runXEarliest),
}

func runXEarliest(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	r := keyspace.NewReader(argv[3])
	from := protocol.ReadShortID(&r)
	h, err := partitionOfStream(tx, argv[1], argv[2])
	earliest, unfinished, before := streamid.Max, false, tx.Spent
	if h != nil {
		err = tx.EachScheduled(h, from, func(ticket streamid.ID, record []byte) (bool, error) {
			_, moved, err := entries.MovedTo(tx, h, record)
			if unfinished = !moved && tx.Spent-before >= store.DueUnits; moved || unfinished {
				earliest = ticket
			}
			return earliest == streamid.Max, keyspace.FirstError(err, tx.StepWrite(len(record)))
		})
	}
	return resp.Bulk(wire.AppendBool(earliest.AppendShort(nil), unfinished)), err
}

// _XCLEARED partition number reply…: ends a question with the replies of the ancestors.
var xcleared = keyspace.Command{
	Name: "_xcleared", Arity: -4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Handovers,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Notes up to which time a partition may add its delayed entries.",
	Work:    store.DueWork,
	Run:     store.WithTx(runXCleared),
}

func runXCleared(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, err := partitionOfStream(tx, argv[1], argv[2])
	if h == nil || !h.Part.Family.Cleared.Asking {
		return resp.OK, err
	}
	c := &h.Part.Family.Cleared
	least, goOn := streamid.Max, false
	for _, reply := range partReplies(argv[3:]) {
		r := keyspace.NewReader(reply.Str)
		ticket, unfinished := protocol.ReadShortID(&r), r.Bool()
		if reply.IsErr() || !r.Done() { // the reply is lost
			ticket, unfinished = c.UpTo, false
		}
		if ticket.Less(least) {
			least, goOn = ticket, unfinished
		}
	}
	c.Asking = false
	tx.Dirty(h)
	if !c.UpTo.Less(least) {
		return resp.OK, tx.Wake(h, tx.NowMS+min(max(tx.NowMS-int64(c.SinceMS), askPauseMS), entries.PromotePauseMS))
	}
	*c = protocol.Clearance{UpTo: least}
	if goOn { // otherwise the search might never reach the end of a busy ancestor
		err = entries.AskAncestors(tx, h)
	}
	return resp.OK, keyspace.FirstError(err, tx.Wake(h, tx.NowMS))
}

// promoteBefore promotes the entries that h keeps from the ticket from on and before the time atMS, while the call has spent less than
// limit. It moves from on, and reports whether no such entry is left.
func promoteBefore(tx *store.Tx, h *store.Head, from *streamid.ID, atMS uint64, limit int) (done bool, err error) {
	if atMS <= max(from.MS, h.Sched.First.MS) {
		return true, nil
	}
	done = true
	err = tx.EachScheduled(h, *from, func(ticket streamid.ID, record []byte) (bool, error) {
		if *from = ticket; atMS <= ticket.MS {
			return false, nil
		}
		_, moved, err := entries.MovedTo(tx, h, record)
		if done = err == nil && tx.Spent < limit && ticket.MS <= uint64(tx.NowMS); !done || moved {
			return done, keyspace.FirstError(err, tx.StepWrite(len(record)))
		}
		if done, err = entries.MayPromote(tx, h, ticket, record); done && err == nil {
			_, err = entries.PromoteOne(tx, h, ticket, record)
		}
		return done, err
	})
	return done && err == nil, err
}
