package list

import (
	"bytes"
	"errors"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// LLEN key: the number of elements of the list at key, 0 where there is none.
var llen = keyspace.Command{
	Name: "llen", Arity: 2, Flags: command.ReadOnly | command.Fast, Level: level.Lists,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Categories: []string{"read", "list", "fast"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Counts the elements of a list.",
	Complexity: "O(1)",
	Run:        runLLen,
}

func runLLen(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	return withList(tx, argv[1], resp.Int(0), func(l access) (resp.Value, error) { return resp.Int(int64(l.Length)), nil })
}

// LINDEX key index: the element with an index, or null. A negative index counts from the right end.
var lindex = keyspace.Command{
	Name: "lindex", Arity: 3, Flags: command.ReadOnly, Level: level.Lists,
	Usage:      "key index:int",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "list", "slow"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Answers the element of a list that has an index.",
	Complexity: "O(1), or O(N) if LREM has left gaps on both sides of the element.",
	Run:        runLIndex,
}

func runLIndex(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	return searchList(tx, argv[1], resp.Null(), func(l access) (resp.Value, error) {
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

// LRANGE key start stop: the elements from one index to another, both included.
var lrange = keyspace.Command{
	Name: "lrange", Arity: 4, Flags: command.ReadOnly, Level: level.Lists,
	Usage:      "key start:int stop:int",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "list", "slow"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Answers the elements of a list from one index to another.",
	Complexity: "O(N) for N elements, after the start is found as by LINDEX.",
	Check:      checkIndexRange,
	Run:        runLRange,
}

func runLRange(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	indexes, refusal := parseIndexRange(argv)
	if refusal != nil {
		return *refusal, nil
	}
	return searchList(tx, argv[1], resp.Array(), func(l access) (resp.Value, error) {
		first, count := indexes.within(int64(l.Length))
		if count == 0 {
			return resp.Array(), nil
		}
		r := tx.NewArrayReply()
		position, err := l.locate(first)
		if err == nil {
			err = l.collect(&r, position, Right, count, func(*element) error { return nil })
		}
		if errors.Is(err, errReplyFull) {
			return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
		}
		return resp.Array(r.Out...), err
	})
}

// indexRange holds two indexes of a list as a client gives them.
type indexRange struct{ start, stop int64 }

func parseIndexRange(argv [][]byte) (indexRange, *resp.Value) {
	start, startOK := command.ParseInt(argv[2])
	stop, stopOK := command.ParseInt(argv[3])
	if !startOK || !stopOK {
		return indexRange{}, &command.ErrNotInteger
	}
	return indexRange{start, stop}, nil
}

func checkIndexRange(argv [][]byte) *resp.Value {
	_, refusal := parseIndexRange(argv)
	return refusal
}

// within returns the first index and the number of the elements that r covers in a list of a length.
func (r indexRange) within(length int64) (first, count int64) {
	if r.start < 0 {
		r.start = max(r.start+length, 0)
	}
	if r.stop < 0 {
		r.stop += length
	}
	if r.stop = min(r.stop, length-1); r.start > r.stop {
		return 0, 0
	}
	return r.start, r.stop - r.start + 1
}

// LPOS key element [RANK rank] [COUNT count] [MAXLEN length]: the index of the first element that equals
// element, or null. RANK begins with a later match, from the right end if it is negative. COUNT asks for an array of so
// many indexes, and MAXLEN bounds the elements that are compared. For both, 0 means all.
var lpos = keyspace.Command{
	Name: "lpos", Arity: -3, Flags: command.ReadOnly, Level: level.Lists,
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
	Run: runLPos,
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
	return searchList(tx, argv[1], none, func(l access) (resp.Value, error) {
		r := tx.NewArrayReply()
		compared, matches := int64(0), int64(0)
		err := l.search(l.ends[a.start], a.start.opposite(), func(e *element) (bool, error) {
			index := compared
			if a.start == Right {
				index = int64(l.Length) - 1 - compared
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
