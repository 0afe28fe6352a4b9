package entries

import (
	"cmp"
	"math"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XRANGE key start end [COUNT count]: answers the entries from start to end.
var xrange = keyspace.Command{
	Name: "xrange", Arity: -4, Flags: command.ReadOnly,
	Usage: "key start end [COUNT count:int]",
	History: []string{
		"6.2.0 A `(` before an ID leaves that ID out.",
	},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "stream", "slow"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Lists entries of a stream between two IDs, oldest first.",
	Complexity: "O(N) for N entries in the answer.",
	Check:      func(argv [][]byte) *resp.Value { return checkRange(argv, false) },
	Run:        store.WithTx(func(tx *store.Tx, argv [][]byte) (resp.Value, error) { return runRange(tx, argv, false) }),
}

// XREVRANGE key end start [COUNT count]: answers the entries from end down to start.
var xrevrange = keyspace.Command{
	Name: "xrevrange", Arity: -4, Flags: command.ReadOnly,
	Usage: "key end start [COUNT count:int]",
	History: []string{
		"6.2.0 A `(` before an ID leaves that ID out.",
	},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "stream", "slow"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Lists entries of a stream between two IDs, newest first.",
	Complexity: "O(N) for N entries in the answer.",
	Check:      func(argv [][]byte) *resp.Value { return checkRange(argv, true) },
	Run:        store.WithTx(func(tx *store.Tx, argv [][]byte) (resp.Value, error) { return runRange(tx, argv, true) }),
}

func checkRange(argv [][]byte, reverse bool) *resp.Value {
	_, refusal := protocol.ParseRange(argv, reverse)
	return refusal
}

func runRange(tx *store.Tx, argv [][]byte, reverse bool) (resp.Value, error) {
	a, refusal := protocol.ParseRange(argv, reverse)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.Stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return resp.Array(), nil
	case a.Count == 0:
		return resp.NullArray(), nil
	}
	return ReadEntries(tx, h, a.Start, a.End, a.Count, reverse)
}

// ReadEntries returns at most count entries of h from start to end, or all of them when count
// is below one. It returns a refusal when they exceed keyspace.MaxReplyMemory.
func ReadEntries(tx *store.Tx, h *store.Head, start, end streamid.ID, count int64, reverse bool) (resp.Value, error) {
	list := newList(tx, min(uint64(max(count, 0)), h.Length), 1)
	most := tx.ListRoom(keyspace.MaxReplyMemory)
	err := tx.EachEntry(h, start, end, reverse, func(id streamid.ID, raw []byte) (bool, error) {
		if err := list.Add(id, raw); err != nil {
			return false, err
		}
		if len(list.B) > most {
			return false, keyspace.ErrReplySize
		}
		return count < 1 || int64(list.N) < count, nil
	})
	if err != nil {
		left := cmp.Or(max(count, 0), math.MaxInt64) - int64(list.N)
		expectCold(tx, err, left, &protocol.ReadLimit{Memory: most - len(list.B)})
	}
	return SizedReply(tx, list.Reply(), err)
}
