package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A stream lives in one shard, which limits its throughput. A partitioned stream spreads its entries over up to 256
// partitions, by the hash of one field, and still has one name. The router does the spreading and the merging. This family
// is the part in the shards; docs/design/partitions.md describes both.
//
// The name holds the root, and the partitions have names such as {p7.41}orders. All of them are streams whose Head has a
// partHead, so the other families work on a partition as on any stream. The root has no entries. It holds the layout,
// and the groups and policies that each partition must have. The shards share no state, which leaves three problems:
//
//  1. IDs must be unique, and a reader must not miss one. Partition p assigns only sequence numbers that are p modulo
//     1000, and only IDs above its watermark (partition_add.go).
//  2. A router may have an old layout. So it sends the layout's stamp with each command, and a partition redirects a
//     command whose stamp does not fit (partition_guard.go).
//  3. XGROUP, XCFGSET, DEL and SCALE must reach every partition. The root runs each as a change, whose steps are intents
//     of package txn (partition_change.go, partition_scale.go). So does CONVERT, which gives an ordinary stream partitions (partition_convert.go).
//
// For example, a stream has two partitions, and the clock of partition 0 is behind:
//
//	step                       partition 0               partition 1
//	XADD at 102 ms             adds 102-0
//	two XADDs at 105 ms                                  adds 105-1 and 105-1001
//	_XPAGE of a merged read    closed up to 102-0        closed up to 105-1001
//	_XCLOSE 105-1001           watermark 105-1001
//	XADD at 103 ms             adds 105-2000
//
// After the _XPAGE, the router must not return 105-1 yet, because partition 0 could still add 103-0 behind the reader's
// cursor. After the _XCLOSE it can return all three entries.
//
// The code relies on these invariants:
//
//   - An ID tells its partition, so XACK and XDEL are routed without a look-up. Up to the cut of a CONVERT, it tells the origin.
//   - A partition never assigns an ID up to Head.closedUpTo.
//   - The IDs of one key rise, also across a SCALE, because a child begins with its parent's cut as its watermark. A group
//     of the child delivers nothing until the parent's group has passed that cut (partition_wait.go).
//   - A root has at most one change under way.
//   - A stamp includes the value number of the root. So the partitions of a deleted stream are never taken for those of a
//     new stream with the same name.
//
// partition_page.go and partition_group.go have the reads from which the router merges its replies, and partition_args.go
// lends it the parsers of the commands.

// partPhase is the step that a root or a partition has reached in a change.
type partPhase uint8

// The phases. Their numbers are stored.
const (
	// phaseReady: no change is under way.
	phaseReady partPhase = iota
	// phaseChanging: a change is under way that lets commands go on. Only a root has it.
	phaseChanging
	// phaseClosed: commands must wait. A root has it during CREATE, DEL and the last steps of SCALE and CONVERT; a new partition
	// until it starts; an origin then too, and while it retires.
	phaseClosed
	// phaseScaling: a partition has agreed to a SCALE. Below level 4 it refuses new delayed entries.
	phaseScaling
)

// partHead is the part of a head that a root or a partition has. The whole layout is in a record of its own, because
// the head is written with each batch.
//
//	+------+-------+-----------------------------------------------+-------------+---------------------+
//	| root | phase | number, version, count, index, change, owes,  | field, with | watermark: short ID |
//	| u8   | u8    | scaledMS: uvarints                            | its length  | family: familyHead  |
//	+------+-------+-----------------------------------------------+-------------+---------------------+
//
// An origin has the index partition.OriginNumber, and keptUntilMS follows as a uvarint.
type partHead struct {
	root  bool
	phase partPhase
	stamp partition.Stamp
	count int    // of partitions
	index int    // of this partition
	field []byte // that holds the key of an entry
	// change is the number of the newest change that has reached this root or partition.
	change uint64
	// owes is the number of groups of this partition for which a child partition waits.
	owes uint64
	// watermark is below all future IDs of this partition. It may be an ID of another partition.
	watermark ID
	family    familyHead
	// scaledMS is the time at which this partition took the version of the last SCALE; zero: there was none,
	// or it has created this partition below level 4.
	scaledMS int64
	// keptUntilMS is the time before which an imported origin does not retire, so that the import can link it with its source.
	keptUntilMS int64
}

