package list

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LMOVE source destination LEFT|RIGHT LEFT|RIGHT: moves the element at an end of one list to an end of
// another, or of the same, and answers it.
var lmove = keyspace.Command{
	Command: command.Command{
		Name: "lmove", Arity: 5, Flags: command.Write | command.DenyOOM, Level: level.Three,
		Usage:      "source:key destination:key wherefrom:(LEFT|RIGHT) whereto:(LEFT|RIGHT)",
		Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; RW insert"},
		Categories: []string{"write", "list", "slow"},
		Since:      "6.2.0", Group: "list",
		Summary:    "Moves an element from an end of one list to an end of another.",
		Complexity: "O(1)",
		Check: func(argv [][]byte) *resp.Value {
			_, _, refusal := parseMove(argv)
			return refusal
		},
	},
	Work: moveWork,
	Run:  runLMove,
}

// RPOPLPUSH source destination: LMOVE with RIGHT LEFT.
var rpoplpush = keyspace.Command{
	Command: command.Command{
		Name: "rpoplpush", Arity: 3, Flags: command.Write | command.DenyOOM, Level: level.Three,
		Usage:      "source:key destination:key",
		Deprecated: "6.2.0 `LMOVE` with the `RIGHT` and `LEFT` arguments",
		Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; RW insert"},
		Categories: []string{"write", "list", "slow"},
		Since:      "1.2.0", Group: "list",
		Summary:    "Moves an element from the right end of one list to the left end of another.",
		Complexity: "O(1)",
	},
	Work: moveWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return Move(tx, argv[1], argv[2], Right, Left)
	},
}

// moveWork is keyspace.ValueWork for two names.
var moveWork = keyspace.Work{Fixed: 2 * keyspace.ValueWork.Fixed}

func parseMove(argv [][]byte) (from, to End, refusal *resp.Value) {
	from, fromOK := ParseEnd(argv[3])
	to, toOK := ParseEnd(argv[4])
	if !fromOK || !toOK {
		return from, to, &command.ErrSyntax
	}
	return from, to, nil
}

func runLMove(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	from, to, refusal := parseMove(argv)
	if refusal != nil {
		return *refusal, nil
	}
	return Move(tx, argv[1], argv[2], from, to)
}
