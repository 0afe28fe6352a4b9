package generic

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// TYPE key: answers the type of a name's value, or "none" when there is no such name.
var typeCmd = keyspace.Command{
	Command: command.Command{
		Name: "type", Arity: 2, Flags: command.ReadOnly | command.Fast,
		Usage:      "key",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Categories: []string{"keyspace", "read", "fast"},
		Since:      "1.0.0", Group: "generic",
		Summary:    "Names the type of a value, or says none for a missing key.",
		Complexity: "O(1)",
	},
	Run: runType,
}

func runType(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, err := tx.Key(argv[1])
	switch {
	case err != nil:
		return resp.Value{}, err
	case h == nil:
		return resp.Simple("none"), nil
	}
	return resp.Simple(tx.Types.Of(h.Type).Name), nil
}