func (p *partHead) append(b []byte) []byte {
	b = append(wire.AppendBool(b, p.root), byte(p.phase))
	b = keyspace.AppendUvarints(b, p.stamp.Number, p.stamp.Version, uint64(p.count), uint64(p.index), p.change, p.owes, uint64(p.scaledMS))
	b = p.family.append(p.watermark.appendShort(wire.AppendBytes(b, p.field)))
	if p.index == partition.OriginNumber {
		b = keyspace.AppendUvarints(b, uint64(p.keptUntilMS))
	}
	return b
}

func readPart(r *keyspace.Reader) *partHead {
	p := &partHead{root: r.Bool(), phase: partPhase(r.U8()), stamp: partition.Stamp{Number: r.Uvarint(), Version: r.Uvarint()}}
	count, index := r.Uvarint(), r.Uvarint()
	r.Require((index < count || index == partition.OriginNumber) && count <= partition.Max && p.phase <= phaseScaling)
	p.count, p.index, p.change, p.owes = int(count), int(index), r.Uvarint(), r.Uvarint()
	p.scaledMS = int64(r.Uvarint())
	p.field, p.watermark = append([]byte(nil), r.Bytes()...), readShortID(r)
	p.family = readFamily(r)
	if index == partition.OriginNumber {
		p.keptUntilMS = int64(r.Uvarint())
	}
	return p
}

// print describes the part of a head, or nothing if p is nil.
func (p *partHead) print() string {
	if p == nil {
		return ""
	}
	common := fmt.Sprintf("of=%d number=%d version=%d field=%q phase=%d change=%d", p.count, p.stamp.Number, p.stamp.Version, p.field, p.phase, p.change)
	common += p.family.print()
	if p.root {
		return " root=[" + common + "]"
	}
	if p.index == partition.OriginNumber {
		return fmt.Sprintf(" partition=[origin %s owes=%d keptUntilMS=%d watermark=%v]", common, p.owes, p.keptUntilMS, p.watermark)
	}
	return fmt.Sprintf(" partition=[index=%d %s owes=%d scaledMS=%d watermark=%v]", p.index, common, p.owes, p.scaledMS, p.watermark)
}

// isRoot reports whether h, which may be nil, is the root of a partitioned stream.
func (h *Head) isRoot() bool { return h != nil && h.part != nil && h.part.root }

// isPartition reports whether h, which may be nil, is a partition.
func (h *Head) isPartition() bool { return h != nil && h.part != nil && !h.part.root }

// closedUpTo returns the ID up to which the partition h gets no more entries.
func (h *Head) closedUpTo() ID { return maxID(h.Last, h.part.watermark) }

// createRoot creates the root of l, whose name must be missing, and sets l.Number.
func (tx *Tx) createRoot(l *partition.Layout) (*Head, error) {
	h := newStreamHead(append([]byte(nil), l.Name...), tx.Settings())
	h.setPart(&partHead{root: true, phase: phaseClosed, field: l.Field})
	if err := tx.Register(&h.Key); err != nil {
		return nil, err
	}
	l.Number = h.Number
	return h, tx.setLayout(h, l)
}

// createPartition creates partition p of l, whose name must be missing.
func (tx *Tx) createPartition(l *partition.Layout, p int, phase partPhase) (*Head, error) {
	h := newStreamHead(l.NameOf(p), tx.Settings())
	h.setPart(&partHead{phase: phase, index: p, field: l.Field})
	if l.Origin != nil && p < l.Len() { // the lower tickets are those of the origin
		h.sched.last = l.Origin.Tickets
	}
	if err := tx.Register(&h.Key); err != nil {
		return nil, err
	}
	return h, tx.setLayout(h, l)
}

