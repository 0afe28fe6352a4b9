package feed

import (
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/partitions"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A mirror defines its copy of a partitioned stream by the changes that a client could make, so that the copy is
// a working stream whenever it is promoted. Only entries, watermarks and the positions of groups go to the partitions directly.

// _MIRRORPART key epoch last origin number [watermark]: _MIRRORED for the partition with a value number, which it never creates. It
// also sets the watermark, which may lower it.
var mirrorPartCmd = keyspace.Command{
	Name: "_mirrorpart", Arity: -6, Flags: command.Write | command.Internal | command.Guard, Group: "server", Level: level.MirrorsCarryPartitions,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Decides whether a write of a mirror to a partition is run.",
	Work:    keyspace.ValueWork,
	Run:     store.WithTx(runMirrorPart),
}

func runMirrorPart(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	number, _ := keyspace.ParseUnsigned(argv[5])
	watermark, refusal := protocol.ParseIDs(argv[6:])
	if refusal != nil || len(watermark) > 1 || len(watermark) == 1 && watermark[0].MS > math.MaxInt64 {
		return command.ErrSyntax, nil
	}
	h, err := tx.Head(argv[1])
	if err != nil || !h.IsPartition() || h.Number != number || h.Part.Phase == store.PhaseClosed {
		return resp.Null(), err
	}
	v, err := admitMirror(tx, argv)
	if err == nil && !v.IsNull() && len(watermark) == 1 {
		h.Part.Watermark = watermark[0]
		tx.Dirty(h)
	}
	return v, err
}

// _MIRRORCHANGE name epoch number origin [word …]: runs _XCHANGE with the words for a mirror. It answers null unless the mirror
// follows and the root has this value number; 0 means that the name is free. Only CONVERT takes an ordinary stream.
// An origin above 0 becomes that of the root.
var mirrorChangeCmd = keyspace.Command{
	Name: "_mirrorchange", Arity: -5, Flags: command.Write | command.Internal | command.Guard, Group: "server", Level: level.MirrorsCarryPartitions,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Begins a change of a partitioned stream for a mirror.",
	Work:    partitions.ChangeWork,
	Run:     store.WithTx(runMirrorChange),
}

func runMirrorChange(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	name, words := argv[1], argv[5:]
	epoch, _ := keyspace.ParseUnsigned(argv[2])
	number, _ := keyspace.ParseUnsigned(argv[3])
	origin, _ := keyspace.ParseUnsigned(argv[4])
	if m := tx.MirrorOf(name); m == nil || m.State != protocol.MirrorFollowing || m.Epoch != epoch || tx.Level < level.MirrorsCarryPartitions {
		return resp.Null(), nil
	}
	h, err := tx.Head(name)
	converts := len(words) > 0 && command.IsWord(words[0], "CONVERT") && tx.Level >= level.Conversions
	switch {
	case err != nil:
		return resp.Value{}, err
	case h != nil && h.Type != keyspace.TypeStream:
		return keyspace.ErrWrongType, nil
	case (h == nil) != (number == 0) || h != nil && (h.IsRoot() == converts || h.Number != number):
		return resp.Null(), nil
	}
	reply := resp.OK
	if len(words) > 0 {
		if linked, err := spreadsByLetters(tx, h, words[0]); linked || err != nil {
			return resp.Null(), err
		}
		tx.Mirroring = true
		reply, err = partitions.RunXChange(tx, slices.Concat(argv[:2], words))
		if tx.Mirroring = false; err != nil || reply.IsErr() {
			return reply, err
		}
	}
	if h, err = tx.Head(name); h.IsRoot() && origin != 0 {
		h.Origin = protocol.Origin{Epoch: epoch, Number: origin}
		tx.Dirty(h)
	}
	return reply, err
}

// spreadsByLetters reports whether a change of the root h, which may be nil, would depend on a stream that DEAD-LETTER links with it. A
// mirror copies each stream at its own pace, so it takes such links back first.
func spreadsByLetters(tx *store.Tx, h *store.Head, change []byte) (bool, error) {
	scales := command.IsWord(change, "SCALE")
	if h == nil || !scales && !command.IsWord(change, "DEL") {
		return false, nil
	}
	source, err := partitions.DeadLetterSource(tx, h)
	if err != nil || source != nil || !scales {
		return source != nil, err
	}
	names, err := partitions.DeadLetterNames(tx, h)
	return len(names) > 0, err
}
