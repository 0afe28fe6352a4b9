package partitions

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// CreateRoot creates the root of l, whose name must be missing, and sets l.Number.
func CreateRoot(tx *store.Tx, l *partition.Layout) (*store.Head, error) {
	h := store.NewStreamHead(append([]byte(nil), l.Name...), tx.Settings())
	h.SetPart(&store.PartHead{Root: true, Phase: store.PhaseClosed, Field: l.Field})
	if err := tx.Register(&h.Key); err != nil {
		return nil, err
	}
	l.Number = h.Number
	return h, SetLayout(tx, h, l)
}

// CreatePartition creates partition p of l, whose name must be missing.
func CreatePartition(tx *store.Tx, l *partition.Layout, p int, phase store.PartPhase) (*store.Head, error) {
	h := store.NewStreamHead(l.NameOf(p), tx.Settings())
	h.SetPart(&store.PartHead{Phase: phase, Index: p, Field: l.Field})
	if l.Origin != nil && p < l.Len() { // the lower tickets are those of the origin
		h.Sched.Last = l.Origin.Tickets
	}
	if err := tx.Register(&h.Key); err != nil {
		return nil, err
	}
	return h, SetLayout(tx, h, l)
}

// SetLayout gives the root or partition h a layout, and wakes the calls that wait on it.
func SetLayout(tx *store.Tx, h *store.Head, l *partition.Layout) error {
	if old := h.Part.Stamp.Version; old != 0 && old != l.Version {
		h.Part.ScaledMS = tx.NowMS
	}
	h.Part.Stamp, h.Part.Count, h.Part.Field = l.Stamp(), l.Len(), append([]byte(nil), l.Field...)
	tx.Dirty(h)
	tx.TouchKey(&h.Key)
	return tx.Batch.Set(h.NamedKey(store.KindLayout, nil), l.Append(nil))
}

var errNoPartition = resp.Err("ERR not a partition")

// partitionAt returns partition p of l in any version, or nil if it is missing.
func partitionAt(tx *store.Tx, l *partition.Layout, p int) (*store.Head, error) {
	if p >= l.Holders() {
		return nil, nil
	}
	h, _, err := tx.Stream(l.NameOf(p))
	if err != nil || !h.IsPartition() || h.Part.Stamp.Number != l.Number {
		return nil, err
	}
	return h, nil
}

// partitionOfStream returns the partition name if it belongs to the stream whose value number is in a word, and otherwise nil.
func partitionOfStream(tx *store.Tx, name, word []byte) (*store.Head, error) {
	number, _ := keyspace.ParseUnsigned(word)
	h, _, err := tx.Stream(name)
	if err != nil || !h.IsPartition() || h.Part.Stamp.Number != number {
		return nil, err
	}
	return h, nil
}

// CopiedBy returns the mirror that writes the root or partition h, or nil. Unlike Tx.MirrorOf, it also works in a read.
func CopiedBy(tx *store.Tx, h *store.Head) (*protocol.Mirror, error) {
	all, err := store.LoadMirrors(tx.KV, tx.FirstSlot)
	if i := slices.IndexFunc(all, func(m protocol.Mirror) bool { return m.Holds() && m.Covers(h.RootName()) }); i >= 0 {
		return &all[i], err
	}
	return nil, err
}

// freePartitionName removes the partition of an earlier stream that has the name of partition p of l. It refuses any other value.
func freePartitionName(tx *store.Tx, l *partition.Layout, p int) (*resp.Value, error) {
	old, err := tx.Head(l.NameOf(p))
	if old == nil {
		return nil, err
	}
	if !old.IsPartition() || old.Part.Stamp.Number >= l.Number {
		return partitionNameTaken(l, p), nil
	}
	return nil, tx.Remove(&old.Key)
}

func partitionNameTaken(l *partition.Layout, p int) *resp.Value {
	return new(resp.Err(fmt.Sprintf("BUSYKEY the name of partition %d is taken: '%s'", p, keyspace.InText(l.NameOf(p)))))
}

// claimPartition creates partition p of l, unless freePartitionName refuses that.
func claimPartition(tx *store.Tx, l *partition.Layout, p int, phase store.PartPhase) (*store.Head, *resp.Value, error) {
	if refusal, err := freePartitionName(tx, l, p); refusal != nil || err != nil {
		return nil, refusal, err
	}
	h, err := CreatePartition(tx, l, p, phase)
	return h, nil, err
}

// _XLAYOUT name: the layout of a partitioned stream, and 1 if a change is under way, otherwise 0. It answers null if
// name is no root, and a busy redirect while commands must wait.
var xlayout = keyspace.Command{
	Name: "_xlayout", Arity: 2, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "stream",
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Returns the layout of a partitioned stream.", Level: level.PartitionedStreams,
	Run: store.WithTx(runXLayout),
}

func runXLayout(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, err := tx.LoadHead(argv[1])
	if err != nil || !h.IsRoot() {
		return resp.Null(), err
	}
	o, err := redirectTo(tx, h, true)
	if err != nil {
		return resp.Value{}, err
	}
	changing := int64(1)
	switch h.Part.Phase {
	case store.PhaseClosed:
		return o.Reply(), nil
	case store.PhaseReady:
		changing = 0
	}
	return resp.Array(resp.Bulk(o.Redirect.Layout.Append(nil)), resp.Int(changing)), nil
}
