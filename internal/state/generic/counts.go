package generic

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// This file has commands that the router sends to a shard. Their names start with "_". To
// a client they are unknown commands.

// _DBSIZE: the number of names that the command's database has in the shard.
var DBSize = keyspace.Command{
	Command: command.Command{
		Name: "_dbsize", Arity: 1, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "server",
		Summary: "Returns the number of keys of one shard.",
	},
	Run: func(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
		n, err := tx.KeyCount()
		return resp.Int(int64(n)), err
	},
}

// _KEYSPACE: the number of names of the shard in database 0, and the number of those with a deadline. The same two
// numbers follow for the other databases, up to the last one that has names here. [KeyCounts.Add] reads the answer.
var keyspaceCmd = keyspace.Command{
	Command: command.Command{
		Name: "_keyspace", Arity: 1, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "server",
		Summary: "Returns the numbers of keys and of keys with an expiration time of one shard.",
	},
	Run: func(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
		counts, err := tx.KeyCounts()
		var out []resp.Value
		end := 2
		for _, c := range counts {
			if out = append(out, resp.Int(int64(c.Keys)), resp.Int(int64(c.Expires))); c.Keys > 0 {
				end = len(out)
			}
		}
		return resp.Array(out[:end]...), err
	},
}
