package collection

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SSCAN key cursor [MATCH pattern] [COUNT count]: some members of the set at key, and the cursor to
// continue with, 0 at the end. A small set is answered as a whole.
var sscan = keyspace.Command{
	Command: command.Command{
		Name: "sscan", Arity: -3, Flags: command.ReadOnly, Level: level.Three,
		Usage:      "key cursor:int [MATCH pattern:pattern] [COUNT count:int]",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "set", "slow"},
		Since:      "2.8.0", Group: "set",
		Summary:    "Walks over the members of a set in steps.",
		Complexity: "O(1) for a step, O(N) for a whole walk over N members.",
		Tips:       []string{"nondeterministic_output"},
		Check:      checkCursor,
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return scanElements(tx, argv, keyspace.TypeSet)
	},
}
