package collection

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SCARD key: the number of members of the set at key, 0 if there is none.
var scard = keyspace.Command{
	Command: command.Command{
		Name: "scard", Arity: 2, Flags: command.ReadOnly | command.Fast, Level: level.Three,
		Usage:      "key",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Categories: []string{"read", "set", "fast"},
		Since:      "1.0.0", Group: "set",
		Summary:    "Counts the members of a set.",
		Complexity: "O(1)",
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return elementCount(tx, argv[1], keyspace.TypeSet)
	},
}
