package tier

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
)

// _TIERLOAD ref block: stores a cold block for the writes that follow.
var tierLoad = keyspace.Command{
	Name: "_tierload", Arity: 3, Flags: command.Write | command.Internal, Group: "server",
	Summary: "Stores a block of cold entries for the writes that need it.",
	Work:    keyspace.Work{Fixed: 10 + store.MaxLoadedBlocks},
	Run:     store.WithTx(runTierLoad),
}

func runTierLoad(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	r := wire.Reader{Rest: argv[1]}
	ref := cold.ReadRef(&r)
	if !r.Done() || tx.Level < level.Tiering || !tx.State.Sys.Tiered {
		return command.ErrSyntax, nil
	}
	l, err := tx.Loaded()
	if err != nil || l.Has[ref] {
		return resp.OK, err
	}
	b, damage := ref.Decode(slices.Clone(argv[2]))
	if damage != nil {
		return resp.Err("ERR " + cold.ErrDamaged.Error()), nil //nolint:nilerr // every replica refuses it
	}
	tx.State.ColdBlocks.Add(ref, b)
	l.Add(store.LoadedBlock{Ref: ref, AtMS: tx.NowMS})
	return resp.OK, keyspace.FirstError(tx.StepWrite(len(argv[2])), tx.Batch.Set(tx.LoadedKey(ref), argv[2]), tx.Unload(l))
}
