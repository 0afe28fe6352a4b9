package generic

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// PERSIST key: removes the deadline of a name. It answers 1 when there was a deadline,
// otherwise 0.
var persist = keyspace.Command{
	Command: command.Command{
		Name: "persist", Arity: 2, Flags: command.Write | command.Fast,
		Usage:      "key",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Categories: []string{"keyspace", "write", "fast"},
		Since:      "2.2.0", Group: "generic",
		Summary:    "Lets a key live for ever again.",
		Complexity: "O(1)",
	},
	Work: keyspace.ValueWork,
	Run:  runPersist,
}

func runPersist(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, err := tx.Key(argv[1])
	if err != nil {
		return resp.Value{}, err
	}
	if h == nil || h.ExpireAtMS == 0 {
		return resp.Int(0), nil
	}
	tx.Modify(h)
	return resp.Int(1), tx.SetDeadline(h, 0)
}
