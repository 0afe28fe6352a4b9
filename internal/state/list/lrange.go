package list

import (
	"errors"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LRANGE key start stop: the elements from one index to another, both included.
var lrange = keyspace.Command{
	Command: command.Command{
		Name: "lrange", Arity: 4, Flags: command.ReadOnly, Level: level.Three,
		Usage:      "key start:int stop:int",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "list", "slow"},
		Since:      "1.0.0", Group: "list",
		Summary:    "Answers the elements of a list from one index to another.",
		Complexity: "O(N) for N elements, after the start is found as by LINDEX.",
		Check:      checkIndexRange,
	},
	Run: runLRange,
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

func runLRange(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	indexes, refusal := parseIndexRange(argv)
	if refusal != nil {
		return *refusal, nil
	}
	return onList(tx, argv[1], resp.Array(), func(l listAccess) (resp.Value, error) {
		first, count := indexes.within(int64(l.h.Length))
		if count == 0 {
			return resp.Array(), nil
		}
		r := tx.NewArrayReply()
		position, err := l.locate(first)
		if err == nil {
			err = l.collect(&r, position, Right, count, func(*listElement) error { return nil })
		}
		if errors.Is(err, errListReply) {
			return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
		}
		return resp.Array(r.Out...), err
	})
}
