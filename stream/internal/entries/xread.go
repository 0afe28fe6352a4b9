package entries

import (
	"cmp"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XRead is XREAD [COUNT n] [MAXCOUNT n] [MAXSIZE bytes] [BLOCK ms] [FILTER expression] [FIELDS n field …] STREAMS key [key …]
// id [id …]. It answers the entries after each ID, and leaves out streams without any. "$" stands for the
// greatest ID that the stream ever had. "+" asks for the last entry. The command itself
// answers at once; the shard waits when there is a BLOCK (see stream.Blocked).
var XRead = keyspace.Command{
	Name: "xread", Arity: -4, Flags: command.ReadOnly | command.Blocking | command.MovableKeys,
	Usage: "[COUNT count:int] [MAXCOUNT maxcount:int] [MAXSIZE maxsize:int] [BLOCK milliseconds:int] [FILTER expression] [FIELDS fields:(numfields:int field...)] STREAMS streams:(key... id...)",
	History: []string{
		"8.10.0 `MAXCOUNT` and `MAXSIZE` are new.",
	},
	Keys:       command.Keys{Find: func(argv [][]byte) []int { return command.ReadKeys(argv, false) }, Keyword: "STREAMS", KeywordFrom: 1, Access: "RO access"},
	Categories: []string{"read", "stream", "slow", "blocking"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Reads the entries after an ID, from one or several streams. With BLOCK it can wait for the first one.",
	Complexity: "O(K+N) for K streams and N entries in the answer. After an XADD, each call that waits on the stream reads for itself.",
	Check: func(argv [][]byte) *resp.Value {
		a, refusal := command.ParseRead(argv, false)
		if a.Room > 0 { // not for clients
			return &command.ErrSyntax
		}
		if refusal == nil && a.Filter != nil {
			_, refusal = protocol.CompileFilter(string(a.Filter))
		}
		return refusal
	},
	Run: store.WithTx(runXRead),
}

// earlyReadBytes takes the place of protocol.MaxReadBytes in a record below level.RepliesFit.
const earlyReadBytes = 64 << 20

// WaitedBytes bounds the reply of an XREAD that has waited, because many may be woken at once.
const WaitedBytes = 1 << 20

// readRoom returns the memory at which the reply of an XREAD ends.
func readRoom(tx *store.Tx) int {
	if tx.Batch != nil && tx.Level < level.RepliesFit {
		return tx.Room(earlyReadBytes)
	}
	return tx.ShareOfRoom(protocol.MaxReadBytes)
}

// listRoom is readRoom for a reply of plain lists.
func listRoom(tx *store.Tx) int {
	if tx.Lists != nil {
		return tx.ListRoom(protocol.MaxReadBytes)
	}
	return readRoom(tx)
}

// readSize returns the lower of MAXSIZE and _ROOM, or zero if a has neither.
func readSize(a *command.Read) int64 {
	return min(cmp.Or(a.MaxSize, a.Room), cmp.Or(a.Room, a.MaxSize))
}

func runXRead(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, false)
	if refusal != nil {
		return *refusal, nil
	}
	return ServeXRead(tx, &a)
}

// ServeXRead runs an XREAD with the arguments a.
func ServeXRead(tx *store.Tx, a *command.Read) (resp.Value, error) {
	if a.Selects() {
		v, _, err := XReadSelected(tx, a)
		return v, err
	}
	reads, refusal, err := streamReads(tx, a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	// At least one entry is answered, because a null reply would say that there is none.
	limit := protocol.ReadLimit{MaxCount: a.MaxCount, MaxSize: readSize(a), Memory: max(listRoom(tx)-1, 0)}
	order := orderOfReads(tx, a, reads)
	err = order.Each(&limit, func(i int) error {
		r := &reads[i]
		if !r.begun {
			r.begun = true
			r.list = newList(tx, min(uint64(a.Count), r.H.Length), len(order.Positions))
			limit.Stream(a.Keys[i])
		}
		return listEntries(tx, r, a.Count, &limit)
	})
	if err != nil {
		if len(reads) == 1 {
			expectCold(tx, err, cmp.Or(a.Count, math.MaxInt64)-int64(reads[0].list.N), &limit)
		}
		return SizedReply(tx, resp.Value{}, err)
	}
	var reply []resp.Value
	for i := range reads {
		if r := &reads[i]; r.begun {
			tx.Served(a.Keys[i], len(a.Keys))
			reply = append(reply, resp.Bulk(tx.DB.Name(a.Keys[i])), r.list.Reply())
		}
	}
	if reply == nil {
		return resp.NullArray(), nil
	}
	return resp.Pairs(reply...), nil
}

// StreamRead is one stream of an XREAD.
type StreamRead struct {
	H    *store.Head
	from streamid.ID // the first ID to read
	none bool        // whether the given ID is the greatest, so that no entry can follow

	begun bool      // whether the reply has come to this stream
	list  entryList // its entries so far, unless the read has FILTER or FIELDS
}

// Ready reports whether the stream has an entry from r.from on.
func (r *StreamRead) Ready() bool {
	return r.H != nil && r.H.Length > 0 && !r.none && !r.H.LastEntry.Less(r.from)
}

// pass moves r behind an entry.
func (r *StreamRead) pass(id streamid.ID) {
	next, err := id.Succ()
	r.from = next
	r.none = err != nil
}

// streamReads checks all streams of an XREAD before any is read. It returns the first
// refusal, in Redis's order. In a call that has waited, a key that holds another type by now
// counts as missing.
func streamReads(tx *store.Tx, a *command.Read) ([]StreamRead, *resp.Value, error) {
	reads := make([]StreamRead, len(a.Keys))
	for i, key := range a.Keys {
		h, refusal, err := tx.Stream(key)
		if err != nil || refusal != nil && !tx.Waited {
			return nil, refusal, err
		}
		if refusal := protocol.ReadIDRefusal(a.IDs[i], false); refusal != nil {
			return nil, refusal, nil
		}
		reads[i].H = h
		var after streamid.ID
		switch string(a.IDs[i]) {
		case "$":
			if h != nil {
				after = h.Last
			}
		case "+":
			if h != nil && h.Length > 0 {
				reads[i].from = h.LastEntry
				continue
			}
		default:
			after, _ = protocol.ParseID(a.IDs[i], 0)
		}
		if reads[i].from, err = after.Succ(); err != nil {
			reads[i].none = true
		}
	}
	return reads, nil, nil
}

// orderOfReads returns the order of those streams of an XREAD that have entries.
func orderOfReads(tx *store.Tx, a *command.Read, reads []StreamRead) ReadOrder {
	o := ReadOrder{Shared: SharesReply(tx, a)}
	var p Progress
	for i := range reads {
		if r := &reads[i]; r.Ready() {
			o.Positions = append(o.Positions, i)
			p.Add(r.from.MS, r.from.Seq)
		}
	}
	if o.Shared {
		o.Positions = p.Rotate(o.Positions)
	}
	return o
}

// listEntries adds the next entries to r.list, until it has count of them or the reply is full. A count of zero is no limit.
func listEntries(tx *store.Tx, r *StreamRead, count int64, limit *protocol.ReadLimit) error {
	wantsMore := func() bool { return count == 0 || int64(r.list.N) < count }
	if !r.Ready() || !wantsMore() {
		return nil
	}
	return tx.EachEntry(r.H, r.from, streamid.Max, false, func(id streamid.ID, raw []byte) (bool, error) {
		before := len(r.list.B)
		if err := r.list.Add(id, raw); err != nil {
			return false, err
		}
		size := len(r.list.B) - before
		limit.Encoded(size)
		limit.Memory -= size
		r.pass(id)
		return wantsMore() && !limit.Full(), nil
	})
}

// ReadyXRead reports whether a blocked XREAD would answer entries. A key that holds another
// type by now does not make it ready, because Redis checks types only when a call is made.
func ReadyXRead(tx *store.Tx, a *command.Read) (bool, error) {
	for i := range a.Keys {
		one := command.Read{Keys: a.Keys[i : i+1], IDs: a.IDs[i : i+1]}
		reads, refusal, err := streamReads(tx, &one)
		if err != nil {
			return false, err
		}
		if refusal == nil && reads[0].Ready() {
			return true, nil
		}
	}
	return false, nil
}

// _XREADON: runs XREAD for a call that has waited. The router sends it to each shard of a call
// over several shards, once there is something to read. Unlike XREAD it skips keys that hold
// another type by now.
var xreadOn = keyspace.Command{
	Name: "_xreadon", Arity: -4, Flags: command.ReadOnly | command.MovableKeys | command.Internal,
	Keys:    XRead.Keys,
	Summary: "Does the same as XREAD, without the keys that are no streams.", Group: "stream",
	Run: store.WithTx(func(tx *store.Tx, argv [][]byte) (resp.Value, error) {
		tx.Waited = true
		return runXRead(tx, argv)
	}),
}

// _XLASTID key [key …]: the greatest ID that each stream ever had, 0-0 for a missing
// stream. The router replaces the ID "$" of a blocking XREAD by it, so that the meaning of
// "$" does not change while the call waits.
var lastID = keyspace.Command{
	Name: "_xlastid", Arity: -2, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "stream",
	Keys:    command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"},
	Summary: "Returns the last-generated-id of streams.",
	Run: store.WithTx(func(tx *store.Tx, argv [][]byte) (resp.Value, error) {
		out := make([]resp.Value, len(argv)-1)
		for i, name := range argv[1:] {
			h, refusal, err := tx.Stream(name)
			if err != nil || refusal != nil {
				return keyspace.Refused(refusal, err)
			}
			var last streamid.ID
			if h != nil {
				last = h.Last
			}
			out[i] = IDReply(last)
		}
		return resp.Array(out...), nil
	}),
}
