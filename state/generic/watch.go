package generic

import (
	"strconv"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The router runs WATCH, in three steps:
//
//	WATCH a     the router asks the shard: _MODIFIED a     answer 17
//	MULTI …     the router queues the commands
//	EXEC        the router sends one record: _WATCHED a 17, and the queued commands
//
// When a was changed in between, its number is above 17 and _WATCHED answers null, so the
// shard runs none of the other commands. keyspace.Tx.Modify gives the numbers.

// _MODIFIED key [key …]: answers the modification number of each key, or zero for a key
// that does not exist.
var modifiedCmd = keyspace.Command{
	Name: "_modified", Arity: -2, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "transactions",
	Keys:    command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"},
	Summary: "Answers the modification numbers of keys.",
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		out := make([]resp.Value, len(argv)-1)
		for i, key := range argv[1:] {
			n, err := modifiedNumber(tx, key)
			if err != nil {
				return resp.Value{}, err
			}
			out[i] = resp.Int(int64(n))
		}
		return resp.Array(out...), nil
	},
}

// _WATCHED key number [key number …]: answers OK when every key still has its number.
// Otherwise it answers null, and the rest of the EXEC is not run. The number of a key that
// was deleted or has expired is zero.
var watched = keyspace.Command{
	Name: "_watched", Arity: -3, Flags: command.ReadOnly | command.Fast | command.Internal | command.Guard, Group: "transactions",
	Keys:    command.Keys{First: 1, Last: -1, Step: 2, Access: "RO"},
	Summary: "Decides whether an EXEC is run.",
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		for i := 1; i+1 < len(argv); i += 2 {
			n, err := modifiedNumber(tx, argv[i])
			if err != nil {
				return resp.Value{}, err
			}
			if strconv.FormatUint(n, 10) != string(argv[i+1]) {
				return resp.Null(), nil
			}
		}
		return resp.OK, nil
	},
}

// modifiedNumber returns the modification number of a key, or zero when it does not exist.
func modifiedNumber(tx *keyspace.Tx, key []byte) (uint64, error) {
	k, err := tx.Key(key)
	if err != nil || k == nil {
		return 0, err
	}
	return k.Modified, nil
}
