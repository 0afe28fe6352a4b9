package streams

import (
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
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

const (
	// maxClearWaitMS is how long a due entry waits for ancestors that make no progress. Then it is promoted out of order.
	maxClearWaitMS = 10_000
	// askPauseMS is the time after an answer without progress at which a partition asks again. It doubles up to promotePauseMS.
	askPauseMS = 100
)

// clearance is what a partition knows about the delayed entries of its ancestors.
//
//	+----------------+-----------------+-----------+
//	| upTo: short ID | sinceMS uvarint | asking u8 |
//	+----------------+-----------------+-----------+
type clearance struct {
	upTo    ID     // no ancestor will hand over an entry with a ticket before it
	sinceMS uint64 // the time at which an entry has begun to wait for upTo to rise; zero: none has
	asking  bool   // a question is under way
}

func (c clearance) append(b []byte) []byte {
	return wire.AppendBool(keyspace.AppendUvarints(c.upTo.appendShort(b), c.sinceMS), c.asking)
}

func readClearance(r *keyspace.Reader) clearance {
	return clearance{readShortID(r), r.Uvarint(), r.Bool()}
}

// ancestorsOf returns the names of the partitions that had the keys of partition p before it.
func ancestorsOf(l *partition.Layout, p int) (names [][]byte) {
	if l.HasOrigin() {
		names = append(names, l.OriginName())
	}
	for _, size := range l.Earlier {
		if size <= p {
			names = append(names, l.NameOf(p%size))
		}
	}
	return slices.CompactFunc(names, slices.Equal)
}

// mergesHandovers reports whether the partition h schedules the entries of a handover again.
func (tx *Tx) mergesHandovers(h *Head) (bool, error) {
	if tx.Level < level.HandoversMerge {
		return false, nil
	}
	l, err := tx.layout(h)
	return err == nil && len(ancestorsOf(l, h.part.index)) > 1, err
}

// awaitAncestors returns the time until which the due entry with a ticket waits for the ancestors of h, or zero if it need not wait.
// h may be any stream.
func (tx *Tx) awaitAncestors(h *Head, ticket ID) (untilMS int64, err error) {
	if !h.isPartition() || h.isOrigin() || tx.Level < level.Four || ticket.MS < h.part.family.cleared.upTo.MS {
		return 0, nil
	}
	c := &h.part.family.cleared
	if err := tx.askAncestors(h); err != nil || !c.asking {
		return 0, err
	}
	if c.sinceMS == 0 {
		c.sinceMS = uint64(tx.NowMS)
		tx.dirty(h)
	}
	if untilMS = int64(max(ticket.MS, c.sinceMS)) + maxClearWaitMS; untilMS <= tx.NowMS {
		return 0, nil
	}
	return untilMS, nil
}

// askAncestors begins a question, unless one is under way or h has no ancestors. The shard does not refuse it, because a partition has one at most.
func (tx *Tx) askAncestors(h *Head) error {
	c := &h.part.family.cleared
	if c.asking {
		return nil
	}
	l, err := tx.layout(h)
	if err != nil {
		return err
	}
	number := strconv.AppendUint(nil, l.Number, 10)
	in := intent.Intent{Then: [][]byte{[]byte("_XCLEARED"), h.Name, number}, Unattended: true}
	for _, name := range ancestorsOf(l, h.part.index) {
		in.Parts = append(in.Parts, intent.Part{Slot: kv.Slot(name), Cmds: [][][]byte{{[]byte("_XEARLIEST"), name, number, c.upTo.appendShort(nil)}}})
	}
	tx.dirty(h)
	if c.asking = len(in.Parts) > 0; !c.asking {
		c.upTo = MaxID
		return nil
	}
	_, err = txn.Begin(&tx.Tx, h.Name, in)
	return err
}

// _XEARLIEST partition number from: looks for the first ticket from a short ID on whose entry the partition will hand over. It answers one word:
// that ticket or MaxID as a short ID, and a byte. If the byte is 1, the search has stopped early, and the ticket is where it can go on.
var xearliest = keyspace.Command{
	Command: command.Command{
		Name: "_xearliest", Arity: 4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Four,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Finds the first delayed entry that a partition will hand over.",
	},
	Work: dueWork,
	Run:  withTx(runXEarliest),
}

func runXEarliest(tx *Tx, argv [][]byte) (resp.Value, error) {
	r := keyspace.NewReader(argv[3])
	from := readShortID(&r)
	h, err := tx.partitionOfStream(argv[1], argv[2])
	earliest, unfinished, before := MaxID, false, tx.Spent
	if h != nil {
		err = tx.eachScheduled(h, from, func(ticket ID, record []byte) (bool, error) {
			_, moved, err := tx.movedTo(h, record)
			if unfinished = !moved && tx.Spent-before >= dueUnits; moved || unfinished {
				earliest = ticket
			}
			return earliest == MaxID, keyspace.FirstError(err, tx.StepWrite(len(record)))
		})
	}
	return resp.Bulk(wire.AppendBool(earliest.appendShort(nil), unfinished)), err
}

// _XCLEARED partition number reply…: ends a question with the replies of the ancestors.
var xcleared = keyspace.Command{
	Command: command.Command{
		Name: "_xcleared", Arity: -4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Four,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Notes up to which time a partition may add its delayed entries.",
	},
	Work: dueWork,
	Run:  withTx(runXCleared),
}

func runXCleared(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, err := tx.partitionOfStream(argv[1], argv[2])
	if h == nil || !h.part.family.cleared.asking {
		return resp.OK, err
	}
	c := &h.part.family.cleared
	least, goOn := MaxID, false
	for _, reply := range partReplies(argv[3:]) {
		r := keyspace.NewReader(reply.Str)
		ticket, unfinished := readShortID(&r), r.Bool()
		if reply.IsErr() || !r.Done() { // the reply is lost
			ticket, unfinished = c.upTo, false
		}
		if ticket.Less(least) {
			least, goOn = ticket, unfinished
		}
	}
	c.asking = false
	tx.dirty(h)
	if !c.upTo.Less(least) {
		return resp.OK, tx.wake(h, tx.NowMS+min(max(tx.NowMS-int64(c.sinceMS), askPauseMS), promotePauseMS))
	}
	*c = clearance{upTo: least}
	if goOn { // otherwise the search might never reach the end of a busy ancestor
		err = tx.askAncestors(h)
	}
	return resp.OK, keyspace.FirstError(err, tx.wake(h, tx.NowMS))
}

// promoteBefore promotes the entries that h keeps from the ticket from on and before the time atMS, while the call has spent less than
// limit. It moves from on, and reports whether no such entry is left.
func (tx *Tx) promoteBefore(h *Head, from *ID, atMS uint64, limit int) (done bool, err error) {
	if atMS <= max(from.MS, h.sched.first.MS) {
		return true, nil
	}
	done = true
	err = tx.eachScheduled(h, *from, func(ticket ID, record []byte) (bool, error) {
		if *from = ticket; atMS <= ticket.MS {
			return false, nil
		}
		_, moved, err := tx.movedTo(h, record)
		if done = err == nil && tx.Spent < limit && ticket.MS <= uint64(tx.NowMS); !done || moved {
			return done, keyspace.FirstError(err, tx.StepWrite(len(record)))
		}
		if done, err = tx.mayPromote(h, ticket, record); done && err == nil {
			_, err = tx.promoteOne(h, ticket, record)
		}
		return done, err
	})
	return done && err == nil, err
}
