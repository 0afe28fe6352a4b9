package collection

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// HLEN key: the number of fields of the hash at key, 0 if there is none.
var hlen = keyspace.Command{
	Command: command.Command{
		Name: "hlen", Arity: 2, Flags: command.ReadOnly | command.Fast,
		Usage:      "key",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Categories: []string{"read", "hash", "fast"},
		Since:      "2.0.0", Group: "hash",
		Summary:    "Counts the fields of a hash.",
		Complexity: "O(1)",
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return elementCount(tx, argv[1], keyspace.TypeHash)
	},
}

// elementCount returns the reply of HLEN, SCARD and ZCARD.
func elementCount(tx *keyspace.Tx, name []byte, t keyspace.Type) (resp.Value, error) {
	h, refusal, err := lookup(tx, name, t)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return resp.Int(0), nil
	}
	return resp.Int(int64(h.Length)), nil
}
