package dump

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// An ordinary stream that is too large for one RESTORE arrives in pieces, as a partition does (partitions/draft.go). Its draft is
// in the slot of its key, so one command gives it that name, and no client sees half a stream.

// Commands are the commands of this package.
var Commands = []*keyspace.Command{
	&xadopt,
}

// _XADOPT draft key pieces expireAtMS options [REPLACE]: turns a draft with so many pieces into the ordinary stream key.
var xadopt = keyspace.Command{
	Name: "_xadopt", Arity: -6, Flags: command.Write | command.Internal, Group: "stream", Level: level.StreamsLoadInPieces,
	Keys:    command.Keys{First: 1, Last: 2, Step: 1, Access: "RW update"},
	Summary: "Turns a draft into an ordinary stream.",
	Work:    keyspace.Work{Fixed: 2*keyspace.ValueWork.Fixed + 8*keyspace.FewAdded},
	Run:     store.WithTx(runXAdopt),
}

// Refusals of _XADOPT.
var (
	ErrAdoptLevel       = resp.Err("TRYAGAIN The shard has yet to reach feature level 7. The command was not done.")
	errAdoptLacking     = resp.Err("ERR the draft is missing or not whole, so the stream was not created")
	errAdoptPartitioned = resp.Err("ERR the key belongs to a partitioned stream; delete that first")
)

// ErrRestoreTaken refuses to give a draft the name of a key that exists.
var ErrRestoreTaken = resp.Err("BUSYKEY the key exists; only REPLACE overwrites it")

func runXAdopt(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.StreamsLoadInPieces {
		return ErrAdoptLevel, nil
	}
	draft, key := argv[1], argv[2]
	pieces, validPieces := keyspace.ParseUnsigned(argv[3])
	expireAtMS, validDeadline := command.ParseInt(argv[4])
	replace := len(argv) == 7 && command.IsWord(argv[6], "REPLACE")
	v, errDecode := rdb.Decode(argv[5], keyspace.DumpBudget(key))
	options := v.Stream
	switch {
	case len(argv) > 6 && !replace, bytes.Equal(draft, key):
		return command.ErrSyntax, nil
	case !validPieces || !validDeadline || expireAtMS < 0:
		return command.ErrNotInteger, nil
	case kv.Slot(draft) != kv.Slot(key):
		return keyspace.ErrCrossSlot, nil
	case errDecode != nil || options == nil || len(options.Groups) > 0 || !Restorable(options):
		return keyspace.ErrRestoreFormat, nil
	}
	old, err := tx.Key(key)
	switch {
	case err != nil:
		return resp.Value{}, err
	case old != nil && old.Partitioned:
		return errAdoptPartitioned, nil
	case old != nil && !replace:
		return ErrRestoreTaken, nil
	}
	h, err := tx.Head(draft)
	if err != nil || !h.IsDraft() || !protocol.IsStreamDraftName(draft) || h.Fence != pieces {
		return errAdoptLacking, err
	}
	if refusal, err := AdmitRestored(tx, key, options, nil); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if old != nil {
		if err := tx.Remove(old); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.OK, adoptStream(tx, h, key, options, expireAtMS)
}

// adoptStream gives the draft h its name, which must be free, and its options.
func adoptStream(tx *store.Tx, h *store.Head, key []byte, options *rdb.Stream, expireAtMS int64) error {
	h.Fence = options.Fence
	h.Draft = false
	if err := tx.RenameAs(&h.Key, key, func() {}); err != nil {
		return err
	}
	tx.Modify(&h.Key)
	own, _ := protocol.ParseRules(options.Policy) // Restorable has checked it
	if err := RestorePolicy(tx, h, own); err != nil {
		return err
	}
	if err := retention.CompactBy(tx, h, string(options.Compact)); err != nil {
		return err
	}
	if err := tx.SetDeadline(&h.Key, expireAtMS); err != nil {
		return err
	}
	return tx.Wake(h, tx.NowMS) // its duties have rested
}
