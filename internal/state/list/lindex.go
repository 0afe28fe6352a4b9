package list

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LINDEX key index: the element with an index, or null. A negative index counts from the right end.
var lindex = keyspace.Command{
	Command: command.Command{
		Name: "lindex", Arity: 3, Flags: command.ReadOnly, Level: level.Three,
		Usage:      "key index:int",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "list", "slow"},
		Since:      "1.0.0", Group: "list",
		Summary:    "Answers the element of a list that has an index.",
		Complexity: "O(1), or O(N) if LREM has left gaps on both sides of the element.",
	},
	Run: runLIndex,
}

func runLIndex(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	return onList(tx, argv[1], resp.Null(), func(l listAccess) (resp.Value, error) {
		index, ok := command.ParseInt(argv[2]) // Redis looks at the key first
		if !ok {
			return command.ErrNotInteger, nil
		}
		e, ok, err := l.at(index)
		if !ok {
			return resp.Null(), err
		}
		return resp.Bulk(e.value), nil
	})
}
