package feed

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
)

// _MIRRORLOWERED key count: notes that the entries of a copy agree with those that its source had at this count; see store.Lowerings.
var mirrorLoweredCmd = keyspace.Command{
	Name: "_mirrorlowered", Arity: 3, Flags: command.Write | command.Internal, Group: "server", Level: level.LoweringsAreCounted,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Notes how often the source of a mirror has lowered the last ID of a stream.",
	Work:    keyspace.ValueWork,
	Run:     store.WithTx(runMirrorLowered),
}

func runMirrorLowered(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	count, ok := keyspace.ParseUnsigned(argv[2])
	if !ok {
		return command.ErrNotInteger, nil
	}
	h, refusal, err := mirroredStream(tx, argv[1])
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	h.Lowered.Source = count
	tx.Dirty(h)
	return resp.OK, nil
}
