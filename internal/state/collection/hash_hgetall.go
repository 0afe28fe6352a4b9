package collection

import (
	"bytes"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// HGETALL key: all fields of the hash at key with their values. A small hash has them in the order
// in which they were added.
var hgetall = keyspace.Command{
	Command: command.Command{
		Name: "hgetall", Arity: 2, Flags: command.ReadOnly,
		Usage:      "key",
		Tips:       []string{"nondeterministic_output_order"},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "hash", "slow"},
		Since:      "2.0.0", Group: "hash",
		Summary:    "Answers all fields of a hash with their values.",
		Complexity: "O(N) for N fields.",
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return allFields(tx, argv[1], true, true) },
}

// HKEYS key: all fields of the hash at key, in the order of HGETALL.
var hkeys = keyspace.Command{
	Command: command.Command{
		Name: "hkeys", Arity: 2, Flags: command.ReadOnly,
		Usage:      "key",
		Tips:       []string{"nondeterministic_output_order"},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "hash", "slow"},
		Since:      "2.0.0", Group: "hash",
		Summary:    "Answers the names of all fields of a hash.",
		Complexity: "O(N) for N fields.",
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return allFields(tx, argv[1], true, false) },
}

// HVALS key: the values of all fields of the hash at key, in the order of HGETALL.
var hvals = keyspace.Command{
	Command: command.Command{
		Name: "hvals", Arity: 2, Flags: command.ReadOnly,
		Usage:      "key",
		Tips:       []string{"nondeterministic_output_order"},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "hash", "slow"},
		Since:      "2.0.0", Group: "hash",
		Summary:    "Answers the values of all fields of a hash.",
		Complexity: "O(N) for N fields.",
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return allFields(tx, argv[1], false, true) },
}

// allFields returns the names or the values of all fields, or a map of both.
func allFields(tx *keyspace.Tx, name []byte, names, values bool) (resp.Value, error) {
	h, refusal, err := lookup(tx, name, keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	r := tx.NewArrayReply()
	fits := true
	if h != nil {
		refusal, err = inOrder(tx, h, func(field, record []byte) (bool, error) {
			_, value, err := decodeField(record)
			if names {
				fits = r.Add(resp.Bulk(bytes.Clone(field)))
			}
			if values {
				fits = r.Add(resp.Bulk(bytes.Clone(value)))
			}
			return fits, err
		})
	}
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case !fits:
		return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
	case names && values:
		return resp.Map(r.Out...), nil
	}
	return resp.Array(r.Out...), nil
}
