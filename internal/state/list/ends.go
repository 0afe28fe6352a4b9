package list

import (
	"errors"
	"fmt"
	"strings"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LPUSH key element [element …]: adds the elements, one after another, at the left end of the list at key,
// which is made if there is none. It answers the new length.
var lpush = keyspace.Command{
	Command: command.Command{
		Name: "lpush", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Three,
		Usage:      "key element...",
		History:    []string{"2.4.0 Takes any number of elements."},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
		Categories: []string{"write", "list", "fast"},
		Since:      "1.0.0", Group: "list",
		Summary:    "Adds elements at the left end of a list, which is made if there is none.",
		Complexity: "O(N) for N elements.",
		Check:      checkPush,
	},
	Work: keyspace.ElementsWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPush(tx, argv, Left) },
}

// RPUSH key element [element …]: as LPUSH, at the right end.
var rpush = keyspace.Command{
	Command: command.Command{
		Name: "rpush", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Three,
		Usage:      "key element...",
		History:    []string{"2.4.0 Takes any number of elements."},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
		Categories: []string{"write", "list", "fast"},
		Since:      "1.0.0", Group: "list",
		Summary:    "Adds elements at the right end of a list, which is made if there is none.",
		Complexity: "O(N) for N elements.",
		Check:      checkPush,
	},
	Work: keyspace.ElementsWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPush(tx, argv, Right) },
}

// LPUSHX key element [element …]: as LPUSH, but answers 0 if there is no list.
var lpushx = keyspace.Command{
	Command: command.Command{
		Name: "lpushx", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Three,
		Usage:      "key element...",
		History:    []string{"4.0.0 Takes any number of elements."},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
		Categories: []string{"write", "list", "fast"},
		Since:      "2.2.0", Group: "list",
		Summary:    "Adds elements at the left end of a list that exists.",
		Complexity: "O(N) for N elements.",
		Check:      checkPush,
	},
	Work: keyspace.ElementsWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPushX(tx, argv, Left) },
}

// RPUSHX key element [element …]: as LPUSHX, at the right end.
var rpushx = keyspace.Command{
	Command: command.Command{
		Name: "rpushx", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Three,
		Usage:      "key element...",
		History:    []string{"4.0.0 Takes any number of elements."},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
		Categories: []string{"write", "list", "fast"},
		Since:      "2.2.0", Group: "list",
		Summary:    "Adds elements at the right end of a list that exists.",
		Complexity: "O(N) for N elements.",
		Check:      checkPush,
	},
	Work: keyspace.ElementsWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPushX(tx, argv, Right) },
}

// maxNewElements bounds the elements that one push or RESTORE adds to a list.
const maxNewElements = keyspace.MaxRestoreRecords

var errManyNewElements = resp.Err(fmt.Sprintf("ERR the command adds more than %d elements to a list; send it in parts", maxNewElements))

func checkPush(argv [][]byte) *resp.Value { return checkNewElements(argv[2:]) }

// checkNewElements refuses too many elements for a list, or too long ones.
func checkNewElements(elements [][]byte) *resp.Value {
	if len(elements) > maxNewElements {
		return &errManyNewElements
	}
	for _, e := range elements {
		if len(e) > keyspace.MaxStringBytes {
			return &keyspace.ErrStringTooLong
		}
	}
	return nil
}

func runPush(tx *keyspace.Tx, argv [][]byte, end End) (resp.Value, error) {
	if refusal := checkPush(argv); refusal != nil {
		return *refusal, nil
	}
	length, refusal, err := listPush(tx, argv[1], end, argv[2:]...)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.Int(int64(length)), nil
}

func runPushX(tx *keyspace.Tx, argv [][]byte, end End) (resp.Value, error) {
	return onList(tx, argv[1], resp.Int(0), func(listAccess) (resp.Value, error) { return runPush(tx, argv, end) })
}

// listPush adds elements, one after another, at an end of the list at name, which it creates if necessary. It returns the
// new length. A push to the end of a pop returns the element to its place. Only a name of another type is refused.
func listPush(tx *keyspace.Tx, name []byte, end End, elements ...[]byte) (length uint64, refusal *resp.Value, err error) {
	h, refusal, err := lookup(tx, name)
	if err != nil || refusal != nil {
		return 0, refusal, err
	}
	if h == nil {
		if h, err = createList(tx, name); err != nil {
			return 0, nil, err
		}
	}
	err = accessList(tx, h).push(end, elements...)
	return h.Length, nil, err
}

// push adds at least one element at an end, and wakes the calls that are blocked on the list.
func (l listAccess) push(end End, elements ...[]byte) error {
	h := &l.h.list
	for _, value := range elements {
		if err := l.tx.Step(1 + len(value)/keyspace.WriteUnit); err != nil {
			return err
		}
		e := listElement{value: value}
		if l.h.Length == 0 {
			*h = listHead{}
		} else {
			e.position, e.gaps[end.opposite()] = end.from(h.ends[end], 1+h.outer[end]), h.outer[end]
		}
		if h.outer[end] > 0 {
			h.noteGap(h.ends[end], e.position)
		}
		if err := l.put(&e); err != nil {
			return err
		}
		l.endAt(end, &e)
		l.h.Length++
	}
	l.tx.TouchKey(&l.h.Key)
	return l.changed()
}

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

// Pop removes the element at an end of the list h, and returns it. It removes a list that becomes empty.
func Pop(tx *keyspace.Tx, k *keyspace.Key, end End) (element []byte, err error) {
	l := accessList(tx, k.Value.(*meta))
	if element, err = l.pop(end); err != nil {
		return nil, err
	}
	return element, l.changed()
}

// pop is listPop, but the caller calls changed.
func (l listAccess) pop(end End) ([]byte, error) {
	e, err := l.get(l.h.list.ends[end])
	if err != nil {
		return nil, err
	}
	l.cutAfter(end, &e)
	return e.value, l.drop(e.position)
}

// cutAfter moves an end of the list inwards, past e.
func (l listAccess) cutAfter(end End, e *listElement) {
	l.h.list.ends[end], l.h.list.outer[end] = e.neighbour(end.opposite()), e.gaps[end.opposite()]
}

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

// ParseEnd reads LEFT or RIGHT.
func ParseEnd(word []byte) (End, bool) {
	if command.IsWord(word, "RIGHT") {
		return Right, true
	}
	return Left, command.IsWord(word, "LEFT")
}

// Move moves the element at an end of one list to an end of another, or of the same. It answers the element, null if
// there is no list at from, or the refusal of another type.
func Move(tx *keyspace.Tx, from, to []byte, fromEnd, toEnd End) (resp.Value, error) {
	return onList(tx, from, resp.Null(), func(source listAccess) (resp.Value, error) {
		if _, refusal, err := lookup(tx, to); err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		element, err := source.pop(fromEnd)
		if err == nil {
			_, _, err = listPush(tx, to, toEnd, element)
		}
		if err != nil {
			return resp.Value{}, err
		}
		return resp.Bulk(element), source.changed() // only now, so that a list of one element keeps its deadline when it rotates
	})
}
