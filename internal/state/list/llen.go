package list

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LLEN key: the number of elements of the list at key, 0 where there is none.
var llen = keyspace.Command{
	Command: command.Command{
		Name: "llen", Arity: 2, Flags: command.ReadOnly | command.Fast, Level: level.Three,
		Usage:      "key",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Categories: []string{"read", "list", "fast"},
		Since:      "1.0.0", Group: "list",
		Summary:    "Counts the elements of a list.",
		Complexity: "O(1)",
	},
	Run: runLLen,
}

func runLLen(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	return onList(tx, argv[1], resp.Int(0), func(l listAccess) (resp.Value, error) { return resp.Int(int64(l.h.Length)), nil })
}
