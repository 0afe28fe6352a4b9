package list

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// LPUSH key element [element …]: adds the elements, one after another, at the left end of the list at key,
// which is made if there is none. It answers the new length.
var lpush = keyspace.Command{
	Name: "lpush", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Lists,
	Usage:      "key element...",
	History:    []string{"2.4.0 Takes any number of elements."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
	Categories: []string{"write", "list", "fast"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Adds elements at the left end of a list, which is made if there is none.",
	Complexity: "O(N) for N elements.",
	Check:      checkPush,
	Work:       keyspace.ElementsWork,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPush(tx, argv, Left) },
}

// RPUSH key element [element …]: as LPUSH, at the right end.
var rpush = keyspace.Command{
	Name: "rpush", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Lists,
	Usage:      "key element...",
	History:    []string{"2.4.0 Takes any number of elements."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
	Categories: []string{"write", "list", "fast"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Adds elements at the right end of a list, which is made if there is none.",
	Complexity: "O(N) for N elements.",
	Check:      checkPush,
	Work:       keyspace.ElementsWork,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPush(tx, argv, Right) },
}

// LPUSHX key element [element …]: as LPUSH, but answers 0 if there is no list.
var lpushx = keyspace.Command{
	Name: "lpushx", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Lists,
	Usage:      "key element...",
	History:    []string{"4.0.0 Takes any number of elements."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
	Categories: []string{"write", "list", "fast"},
	Since:      "2.2.0", Group: "list",
	Summary:    "Adds elements at the left end of a list that exists.",
	Complexity: "O(N) for N elements.",
	Check:      checkPush,
	Work:       keyspace.ElementsWork,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPushX(tx, argv, Left) },
}

// RPUSHX key element [element …]: as LPUSHX, at the right end.
var rpushx = keyspace.Command{
	Name: "rpushx", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Lists,
	Usage:      "key element...",
	History:    []string{"4.0.0 Takes any number of elements."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
	Categories: []string{"write", "list", "fast"},
	Since:      "2.2.0", Group: "list",
	Summary:    "Adds elements at the right end of a list that exists.",
	Complexity: "O(N) for N elements.",
	Check:      checkPush,
	Work:       keyspace.ElementsWork,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPushX(tx, argv, Right) },
}

// maxNewElements bounds the elements that one push or RESTORE adds to a list.
const maxNewElements = keyspace.MaxRestoreRecords

var errManyNewElements = resp.Err(fmt.Sprintf("ERR the command adds more than %d elements to a list; send it in parts", maxNewElements))

func checkPush(argv [][]byte) *resp.Value { return checkNewElements(argv[2:]) }

// checkNewElements refuses too many elements for a list, or too long ones.
func checkNewElements(elements [][]byte) *resp.Value {
	return checkElements(elements, keyspace.MaxStringBytes)
}

func checkElements(elements [][]byte, maxString int) *resp.Value {
	if len(elements) > maxNewElements {
		return &errManyNewElements
	}
	for _, e := range elements {
		if len(e) > maxString {
			return &keyspace.ErrStringTooLong
		}
	}
	return nil
}

func runPush(tx *keyspace.Tx, argv [][]byte, end End) (resp.Value, error) {
	if refusal := checkPush(argv); refusal != nil {
		return *refusal, nil
	}
	return pushTo(tx, argv[1], end, argv[2:]...)
}

func runPushX(tx *keyspace.Tx, argv [][]byte, end End) (resp.Value, error) {
	return withList(tx, argv[1], resp.Int(0), func(access) (resp.Value, error) { return runPush(tx, argv, end) })
}

// pushTo adds elements, one after another, at an end of the list at key, which it creates if necessary. It answers the
// new length, or refuses a key of another type.
func pushTo(tx *keyspace.Tx, key []byte, end End, elements ...[]byte) (resp.Value, error) {
	m, refusal, err := lookup(tx, key)
	if m == nil && refusal == nil && err == nil {
		m, err = create(tx, key)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	err = newAccess(tx, m).push(end, elements...)
	return resp.Int(int64(m.Length)), err
}

// push adds at least one element at an end, and wakes the calls that are blocked on the list.
func (l access) push(end End, elements ...[]byte) error {
	for _, value := range elements {
		if err := l.tx.Step(1 + len(value)/keyspace.WriteUnit); err != nil {
			return err
		}
		e := element{value: value, pushedMS: pushTime(l.tx)}
		if l.Length == 0 {
			l.ends, l.outer, l.gapped = [2]int64{}, [2]int64{}, [2]int64{}
		} else {
			e.position, e.gaps[end.opposite()] = end.from(l.ends[end], 1+l.outer[end]), l.outer[end]
		}
		if l.outer[end] > 0 {
			l.noteGap(l.ends[end], e.position)
		}
		l.tx.NewKey(l.recordKey(e.position))
		if err := l.put(&e); err != nil {
			return err
		}
		l.endAt(end, &e)
		l.Length++
		l.Flow.Arrived++
	}
	l.tx.TouchKey(&l.Key)
	return l.changed()
}

// LPOP key [count]: removes the element at the left end of the list at key, or so many, and answers them.
var lpop = keyspace.Command{
	Name: "lpop", Arity: -2, Flags: command.Write | command.Fast, Level: level.Lists,
	Usage:      "key [count:int]",
	History:    []string{"6.2.0 `count` is new."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
	Categories: []string{"write", "list", "fast"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Removes and answers elements at the left end of a list.",
	Complexity: "O(N) for N elements that are removed.",
	Check:      checkPop,
	Work:       popManyWork,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPop(tx, argv, Left) },
}

// RPOP key [count]: as LPOP, at the right end.
var rpop = keyspace.Command{
	Name: "rpop", Arity: -2, Flags: command.Write | command.Fast, Level: level.Lists,
	Usage:      "key [count:int]",
	History:    []string{"6.2.0 `count` is new."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
	Categories: []string{"write", "list", "fast"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Removes and answers elements at the right end of a list.",
	Complexity: "O(N) for N elements that are removed.",
	Check:      checkPop,
	Work:       popManyWork,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPop(tx, argv, Right) },
}

func checkPop(argv [][]byte) *resp.Value {
	_, refusal := parsePop(argv)
	return refusal
}

// parsePop is keyspace.ParsePopCount with the refusal that lists have for too many arguments.
func parsePop(argv [][]byte) (count int64, refusal *resp.Value) {
	if len(argv) > 3 {
		return 0, command.WrongArity(strings.ToLower(string(argv[0])))
	}
	return keyspace.ParsePopCount(argv)
}

func runPop(tx *keyspace.Tx, argv [][]byte, end End) (resp.Value, error) {
	count, refusal := parsePop(argv)
	switch {
	case refusal != nil:
		return *refusal, nil
	case count >= 0:
		return PopMany(tx, argv[1], end, count, math.MaxInt)
	}
	return withList(tx, argv[1], resp.Null(), func(l access) (resp.Value, error) {
		value, err := Pop(tx, &l.Key, end)
		return resp.Bulk(value), err
	})
}

// PopMany runs LPOP or RPOP with a count. It leaves the element that would take the others beyond mostBytes, and all behind it.
func PopMany(tx *keyspace.Tx, key []byte, end End, count int64, mostBytes int) (resp.Value, error) {
	return smallBound.withList(tx, key, resp.NullArray(), func(l access) (resp.Value, error) { return l.popMany(end, count, mostBytes) })
}

// popMany removes up to count elements at an end, and answers them.
func (l access) popMany(end End, count int64, mostBytes int) (resp.Value, error) {
	if count == 0 {
		return resp.Array(), nil
	}
	r := l.tx.NewArrayReply()
	r.Most = min(r.Most, keyspace.MaxLargeCost*keyspace.ReplyUnit)
	var positions []int64
	var last element
	err := l.walk(l.ends[end], end.opposite(), func(e *element) (more bool, err error) {
		if mostBytes -= len(e.value); mostBytes < 0 && len(positions) > 0 {
			return false, nil
		}
		if !r.Add(resp.Bulk(bytes.Clone(e.value))) {
			return false, errReplyFull
		}
		positions, last = append(positions, e.position), *e
		return int64(len(positions)) < count, l.payWrite(0)
	})
	if errors.Is(err, errReplyFull) {
		return keyspace.Refused(l.tx.TooLarge(&smallBound.refusal))
	}
	if err != nil {
		return resp.Value{}, err
	}
	l.cutAfter(end, &last)
	return resp.Array(r.Out...), keyspace.FirstError(l.drop(positions...), l.changed())
}

// Pop removes the element at an end of the list k, and returns it. It removes a list that becomes empty.
func Pop(tx *keyspace.Tx, k *keyspace.Key, end End) (value []byte, err error) {
	l := newAccess(tx, k.Value.(*meta))
	if value, err = l.pop(end); err != nil {
		return nil, err
	}
	return value, l.changed()
}

// pop removes the element at an end, and returns it. The caller must call changed afterwards.
func (l access) pop(end End) ([]byte, error) {
	e, err := l.get(l.ends[end])
	if err != nil {
		return nil, err
	}
	l.cutAfter(end, &e)
	return e.value, l.drop(e.position)
}

// cutAfter moves an end of the list inwards, past e.
func (l access) cutAfter(end End, e *element) {
	l.ends[end], l.outer[end] = e.neighbour(end.opposite()), e.gaps[end.opposite()]
}

// LMOVE source destination LEFT|RIGHT LEFT|RIGHT: moves the element at an end of one list to an end of
// another, or of the same, and answers it.
var lmove = keyspace.Command{
	Name: "lmove", Arity: 5, Flags: command.Write | command.DenyOOM, Level: level.Lists,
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
	Work: moveWork,
	Run:  runLMove,
}

// RPOPLPUSH source destination: LMOVE with RIGHT LEFT.
var rpoplpush = keyspace.Command{
	Name: "rpoplpush", Arity: 3, Flags: command.Write | command.DenyOOM, Level: level.Lists,
	Usage:      "source:key destination:key",
	Deprecated: "6.2.0 `LMOVE` with the `RIGHT` and `LEFT` arguments",
	Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; RW insert"},
	Categories: []string{"write", "list", "slow"},
	Since:      "1.2.0", Group: "list",
	Summary:    "Moves an element from the right end of one list to the left end of another.",
	Complexity: "O(1)",
	Work:       moveWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return Move(tx, argv[1], argv[2], Right, Left)
	},
}

// moveWork is keyspace.ValueWork for two keys.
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

// ParseEnd reads LEFT or RIGHT, and reports whether arg is one of them.
func ParseEnd(arg []byte) (End, bool) {
	if command.IsWord(arg, "RIGHT") {
		return Right, true
	}
	return Left, command.IsWord(arg, "LEFT")
}

// Move moves the element at an end of one list to an end of another, or of the same. It answers the element, null if
// there is no list at from, or the refusal of another type.
func Move(tx *keyspace.Tx, from, to []byte, fromEnd, toEnd End) (resp.Value, error) {
	return withList(tx, from, resp.Null(), func(source access) (resp.Value, error) {
		if _, refusal, err := lookup(tx, to); err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		value, err := source.pop(fromEnd)
		if err == nil {
			_, err = pushTo(tx, to, toEnd, value)
		}
		if err != nil {
			return resp.Value{}, err
		}
		return resp.Bulk(value), source.changed() // only now, so that a list of one element keeps its deadline when it rotates
	})
}
