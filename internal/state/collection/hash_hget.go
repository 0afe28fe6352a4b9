package collection

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// HGET key field: the value of a field of the hash at key, null if there is none.
var hget = keyspace.Command{
	Command: command.Command{
		Name: "hget", Arity: 3, Flags: command.ReadOnly | command.Fast,
		Usage:      "key field",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "hash", "fast"},
		Since:      "2.0.0", Group: "hash",
		Summary:    "Answers the value of one field of a hash.",
		Complexity: "O(1)",
	},
	Run: runHGet,
}

func runHGet(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	value, ok, err := fieldValue(tx, h, argv[2])
	if err != nil || !ok {
		return resp.Null(), err
	}
	return resp.Bulk(value), nil
}
