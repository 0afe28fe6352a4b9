package generic

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// DEL key [key …]: deletes names and answers the number of those that existed.
var del = keyspace.Command{
	Command: command.Command{
		Name: "del", Arity: -2, Flags: command.Write,
		Usage:      "key...",
		Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RM delete"},
		Categories: []string{"keyspace", "write", "slow"},
		Since:      "1.0.0", Group: "generic",
		Summary:    "Removes keys with their values.",
		Complexity: "O(K) for K keys, however large the values are: many records go with one range tombstone.",
	},
	Work: keyspace.KeysWork,
	Run:  runDel,
}

// UNLINK key [key …]: does the same as DEL. Both leave it to compactions to free the space.
var unlink = keyspace.Command{
	Command: command.Command{
		Name: "unlink", Arity: -2, Flags: command.Write | command.Fast,
		Usage:      "key...",
		Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RM delete"},
		Categories: []string{"keyspace", "write", "fast"},
		Since:      "4.0.0", Group: "generic",
		Summary:    "Removes keys with their values, as DEL does; compactions free the space in both cases.",
		Complexity: "O(K) for K keys, however large the values are.",
	},
	Work: keyspace.KeysWork,
	Run:  runDel,
}

func runDel(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	n := int64(0)
	for _, name := range argv[1:] {
		h, err := tx.Key(name)
		if err = keyspace.FirstError(err, tx.Step(1)); err != nil {
			return resp.Value{}, err
		}
		if h == nil {
			continue
		}
		if err := tx.Remove(h); err != nil {
			return resp.Value{}, err
		}
		n++
	}
	return resp.Int(n), nil
}
