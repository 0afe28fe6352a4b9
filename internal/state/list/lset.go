package list

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LSET key index element: replaces the element with an index.
var lset = keyspace.Command{
	Command: command.Command{
		Name: "lset", Arity: 4, Flags: command.Write | command.DenyOOM, Level: level.Three,
		Usage:      "key index:int element",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Categories: []string{"write", "list", "slow"},
		Since:      "1.0.0", Group: "list",
		Summary:    "Replaces the element of a list that has an index.",
		Complexity: "O(1), or O(N) if LREM has left gaps on both sides of the element.",
	},
	Work: listSearchWork,
	Run:  runLSet,
}

var errListIndex = resp.Err("ERR index out of range")

func runLSet(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	return changeList(tx, argv[1], keyspace.ErrNoSuchKey, func(l listAccess) (resp.Value, error) {
		index, ok := command.ParseInt(argv[2]) // Redis looks at the key first
		if !ok {
			return command.ErrNotInteger, nil
		}
		if refusal := checkNewElements(argv[3:]); refusal != nil {
			return *refusal, nil
		}
		e, ok, err := l.at(index)
		if !ok {
			return errListIndex, err
		}
		e.value = argv[3]
		if err := l.payWrite(len(e.value)); err != nil {
			return resp.Value{}, err
		}
		return resp.OK, keyspace.FirstError(l.put(&e), l.changed())
	})
}
