package collection

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// HSETNX key field value: sets a field of the hash at key if the field is not there, and answers
// whether it did.
var hsetnx = keyspace.Command{
	Command: command.Command{
		Name: "hsetnx", Arity: 4, Flags: command.Write | command.DenyOOM | command.Fast,
		Usage:      "key field value",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
		Categories: []string{"write", "hash", "fast"},
		Since:      "2.0.0", Group: "hash",
		Summary:    "Sets a field of a hash unless it is there.",
		Complexity: "O(1)",
		Check:      func(argv [][]byte) *resp.Value { return checkFields(argv) },
	},
	Work: keyspace.ValueWork,
	Run:  runHSetNX,
}

func runHSetNX(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkFields(argv); refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if _, ok, err := fieldValue(tx, h, argv[2]); err != nil || ok {
		return resp.Int(0), err
	}
	if h, _, err = hashToChange(tx, argv[1]); err != nil {
		return resp.Value{}, err
	}
	_, err = putField(tx, h, argv[2], argv[3])
	return resp.Int(1), err
}
