package groups

import (
	"cmp"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XReadGroup is XREADGROUP GROUP group consumer [COUNT n] [MAXCOUNT n] [MAXSIZE bytes] [BLOCK ms]
// [CLAIM min-idle-ms] [NOACK] [FIELDS n field …] STREAMS key [key …] id [id …]. It answers entries for a consumer
// of a group. The ID decides which:
//
//	>         entries that the group has not delivered to any consumer; with CLAIM, first
//	          the entries that have been pending for min-idle-ms; and in a group with a retry
//	          policy, those that are due again (see store/retry.go)
//	other ID  the history: entries after the ID that are pending for this consumer
//
// The command itself answers at once, with a null array when there is no entry; the shard
// waits when there is a BLOCK (see stream.Blocked).
var XReadGroup = keyspace.Command{
	Name: "xreadgroup", Arity: -7, Flags: command.Write | command.Blocking | command.MovableKeys,
	Usage: "GROUP group_consumer:(group consumer) [COUNT count:int] [MAXCOUNT maxcount:int] [MAXSIZE maxsize:int] [BLOCK milliseconds:int] [CLAIM min-idle-time:int] [NOACK] [FIELDS fields:(numfields:int field...)] STREAMS streams:(key... id...)",
	History: []string{
		"8.4.0 `CLAIM` is new.",
		"8.10.0 `MAXCOUNT` and `MAXSIZE` are new.",
	},
	Keys: command.Keys{
		Access:  "RO access",
		Find:    func(argv [][]byte) []int { return command.ReadKeys(argv, true) },
		Keyword: "STREAMS", KeywordFrom: 4,
	},
	Categories: []string{"write", "stream", "slow", "blocking"}, Since: "5.0.0", Group: "stream",
	Summary: "Reads entries for one consumer of a group: new ones, those of others that have been pending for too long, " +
		"or its own history. With BLOCK it can wait for the first one.",
	Complexity: "O(K+N) for K streams and N entries in the answer.",
	Check: func(argv [][]byte) *resp.Value {
		a, refusal := command.ParseRead(argv, true)
		if a.Joined || a.Share != command.ShareWhole || !a.Attempt.IsZero() { // not for clients
			return &command.ErrSyntax
		}
		return refusal
	},
	Work: keyspace.Work{Fixed: 12*MaxReadGroupEntries + 6*protocol.MaxClaimSkips, Word: 20},
	Run:  store.WithTx(runXReadGroup),
}

// The bounds of one XREADGROUP. Its streams share them (entries/read_shares.go), and the next call gets the rest.
const (
	// MaxReadGroupEntries bounds the entries of the reply.
	MaxReadGroupEntries = entries.MaxTaken
	maxHistoryBytes     = 16 << 20 // on a view; see xhistory.go

	// smallMemory is how many bytes of memory a reply may take beyond its bound on bytes. 10,000 small entries take 5 MiB more
	// than their bytes. But an empty word takes 12 times its bytes.
	smallMemory = 8 << 20
)

// StreamRead is one stream of an XREADGROUP.
type StreamRead struct {
	H     *store.Head
	G     *store.Group
	Fresh bool        // whether the ID is ">", which asks for new entries
	After streamid.ID // otherwise the history is read after this ID
	Owned bool        // whether CLAIM passes over the entries without an owner, because MAX-PENDING has no place for them
	Cut   bool        // whether the read has ended at an absent cold block; see cutAtMiss

	Unfinished bool // whether a history has stopped before a last delivery, or at its share of the work

	Claims  bool           // whether CLAIM holds for this stream
	Begun   bool           // whether the reply has come to this stream
	Entries []resp.Value   // its entries so far
	Listed  store.SpanList // their IDs, if the result is stored; see recall.go

	Absent  []cold.Ref           // the blocks whose entries it passes over; see cold_pass.go
	Retried map[streamid.ID]bool // the retries in the reply that are after the position of the group
}

// HasNew reports whether the stream has entries after the position of the group, and the position may move.
func (r *StreamRead) HasNew() bool {
	return r.H.Length > 0 && r.G.Delivered.Less(r.H.LastEntry) && !r.G.Order.Stopped() && !r.G.Rewinding()
}

// noteRetried makes the position of the group pass over id.
func (r *StreamRead) noteRetried(id streamid.ID) {
	if r.Retried == nil {
		r.Retried = map[streamid.ID]bool{}
	}
	r.Retried[id] = true
}

func runXReadGroup(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	if a.Joined && tx.Level < level.LastDeliveryAlone {
		return command.ErrSyntax, nil
	}
	reads, refusal, err := PrepareReads(tx, &a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if fenced, err := isFenced(tx, &a, &reads[0]); fenced || err != nil {
		return errFencedRead, err
	}
	if a.Share >= command.ShareLast && tx.Level < level.LastDeliveriesAreAlone {
		return keyspace.ErrEarly, nil
	}
	if a.Share == command.ShareWatch || a.Share == command.ShareUnwatch {
		return resp.NullArray(), setWatched(tx, &a, reads, a.Share == command.ShareWatch)
	}
	iso, err := isolationOf(tx, &a, reads)
	if err != nil || iso.Refuses {
		return resp.Err(protocol.TextUnchecked), err
	}
	if err := keepWatch(tx, &a, reads, iso); err != nil {
		return resp.Value{}, err
	}
	order, err := orderOfGroupReads(tx, &a, reads)
	if err == nil && len(reads) > 1 && !a.Joined && !iso.BarsLast {
		err = owedLastFirst(tx, order.Positions, reads, iso)
	}
	if err != nil {
		return resp.Value{}, err
	}
	limit := groupLimit(&a, tx.Room(protocol.MaxReadGroupBytes))
	memory := limit.Memory
	ends := store.DueOfStream // units for entries that are due, in all streams
	err = eachIsolated(iso, order, reads, &limit, func(i int) error {
		if ends > 0 {
			n, _, err := retention.EndEntries(tx, reads[i].H, ends)
			if err != nil {
				return err
			}
			ends -= n
		}
		return readGroup(tx, &reads[i], a, &limit)
	})
	if err != nil {
		return resp.Value{}, err
	}
	var reply []resp.Value
	for i := range reads {
		r := &reads[i]
		historyHasEnded := r.Begun && !r.Fresh && !r.Cut && !r.Unfinished // which an empty list says
		if len(r.Entries) > 0 || historyHasEnded {
			tx.Served(a.Keys[i], len(a.Keys))
			reply = append(reply, resp.Bulk(tx.DB.Name(a.Keys[i])), resp.Array(r.Entries...))
		}
	}
	if err := missUnanswered(tx, reads, &limit); err != nil {
		return resp.Value{}, err
	}
	if err := storeResults(tx, &a, reads); err != nil {
		return resp.Value{}, err
	}
	return entries.ReadReply(tx, &a, reply, memory-limit.Memory)
}

// PrepareReads finds the stream and the group for each key of an XREADGROUP, before any is read. It returns the first
// refusal, in Redis's order.
func PrepareReads(tx *store.Tx, a *command.Read) ([]StreamRead, *resp.Value, error) {
	reads, claims := make([]StreamRead, len(a.Keys)), a.Claims
	for i, key := range a.Keys {
		h, g, refusal, err := tx.StreamGroup(key, a.Group)
		if refusal != nil || err != nil {
			return nil, refusal, err
		}
		if g == nil {
			return nil, NoGroupToRead(key, a.Group), nil
		}
		if a.NoAck && g.Ordered() {
			return nil, refuseNoAck(g), nil
		}
		reads[i] = StreamRead{H: h, G: g}
		if refusal := protocol.ReadIDRefusal(a.IDs[i], true); refusal != nil {
			return nil, refusal, nil
		}
		reads[i].After, reads[i].Fresh = protocol.GroupReadID(a.IDs[i])
		claims = claims && reads[i].Fresh // in Redis, an ID other than ">" switches CLAIM off for all later streams
		reads[i].Claims = claims
	}
	return reads, nil, nil
}

// NoGroupToRead returns XREADGROUP's refusal of a missing stream or group.
func NoGroupToRead(key, group []byte) *resp.Value {
	e := resp.Err("NOGROUP No such key '" + keyspace.InText(key) + "' or consumer group '" + keyspace.InText(group) +
		"' in XREADGROUP with GROUP option")
	return &e
}

// groupLimit returns the limits of an XREADGROUP whose reply may take so many bytes.
func groupLimit(a *command.Read, bytes int) protocol.ReadLimit {
	l := protocol.ReadLimit{Skips: protocol.MaxClaimSkips, MaxCount: MaxReadGroupEntries, MaxSize: int64(bytes), Memory: bytes + smallMemory, Joined: a.Joined}
	if a.MaxCount > 0 {
		l.MaxCount = min(l.MaxCount, a.MaxCount)
	}
	if a.MaxSize > 0 {
		l.MaxSize = min(l.MaxSize, a.MaxSize)
	}
	return l
}

// readGroup adds the next entries of one stream to r.Entries.
func readGroup(tx *store.Tx, r *StreamRead, a command.Read, limit *protocol.ReadLimit) (err error) {
	if r.Begun {
		a.Count = cmp.Or(a.Count, MaxReadGroupEntries) - int64(len(r.Entries))
		a.MinIdleMS = max(a.MinIdleMS, 1) // so that CLAIM leaves the entries of the first pass alone
		if r.Cut || a.Count == 0 {
			return nil
		}
	}
	r.Begun = true
	a.Claims = r.Claims
	if tx.Level >= level.SkipsStopAtZero {
		limit.Skips = max(limit.Skips, 0) // a filter may have overdrawn them, and a claim ends at zero
	}
	var entries []resp.Value
	if !r.Fresh {
		entries, err = readHistory(tx, r, &a, limit)
	} else if entries, err = deliver(tx, r, &a, limit); err == nil {
		err = tx.WishUnread(r.H, r.G)
	} else if len(a.Keys) > 1 && passOver(tx, r, limit, err) {
		err = nil
	}
	if r.Entries != nil {
		entries = append(r.Entries, entries...)
	}
	r.Entries = entries
	return err
}

// _XGROUPCHECK group key [key …]: answers OK for each key that is a stream with the group, and
// XREADGROUP's error for each other key. For an XREADGROUP over several shards, the router
// asks all of them before it reads from any, so that an error leaves nothing delivered.
// If the last deliveries of a group come alone, lastOutlook has other words for OK.
var xgroupCheck = keyspace.Command{
	Name: "_xgroupcheck", Arity: -3, Flags: command.ReadOnly | command.Internal,
	Keys:       command.Keys{First: 2, Last: -1, Step: 1, Access: "RO"},
	Categories: []string{"read", "stream", "slow"}, Group: "stream",
	Summary:    "Checks that streams have a consumer group.",
	Complexity: "O(K) for K keys.",
	Run:        store.WithTx(runXGroupCheck),
}

func runXGroupCheck(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	out := make([]resp.Value, 0, len(argv)-2)
	for _, key := range argv[2:] {
		h, g, refusal, err := tx.StreamGroup(key, argv[1])
		switch {
		case err != nil:
			return resp.Value{}, err
		case refusal != nil:
			out = append(out, *refusal)
		case g == nil:
			out = append(out, *NoGroupToRead(key, argv[1]))
		default:
			answer, err := lastOutlook(tx, h, g)
			if err != nil {
				return resp.Value{}, err
			}
			out = append(out, answer)
		}
	}
	return resp.Array(out...), nil
}
