package list

import (
	"fmt"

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
