package collection

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// HEXISTS key field: whether the hash at key has a field.
var hexists = keyspace.Command{
	Command: command.Command{
		Name: "hexists", Arity: 3, Flags: command.ReadOnly | command.Fast,
		Usage:      "key field",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Categories: []string{"read", "hash", "fast"},
		Since:      "2.0.0", Group: "hash",
		Summary:    "Tells whether a hash has a field.",
		Complexity: "O(1)",
	},
	Run: runHExists,
}

func runHExists(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	_, ok, err := fieldValue(tx, h, argv[2])
	if err != nil || !ok {
		return resp.Int(0), err
	}
	return resp.Int(1), nil
}
