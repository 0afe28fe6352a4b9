package streams

import (
	"cmp"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XREAD [COUNT n] [MAXCOUNT n] [MAXSIZE bytes] [BLOCK ms] [FILTER expression] [FIELDS n field …] STREAMS key [key …] id [id …]:
// answers the entries after each ID, and leaves out streams without any. "$" stands for the
// greatest ID that the stream ever had. "+" asks for the last entry. The command itself
// answers at once; the shard waits when there is a BLOCK (see Blocked).
var xread = keyspace.Command{
	Command: command.Command{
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
				_, refusal = compileFilter(string(a.Filter))
			}
			return refusal
		},
	},
	Run: withTx(runXRead),
}

// _XREADON: runs XREAD for a call that has waited. The router sends it to each shard of a call
// over several shards, once there is something to read. Unlike XREAD it skips keys that hold
// another type by now.
var xreadOn = keyspace.Command{
	Command: command.Command{
		Name: "_xreadon", Arity: -4, Flags: command.ReadOnly | command.MovableKeys | command.Internal,
		Keys:    xread.Keys,
		Summary: "Does the same as XREAD, without the keys that are no streams.", Group: "stream",
	},
	Run: withTx(func(tx *Tx, argv [][]byte) (resp.Value, error) {
		tx.waited = true
		return runXRead(tx, argv)
	}),
}

// _XLASTID key [key …]: the greatest ID that each stream ever had, 0-0 for a missing
// stream. The router replaces the ID "$" of a blocking XREAD by it, so that the meaning of
// "$" does not change while the call waits.
var lastID = keyspace.Command{
	Command: command.Command{
		Name: "_xlastid", Arity: -2, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "stream",
		Keys:    command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"},
		Summary: "Returns the last-generated-id of streams.",
	},
	Run: withTx(func(tx *Tx, argv [][]byte) (resp.Value, error) {
		out := make([]resp.Value, len(argv)-1)
		for i, name := range argv[1:] {
			h, refusal, err := tx.stream(name)
			if err != nil || refusal != nil {
				return keyspace.Refused(refusal, err)
			}
			var last ID
			if h != nil {
				last = h.Last
			}
			out[i] = idValue(last)
		}
		return resp.Array(out...), nil
	}),
}

var errReadGreater = resp.Err("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")

// MaxReadBytes bounds the memory of a reply of XREAD. The reply ends at the entry that
// reaches it, and the caller continues after that entry. With the largest entry, it is below a client's output limit.
const MaxReadBytes = 32 << 20

// earlyReadBytes takes its place in a record below level.RepliesFit.
const earlyReadBytes = 64 << 20

// readRoom returns the memory at which the reply of an XREAD ends.
func (tx *Tx) readRoom() int {
	if tx.Batch != nil && tx.Level < level.RepliesFit {
		return tx.Room(earlyReadBytes)
	}
	return tx.ShareOfRoom(MaxReadBytes)
}

// readSize returns the lower of MAXSIZE and _ROOM, or zero if a has neither.
func readSize(a *command.Read) int64 {
	return min(cmp.Or(a.MaxSize, a.Room), cmp.Or(a.Room, a.MaxSize))
}

// waitedBytes is the same bound for a call that has waited, because many may be woken at once.
const waitedBytes = 1 << 20

// streamRead is one stream of an XREAD.
type streamRead struct {
	h    *Head
	from ID   // the first ID to read
	none bool // whether the given ID is the greatest, so that no entry can follow

	begun bool      // whether the reply has come to this stream
	list  entryList // its entries so far, unless the read has FILTER or FIELDS
}

// pass moves r behind an entry.
func (r *streamRead) pass(id ID) {
	next, err := id.Succ()
	r.from = next
	r.none = err != nil
}

// streamReads checks all streams of an XREAD before any is read. It returns the first
// refusal, in Redis's order. In a call that has waited, a key that holds another type by now
// counts as missing.
func (tx *Tx) streamReads(a *command.Read) ([]streamRead, *resp.Value, error) {
	reads := make([]streamRead, len(a.Keys))
	for i, key := range a.Keys {
		h, refusal, err := tx.stream(key)
		if err != nil || refusal != nil && !tx.waited {
			return nil, refusal, err
		}
		if refusal := ReadIDRefusal(a.IDs[i], false); refusal != nil {
			return nil, refusal, nil
		}
		reads[i].h = h
		var after ID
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
			after, _ = parseID(a.IDs[i], 0)
		}
		if reads[i].from, err = after.Succ(); err != nil {
			reads[i].none = true
		}
	}
	return reads, nil, nil
}

// ready reports whether the stream has an entry from r.from on.
func (r *streamRead) ready() bool {
	return r.h != nil && r.h.Length > 0 && !r.none && !r.h.LastEntry.Less(r.from)
}

func runXRead(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, false)
	if refusal != nil {
		return *refusal, nil
	}
	return tx.xread(&a)
}

// xread runs an XREAD with the arguments a.
func (tx *Tx) xread(a *command.Read) (resp.Value, error) {
	if a.Selects() {
		v, _, err := tx.xreadSelected(a)
		return v, err
	}
	reads, refusal, err := tx.streamReads(a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	// At least one entry is answered, because a null reply would say that there is none.
	limit := readLimit{maxCount: a.MaxCount, maxSize: readSize(a), memory: max(tx.readRoom()-1, 0)}
	order := tx.orderOfReads(a, reads)
	err = order.each(&limit, func(i int) error {
		r := &reads[i]
		if !r.begun {
			r.begun = true
			r.list = tx.newList(min(uint64(a.Count), r.h.Length), len(order.positions))
			limit.stream(a.Keys[i])
		}
		return tx.listEntries(r, a.Count, &limit)
	})
	if err != nil {
		return resp.Value{}, err
	}
	var reply []resp.Value
	for i := range reads {
		if r := &reads[i]; r.begun {
			tx.keepList(&r.list)
			tx.Served(a.Keys[i], len(a.Keys))
			reply = append(reply, resp.Bulk(tx.DB.Name(a.Keys[i])), r.list.reply())
		}
	}
	if reply == nil {
		return resp.NullArray(), nil
	}
	return resp.Pairs(reply...), nil
}

// listEntries adds the next entries to r.list, until it has count of them or the reply is full. A count of zero is no limit.
func (tx *Tx) listEntries(r *streamRead, count int64, limit *readLimit) error {
	wantsMore := func() bool { return count == 0 || int64(r.list.n) < count }
	if !r.ready() || !wantsMore() {
		return nil
	}
	return tx.eachEntry(r.h, r.from, MaxID, false, func(id ID, raw []byte) (bool, error) {
		before := len(r.list.b)
		if err := r.list.add(id, raw); err != nil {
			return false, err
		}
		size := len(r.list.b) - before
		limit.encoded(size)
		limit.memory -= size
		r.pass(id)
		return wantsMore() && !limit.full(), nil
	})
}

// readyXRead reports whether a blocked XREAD would answer entries. A key that holds another
// type by now does not make it ready, because Redis checks types only when a call is made.
func readyXRead(tx *Tx, a *command.Read) (bool, error) {
	for i := range a.Keys {
		one := command.Read{Keys: a.Keys[i : i+1], IDs: a.IDs[i : i+1]}
		reads, refusal, err := tx.streamReads(&one)
		if err != nil {
			return false, err
		}
		if refusal == nil && reads[0].ready() {
			return true, nil
		}
	}
	return false, nil
}
