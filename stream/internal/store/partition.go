package store

import (
	"bytes"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A stream lives in one shard, which limits its throughput. A partitioned stream spreads its entries over up to 256
// partitions, by the hash of one field, and still has one name. The router does the spreading and the merging. These files
// have the state in the shards; docs/design/partitions.md describes both.
//
// The name holds the root, and the partitions have names such as {p7.41}orders. All of them are streams whose Head has a
// PartHead, so all other code works on a partition as on any stream. The root has no entries. It holds the layout,
// and the groups and policies that each partition must have. The shards share no state, which leaves three problems:
//
//  1. IDs must be unique, and a reader must not miss one. Partition p assigns only sequence numbers that are p modulo
//     1000, and only IDs above its watermark (partitions/page.go).
//  2. A router may have an old layout. So it sends the layout's stamp with each command, and a partition redirects a
//     command whose stamp does not fit (partitions/guard.go).
//  3. XGROUP, XCFGSET, DEL and SCALE must reach every partition. The root runs each as a change, whose steps are intents
//     of package txn (partitions/change.go, partitions/scale.go). So does CONVERT, which gives an ordinary stream
//     partitions (partitions/convert.go).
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
//   - A partition never assigns an ID up to Head.ClosedUpTo.
//   - The IDs of one key rise, also across a SCALE, because a child begins with its parent's cut as its watermark. A group
//     of the child delivers nothing until the parent's group has passed that cut (partitions/wait.go).
//   - A root has at most one change under way.
//   - A stamp includes the value number of the root. So the partitions of a deleted stream are never taken for those of a
//     new stream with the same name.
//
// Package partitions has the reads from which the router merges its replies, and package protocol
// lends it the parsers of the commands.

// PartPhase is the step that a root or a partition has reached in a change.
type PartPhase uint8

// The phases. Their numbers are stored.
const (
	// PhaseReady: no change is under way.
	PhaseReady PartPhase = iota
	// PhaseChanging: a change is under way that lets commands go on. Only a root has it.
	PhaseChanging
	// PhaseClosed: commands must wait. A root has it during CREATE, DEL and the last steps of SCALE and CONVERT; a new partition
	// until it starts; an origin then too, and while it retires.
	PhaseClosed
	// PhaseScaling: a partition has agreed to a SCALE. Below level 4 it refuses new delayed entries.
	PhaseScaling
)

// PartHead is the part of a head that a root or a partition has. The whole layout is in a record of its own, because
// the head is written with each batch.
//
//	+------+-------+----------------------------------------------+-------------+-----------------------------+
//	| root | phase | number, version, count, index, change, owes, | field, with | watermark: short ID         |
//	| u8   | u8    | ScaledMS: uvarints                           | its length  | family: protocol.FamilyHead |
//	+------+-------+----------------------------------------------+-------------+-----------------------------+
//
// An origin has the index partition.OriginNumber, and keptUntilMS follows as a uvarint.
type PartHead struct {
	Root  bool
	Phase PartPhase
	Stamp partition.Stamp
	Count int    // of partitions
	Index int    // of this partition
	Field []byte // that holds the key of an entry
	// Change is the number of the newest change that has reached this root or partition.
	Change uint64
	// Owes is the number of groups of this partition for which a child partition waits.
	Owes uint64
	// Watermark is below all future IDs of this partition. It may be an ID of another partition.
	Watermark streamid.ID
	Family    protocol.FamilyHead
	// ScaledMS is the time at which this partition took the version of the last SCALE; zero: there was none,
	// or it has created this partition below level 4.
	ScaledMS int64
	// KeptUntilMS is the time before which an imported origin does not retire, so that the import can link it with its source.
	KeptUntilMS int64
}

func (p *PartHead) append(b []byte) []byte {
	b = append(wire.AppendBool(b, p.Root), byte(p.Phase))
	b = keyspace.AppendUvarints(b, p.Stamp.Number, p.Stamp.Version, uint64(p.Count), uint64(p.Index), p.Change, p.Owes, uint64(p.ScaledMS))
	b = p.Family.Append(p.Watermark.AppendShort(wire.AppendBytes(b, p.Field)))
	if p.Index == partition.OriginNumber {
		b = keyspace.AppendUvarints(b, uint64(p.KeptUntilMS))
	}
	return b
}

func readPart(r *keyspace.Reader) *PartHead {
	p := &PartHead{Root: r.Bool(), Phase: PartPhase(r.U8()), Stamp: partition.Stamp{Number: r.Uvarint(), Version: r.Uvarint()}}
	count, index := r.Uvarint(), r.Uvarint()
	r.Require((index < count || index == partition.OriginNumber) && count <= partition.Max && p.Phase <= PhaseScaling)
	p.Count, p.Index, p.Change, p.Owes = int(count), int(index), r.Uvarint(), r.Uvarint()
	p.ScaledMS = int64(r.Uvarint())
	p.Field, p.Watermark = append([]byte(nil), r.Bytes()...), protocol.ReadShortID(r)
	p.Family = protocol.ReadFamily(r)
	if index == partition.OriginNumber {
		p.KeptUntilMS = int64(r.Uvarint())
	}
	return p
}

// Print describes the part of a head, or nothing if p is nil.
func (p *PartHead) Print() string {
	if p == nil {
		return ""
	}
	common := fmt.Sprintf("of=%d number=%d version=%d field=%q phase=%d change=%d", p.Count, p.Stamp.Number, p.Stamp.Version, p.Field, p.Phase, p.Change)
	common += p.Family.Print()
	if p.Root {
		return " root=[" + common + "]"
	}
	if p.Index == partition.OriginNumber {
		return fmt.Sprintf(" partition=[origin %s owes=%d keptUntilMS=%d watermark=%v]", common, p.Owes, p.KeptUntilMS, p.Watermark)
	}
	return fmt.Sprintf(" partition=[index=%d %s owes=%d scaledMS=%d watermark=%v]", p.Index, common, p.Owes, p.ScaledMS, p.Watermark)
}

// IsRoot reports whether h, which may be nil, is the root of a partitioned stream.
func (h *Head) IsRoot() bool { return h != nil && h.Part != nil && h.Part.Root }

// IsPartition reports whether h, which may be nil, is a partition.
func (h *Head) IsPartition() bool { return h != nil && h.Part != nil && !h.Part.Root }

// LoadLayout returns the layout of the root or partition h.
func (tx *Tx) LoadLayout(h *Head) (*partition.Layout, error) {
	b, _, err := tx.KV.Get(h.NamedKey(KindLayout, nil))
	if err != nil {
		return nil, err
	}
	l, err := partition.DecodeLayout(b)
	if err != nil {
		return nil, fmt.Errorf("stream %q: %w", h.Name, err)
	}
	return l, nil
}

// ClosedUpTo returns the ID up to which the partition h gets no more entries.
func (h *Head) ClosedUpTo() streamid.ID { return streamid.Greater(h.Last, h.Part.Watermark) }

// NextPartitionID returns the lowest ID of the partition h that is above its last ID and its watermark, and not before nowMS.
// After 5-2003, partition 7 goes on with 5-2007, and partition 1 with 5-3001.
func (h *Head) NextPartitionID(nowMS int64) streamid.ID {
	after, index := h.ClosedUpTo(), uint64(h.Part.Index)
	if ms := uint64(max(nowMS, 0)); ms > after.MS {
		return streamid.ID{MS: ms, Seq: index}
	}
	if seq := h.Part.nextSeq(min(after.Seq, partition.MaxSeq)); seq < partition.MaxSeq {
		return streamid.ID{MS: after.MS, Seq: seq}
	}
	return streamid.ID{MS: after.MS + 1, Seq: index}
}

// nextSeq returns the lowest sequence number of this partition above seq.
func (p *PartHead) nextSeq(seq uint64) uint64 {
	next := seq - seq%partition.Stride + uint64(p.Index)
	if next <= seq {
		next += partition.Stride
	}
	return next
}

// Holds reports whether an entry with these fields and values belongs to this partition.
func (p *PartHead) Holds(entry [][]byte) bool {
	return partition.OfKey(partition.Key(entry, p.Field), p.Count) == p.Index
}

// RootName returns the name by which clients know h.
func (h *Head) RootName() []byte {
	if !h.IsPartition() {
		return h.Name
	}
	return partition.RootOf(h.Name)
}

// Beside returns the key at which h finds the stream with a name: for a partition, that with the same tag.
func (h *Head) Beside(name string) []byte {
	return append(bytes.Clone(h.Name[:len(h.Name)-len(h.RootName())]), name...)
}

// Fits reports whether a command with a stamp is meant for this root or partition.
func (p *PartHead) Fits(s partition.Stamp) bool {
	return s.Number == p.Stamp.Number && (s.Version == p.Stamp.Version || s.Version == partition.AnyVersion)
}

// IsOrigin reports whether h, which may be nil, is the origin of a converted stream.
func (h *Head) IsOrigin() bool { return h.IsPartition() && h.Part.Index == partition.OriginNumber }

// EmptyOrigin reports whether h is an origin without entries of any kind, for which no partition waits. It may be in any phase.
func (h *Head) EmptyOrigin() bool {
	return h.IsOrigin() && h.Length+h.Pending+h.Sched.Count+h.Part.Owes == 0 && h.Part.Family.Handed.IsZero()
}

// Keyless returns how many entries without the key field the partition h has counted; zero if h is no partition.
func (h *Head) Keyless() uint64 {
	if !h.IsPartition() {
		return 0
	}
	return h.Part.Family.Keyless
}
