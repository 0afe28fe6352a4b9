package partitions

import (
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

// CopiedBy returns the mirror that writes the root or partition h, or nil. Unlike retention.MirrorOf, it also works in a read.
func CopiedBy(tx *store.Tx, h *store.Head) (*protocol.Mirror, error) {
	all, err := store.LoadMirrors(tx.KV, tx.FirstSlot)
	if i := slices.IndexFunc(all, func(m protocol.Mirror) bool { return m.Holds() && m.Covers(h.RootName()) }); i >= 0 {
		return &all[i], err
	}
	return nil, err
}

// _XLAYOUT name: the layout of a partitioned stream, and 1 if a change is under way, otherwise 0. It answers null if
// name is no root, and a busy redirect while commands must wait.
var xlayout = keyspace.Command{
	Command: command.Command{
		Name: "_xlayout", Arity: 2, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "stream",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Returns the layout of a partitioned stream.", Level: level.Three,
	},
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
