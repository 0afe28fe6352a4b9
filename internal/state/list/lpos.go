package list

import (
	"bytes"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LPOS key element [RANK rank] [COUNT count] [MAXLEN length]: the index of the first element that equals
// element, or null. RANK begins with a later match, from the right end if it is negative. COUNT asks for an array of so
// many indexes, and MAXLEN bounds the elements that are compared. For both, 0 means all.
var lpos = keyspace.Command{
	Command: command.Command{
		Name: "lpos", Arity: -3, Flags: command.ReadOnly, Level: level.Three,
		Usage:      "key element [RANK rank:int] [COUNT num-matches:int] [MAXLEN len:int]",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "list", "slow"},
		Since:      "6.0.6", Group: "list",
		Summary:    "Answers the indexes of the elements of a list that equal a value.",
		Complexity: "O(N) for N elements that are searched.",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := parseLPos(argv)
			return refusal
		},
	},
	Run: runLPos,
}

var (
	errRankZero       = resp.Err("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list")
	errNegativeCount  = resp.Err("ERR COUNT can't be negative")
	errNegativeMaxLen = resp.Err("ERR MAXLEN can't be negative")
)

// lposArgs holds the options of LPOS.
type lposArgs struct {
	start         End
	rank          int64 // at least 1
	count, maxLen int64 // zero: all
	array         bool  // whether COUNT was given
}

func parseLPos(argv [][]byte) (a lposArgs, refusal *resp.Value) {
	a = lposArgs{rank: 1, count: 1}
	for i := 3; i < len(argv) && refusal == nil; i += 2 {
		ok := false
		switch {
		case i+1 == len(argv):
			refusal = &command.ErrSyntax
		case command.IsWord(argv[i], "RANK"):
			if a.rank, a.start, refusal = parseSignedCount(argv[i+1]); refusal == nil && a.rank == 0 {
				refusal = &errRankZero
			}
		case command.IsWord(argv[i], "COUNT"):
			a.array = true
			if a.count, ok = command.ParseInt(argv[i+1]); !ok || a.count < 0 {
				refusal = &errNegativeCount
			}
		case command.IsWord(argv[i], "MAXLEN"):
			if a.maxLen, ok = command.ParseInt(argv[i+1]); !ok || a.maxLen < 0 {
				refusal = &errNegativeMaxLen
			}
		default:
			refusal = &command.ErrSyntax
		}
	}
	return a, refusal
}

func runLPos(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseLPos(argv)
	if refusal != nil {
		return *refusal, nil
	}
	none := resp.Null()
	if a.array {
		none = resp.Array()
	}
	return onList(tx, argv[1], none, func(l listAccess) (resp.Value, error) {
		r := tx.NewArrayReply()
		compared, matches := int64(0), int64(0)
		err := l.walk(l.h.list.ends[a.start], a.start.opposite(), func(e *listElement) (bool, error) {
			index := compared
			if a.start == Right {
				index = int64(l.h.Length) - 1 - compared
			}
			compared++
			if !bytes.Equal(e.value, argv[2]) {
				return compared != a.maxLen, nil
			}
			if matches++; matches >= a.rank && (!r.Add(resp.Int(index)) || int64(len(r.Out)) == a.count) {
				return false, nil
			}
			return compared != a.maxLen, nil
		})
		switch {
		case err != nil || len(r.Out) == 0:
			return none, err
		case !r.Fits():
			return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
		case a.array:
			return resp.Array(r.Out...), nil
		}
		return r.Out[0], nil
	})
}
