package list

import (
	"errors"
	"strings"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LPOP key [count]: removes the element at the left end of the list at key, or so many, and answers them.
var lpop = keyspace.Command{
	Command: command.Command{
		Name: "lpop", Arity: -2, Flags: command.Write | command.Fast, Level: level.Three,
		Usage:      "key [count:int]",
		History:    []string{"6.2.0 `count` is new."},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
		Categories: []string{"write", "list", "fast"},
		Since:      "1.0.0", Group: "list",
		Summary:    "Removes and answers elements at the left end of a list.",
		Complexity: "O(N) for N elements that are removed.",
		Check:      checkListPop,
	},
	Work: listSearchWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runListPop(tx, argv, Left) },
}

// RPOP key [count]: as LPOP, at the right end.
var rpop = keyspace.Command{
	Command: command.Command{
		Name: "rpop", Arity: -2, Flags: command.Write | command.Fast, Level: level.Three,
		Usage:      "key [count:int]",
		History:    []string{"6.2.0 `count` is new."},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
		Categories: []string{"write", "list", "fast"},
		Since:      "1.0.0", Group: "list",
		Summary:    "Removes and answers elements at the right end of a list.",
		Complexity: "O(N) for N elements that are removed.",
		Check:      checkListPop,
	},
	Work: listSearchWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runListPop(tx, argv, Right) },
}

func checkListPop(argv [][]byte) *resp.Value {
	_, refusal := parseListPop(argv)
	return refusal
}

// parseListPop is keyspace.ParsePopCount with the refusal that lists have for too many words.
func parseListPop(argv [][]byte) (count int64, refusal *resp.Value) {
	if len(argv) > 3 {
		return 0, command.WrongArity(strings.ToLower(string(argv[0])))
	}
	return keyspace.ParsePopCount(argv)
}

func runListPop(tx *keyspace.Tx, argv [][]byte, end End) (resp.Value, error) {
	count, refusal := parseListPop(argv)
	switch {
	case refusal != nil:
		return *refusal, nil
	case count >= 0:
		return changeList(tx, argv[1], resp.NullArray(), func(l listAccess) (resp.Value, error) { return l.popMany(end, count) })
	}
	return onList(tx, argv[1], resp.Null(), func(l listAccess) (resp.Value, error) {
		element, err := Pop(tx, &l.h.Key, end)
		return resp.Bulk(element), err
	})
}

// popMany removes up to count elements at an end, and answers them.
func (l listAccess) popMany(end End, count int64) (resp.Value, error) {
	if count == 0 {
		return resp.Array(), nil
	}
	r := l.tx.NewArrayReply()
	r.Most = min(r.Most, keyspace.MaxLargeCost*keyspace.ReplyUnit)
	var positions []int64
	var last listElement
	err := l.collect(&r, l.h.list.ends[end], end.opposite(), count, func(e *listElement) error {
		positions, last = append(positions, e.position), *e
		return l.payWrite(0)
	})
	if errors.Is(err, errListReply) {
		return keyspace.Refused(l.tx.TooLarge(&errListWork))
	}
	if err != nil {
		return resp.Value{}, err
	}
	l.cutAfter(end, &last)
	return resp.Array(r.Out...), keyspace.FirstError(l.drop(positions...), l.changed())
}