// setLayout gives the root or partition h a layout, and wakes the calls that wait on it.
func (tx *Tx) setLayout(h *Head, l *partition.Layout) error {
	if old := h.part.stamp.Version; old != 0 && old != l.Version {
		h.part.scaledMS = tx.NowMS
	}
	h.part.stamp, h.part.count, h.part.field = l.Stamp(), l.Len(), append([]byte(nil), l.Field...)
	tx.dirty(h)
	tx.TouchKey(&h.Key)
	return tx.Batch.Set(h.namedKey(kindLayout, nil), l.Append(nil))
}

// layout returns the layout of the root or partition h.
func (tx *Tx) layout(h *Head) (*partition.Layout, error) {
	b, _, err := tx.KV.Get(h.namedKey(kindLayout, nil))
	if err != nil {
		return nil, err
	}
	l, err := partition.DecodeLayout(b)
	if err != nil {
		return nil, fmt.Errorf("stream %q: %w", h.Name, err)
	}
	return l, nil
}

// _XLAYOUT name: the layout of a partitioned stream, and 1 if a change is under way, otherwise 0. It answers null if
// name is no root, and a busy redirect while commands must wait.
var xlayout = keyspace.Command{
	Command: command.Command{
		Name: "_xlayout", Arity: 2, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "stream",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Returns the layout of a partitioned stream.", Level: level.Three,
	},
	Run: withTx(runXLayout),
}

func runXLayout(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, err := tx.loadHead(argv[1])
	if err != nil || !h.isRoot() {
		return resp.Null(), err
	}
	o, err := tx.redirectTo(h, true)
	if err != nil {
		return resp.Value{}, err
	}
	changing := int64(1)
	switch h.part.phase {
	case phaseClosed:
		return o.Reply(), nil
	case phaseReady:
		changing = 0
	}
	return resp.Array(resp.Bulk(o.Redirect.Layout.Append(nil)), resp.Int(changing)), nil
}

func printLayout(value []byte) (string, error) {
	l, err := partition.DecodeLayout(value)
	if err != nil {
		return "", err
	}
	text := fmt.Sprintf("%q field=%q number=%d version=%d salts=%v earlier=%v", l.Name, l.Field, l.Number, l.Version, l.Salts, l.Earlier)
	if o := l.Origin; o != nil {
		text += fmt.Sprintf(" origin=[salt=%d cut=%v tickets=%d gone=%t]", o.Salt, cutIn(l), o.Tickets, o.Gone)
	}
	return text, nil
}

// checkPartitioned verifies a root or a partition against its layout, and that no other stream has one.
func (c *valueCheck) checkPartitioned(err *keyspace.Findings) {
	h, p, l := c.head, c.head.part, c.layout
	err.That((p == nil) == (l == nil), "only one of its head and its records says that it is partitioned")
	c.checkWaits(err)
	if p == nil || l == nil {
		return
	}
	same := p.stamp == l.Stamp() && p.count == l.Len() && bytes.Equal(p.field, l.Field)
	err.That(same, "its head has%s, and its layout %+v", p.print(), *l)
	err.That(h.ExpireAtMS == 0, "it is partitioned and has a deadline")
	if p.root {
		err.That(bytes.Equal(h.Name, l.Name) && h.Number == l.Number, "it is the root of %q with the number %d", l.Name, l.Number)
		err.That(h.Length+h.sched.count+h.Pending == 0, "it is a root and has entries")
		return
	}
	if h.isOrigin() {
		c.checkOrigin(err)
		return
	}
	err.That(!same || bytes.Equal(h.Name, l.NameOf(p.index)), "its name is not that of partition %d of %q", p.index, l.Name)
	foreign := func(id ID) bool { return partition.OfSeq(id.Seq) != p.index }
	for e := range c.stored.live(h) {
		if foreign(e.id) || e.id.Seq >= partition.MaxSeq {
			err.That(false, "an ID is not of partition %d", p.index)
			break
		}
	}
	err.That(!slices.ContainsFunc(c.sched.tickets, foreign), "a ticket is not of partition %d", p.index)
}
