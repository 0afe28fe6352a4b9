package collection

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// HSTRLEN key field: the bytes of a field's value, 0 if there is none.
var hstrlen = keyspace.Command{
	Command: command.Command{
		Name: "hstrlen", Arity: 3, Flags: command.ReadOnly | command.Fast,
		Usage:      "key field",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Categories: []string{"read", "hash", "fast"},
		Since:      "3.2.0", Group: "hash",
		Summary:    "Answers the length in bytes of a single hash field.",
		Complexity: "O(1)",
	},
	Run: runHStrLen,
}

func runHStrLen(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	value, _, err := fieldValue(tx, h, argv[2])
	return resp.Int(int64(len(value))), err
}
