package streams

import (
	"maps"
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

// SCALE and CONVERT move no delayed entry, so its ticket goes on naming the partition that has it. If that partition no longer has the
// key when the entry falls due, it hands the entry over with an intent:
//
//	the old partition                             the partition of the key
//	promote collects due entries, begins    ->    _XTAKE adds as many as it can, and answers their number
//	_XHANDED deletes those that were taken  <-
//
// A part runs exactly once, and so does the command that ends an intent. The entries stay in the old partition until then, so one that
// is not taken is simply due again: its partition may be full, or be in the middle of a SCALE. A partition promotes nothing while its
// handover is under way, which keeps the entries of each key in the order of their tickets. partition_handover_order.go merges them
// with those of the new partition.

// The bounds of one handover. It has at least one entry.
const (
	maxHandedEntries = 256
	maxHandedBytes   = 256 << 10
)

// handover collects the due entries of a partition whose keys are in others.
type handover struct {
	to             map[int]*handedEntries // by partition
	entries, bytes int
	last           ID // the greatest ticket
}

// handedEntries are the entries for one partition, in the order of their tickets.
type handedEntries struct {
	tickets []byte // short IDs
	records []byte // for each, the time of its ticket as a uvarint, and its record with its length
}

// movedTo returns the partition that has the key of a scheduled entry of h. moved is false if that is h itself.
func (tx *Tx) movedTo(h *Head, record []byte) (p int, moved bool, err error) {
	if !h.isPartition() || len(h.part.family.cuts) == 0 || tx.Level < level.Four {
		return 0, false, nil
	}
	s, err := decodeScheduled(record)
	if err != nil {
		return 0, false, err
	}
	words, err := entryWords(s.entry)
	p = partition.OfKey(partition.Key(words, h.part.field), h.part.count)
	return p, p != h.part.index, err
}

// add adds an entry for partition p, and reports whether there was room for it.
func (o *handover) add(p int, ticket ID, record []byte) bool {
	if o.entries == maxHandedEntries || o.entries > 0 && o.bytes+len(record) > maxHandedBytes {
		return false
	}
	if o.to == nil {
		o.to = make(map[int]*handedEntries)
	}
	if o.to[p] == nil {
		o.to[p] = &handedEntries{}
	}
	e := o.to[p]
	e.tickets, e.records = ticket.appendShort(e.tickets), wire.AppendBytes(keyspace.AppendUvarints(e.records, ticket.MS), record)
	o.entries, o.bytes, o.last = o.entries+1, o.bytes+len(record), ticket
	return true
}

// beginHandover begins the intent of o, unless o is empty. The shard does not refuse it, because a partition has one at most.
func (tx *Tx) beginHandover(h *Head, o *handover) error {
	if o.entries == 0 {
		return nil
	}
	l, err := tx.layout(h)
	if err != nil {
		return err
	}
	number := strconv.AppendUint(nil, l.Number, 10)
	in := intent.Intent{Then: [][]byte{[]byte("_XHANDED"), h.Name, number}, Unattended: true}
	for _, p := range slices.Sorted(maps.Keys(o.to)) {
		name := l.NameOf(p)
		in.Parts = append(in.Parts, intent.Part{Slot: kv.Slot(name), Cmds: [][][]byte{{[]byte("_XTAKE"), name, number, o.to[p].records}}})
		in.Then = append(in.Then, o.to[p].tickets)
	}
	h.part.family.handed = o.last
	tx.dirty(h)
	_, err = txn.Begin(&tx.Tx, h.Name, in)
	return err
}

// handsOver reports whether the scheduled entry with a ticket may have been added to another partition already. h may be any stream.
func (h *Head) handsOver(ticket ID) bool {
	return h.isPartition() && !h.part.family.handed.IsZero() && !h.part.family.handed.Less(ticket)
}

// promotionWaits reports whether h must promote nothing for now: it has a handover under way, or it is an origin whose partitions are not open yet.
func (h *Head) promotionWaits() bool {
	return h.isPartition() && (!h.part.family.handed.IsZero() || h.part.phase == phaseClosed)
}

// partitionOfStream returns the partition name if it belongs to the stream whose value number is in a word, and otherwise nil.
func (tx *Tx) partitionOfStream(name, word []byte) (*Head, error) {
	number, _ := keyspace.ParseUnsigned(word)
	h, _, err := tx.stream(name)
	if err != nil || !h.isPartition() || h.part.stamp.Number != number {
		return nil, err
	}
	return h, nil
}

// xtakeArity is the number of the arguments of _XTAKE, with its name.
const xtakeArity = 4

// _XTAKE partition number records: adds the first of some scheduled entries, as far as the partition takes them now, and answers how many.
// It answers -1 if it has added only earlier entries of its own.
var xtake = keyspace.Command{
	Command: command.Command{
		Name: "_xtake", Arity: xtakeArity, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Four,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Adds delayed entries that have fallen due in another partition.",
	},
	Work: dueWork,
	Run:  withTx(runXTake),
}

func runXTake(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, err := tx.partitionOfStream(argv[1], argv[2])
	if h == nil || h.part.phase == phaseClosed || tx.Level < level.Four {
		return resp.Int(0), err
	}
	merges, err := tx.mergesHandovers(h)
	if err != nil {
		return resp.Value{}, err
	}
	taken, limit, own, added := int64(0), tx.Spent+2*dueUnits, ID{}, h.Added
	for r := keyspace.NewReader(argv[3]); len(r.Rest) > 0 && taken < maxHandedEntries && tx.Spent < limit; taken++ {
		atMS, record, ok, err := r.Uvarint(), r.Bytes(), true, error(nil)
		if !merges {
			ok, err = tx.promoteBefore(h, &own, atMS, limit)
		}
		if ok {
			ok, err = tx.takeHanded(h, record, atMS, merges)
		}
		if err != nil && !tx.forgive(err) {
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

// WithoutHanded returns a _DELIVER of a handover without its entries, so that the partition takes none and they come again later. A leader
// proposes that while its disks are nearly full. ok is false for any other command.
func WithoutHanded(argv [][]byte) (_ [][]byte, ok bool) {
	if len(argv) < intent.HeadWords || string(argv[0]) != intent.CmdDeliver {
		return argv, false
	}
	d, err := intent.DecodeDelivery(argv[intent.HeadWords-1])
	if err != nil || len(d.Cmds) != 1 || len(d.Cmds[0]) != xtakeArity || string(d.Cmds[0][0]) != "_XTAKE" {
		return argv, false
	}
	d.Cmds[0][3], argv = nil, slices.Clone(argv)
	argv[intent.HeadWords-1] = d.Append(nil)
	return argv, true
}

// takeHanded adds the scheduled entry with a record to h, or with merges schedules it again. It reports whether h has taken it.
func (tx *Tx) takeHanded(h *Head, record []byte, atMS uint64, merges bool) (bool, error) {
	s, errRecord := decodeScheduled(record)
	if errRecord != nil || !s.valid() || s.repeats() {
		return false, nil //nolint:nilerr // it is an argument, and no stored record
	}
	words, err := entryWords(s.entry)
	if err != nil || !h.part.holds(words) {
		return false, err
	}
	if ok, err := tx.takesOwn(h, func() ([][]byte, error) { return words, nil }); !ok || err != nil {
		return false, err
	}
	if merges {
		return true, keyspace.FirstError(tx.schedule(h, h.newTicket(max(int64(atMS)-1, 1)), s), tx.StepWrite(len(record)))
	}
	return true, tx.appendScheduled(h, s, words)
}

// _XHANDED partition number tickets… reply…: ends a handover. It has the tickets and the reply of each part.
var xhanded = keyspace.Command{
	Command: command.Command{
		Name: "_xhanded", Arity: -5, Flags: command.Write | command.Internal, Group: "transactions", Level: level.Four,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Deletes the delayed entries that other partitions have added.",
	},
	Work: dueWork,
	Run:  withTx(runXHanded),
}

func runXHanded(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, err := tx.partitionOfStream(argv[1], argv[2])
	if h == nil || h.part.family.handed.IsZero() {
		return resp.OK, err
	}
	parts := len(argv[3:]) / 2
	progress := false
	for i, reply := range partReplies(argv[3+parts : 3+2*parts]) {
		taken := reply.Int
		if replyLost(reply) { // it has run, and a full partition is the exception
			taken = maxHandedEntries
		}
		progress = progress || taken != 0
		r := keyspace.NewReader(argv[3+i])
		for taken = min(taken, maxHandedEntries); taken > 0 && len(r.Rest) > 0 && !r.Bad; taken-- {
			ticket, s, err := tx.scheduledAt(h, readShortID(&r))
			if s != nil && err == nil {
				err = tx.unschedule(h, ticket, s)
			}
			if err != nil {
				return resp.Value{}, err
			}
		}
	}
	nextMS := tx.NowMS
	if !progress {
		nextMS += promotePauseMS
		h.sched.stuckUntilMS = uint64(nextMS)
	}
	h.part.family.handed = ID{}
	tx.dirty(h)
	return resp.OK, tx.wake(h, nextMS)
}
