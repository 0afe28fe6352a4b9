package groups

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XREADGROUP GROUP group consumer [COUNT n] [MAXCOUNT n] [MAXSIZE bytes] [BLOCK ms]
// [CLAIM min-idle-ms] [NOACK] [FIELDS n field …] STREAMS key [key …] id [id …]: answers entries for a consumer
// of a group. The ID decides which:
//
//	>         entries that the group has not delivered to any consumer; with CLAIM, first
//	          the entries that have been pending for min-idle-ms; and in a group with a retry
//	          policy, those that are due again (see store/retry.go)
//	other ID  the history: entries after the ID that are pending for this consumer
//
// The command itself answers at once, with a null array when there is no entry; the shard
// waits when there is a BLOCK (see Blocked).
var XReadGroup = keyspace.Command{
	Command: command.Command{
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
	},
	Work: keyspace.Work{Fixed: 12*MaxReadGroupEntries + 6*protocol.MaxClaimSkips, Word: 20},
	Run:  store.WithTx(runXReadGroup),
}

// The bounds of one XREADGROUP. Its streams share them (entries/read_shares.go), and the next call gets the rest.
const (
	MaxReadGroupEntries = entries.MaxTaken
	maxHistoryBytes     = 16 << 20 // on a view; see xhistory.go

	// smallMemory is how many bytes of memory a reply may take beyond that. 10,000 small entries take 5 MiB more
	// than their bytes. But an empty word takes 12 times its bytes.
	smallMemory = 8 << 20
)

// NoGroupToRead returns XREADGROUP's refusal of a missing stream or group.
func NoGroupToRead(key, group []byte) *resp.Value {
	e := resp.Err("NOGROUP No such key '" + keyspace.InText(key) + "' or consumer group '" + keyspace.InText(group) +
		"' in XREADGROUP with GROUP option")
	return &e
}

// PrepareReads checks all streams of an XREADGROUP before any is read. It returns the first
// refusal, in Redis's order.
func PrepareReads(tx *store.Tx, a *command.Read) ([]store.GroupRead, *resp.Value, error) {
	reads, claims := make([]store.GroupRead, len(a.Keys)), a.Claims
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
		reads[i] = store.GroupRead{H: h, G: g}
		if refusal := protocol.ReadIDRefusal(a.IDs[i], true); refusal != nil {
			return nil, refusal, nil
		}
		reads[i].After, reads[i].Fresh = protocol.GroupReadID(a.IDs[i])
		claims = claims && reads[i].Fresh // in Redis, an ID other than ">" switches CLAIM off for all later streams
		reads[i].Claims = claims
	}
	return reads, nil, nil
}

// hasFresh reports whether the group has new or ready entries, and MAX-PENDING allows one.
func hasFresh(tx *store.Tx, r *store.GroupRead) bool {
	return (r.HasNew() || r.G.ReadyParked(r.H) > 0 || r.G.Refilters()) && roomForNew(tx, r.H, r.G) > 0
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

// readGroup adds the next entries of one stream to r.entries.
func readGroup(tx *store.Tx, r *store.GroupRead, a command.Read, limit *protocol.ReadLimit) (err error) {
	if r.Begun {
		a.Count = cmp.Or(a.Count, MaxReadGroupEntries) - int64(len(r.Entries))
		a.MinIdleMS = max(a.MinIdleMS, 1) // so that CLAIM leaves the entries of the first pass alone
		if r.Cut || a.Count == 0 {
			return nil
		}
	}
	r.Begun = true
	a.Claims = r.Claims
	if tx.Level >= level.Three {
		limit.Skips = max(limit.Skips, 0) // a filter may have overdrawn them, and a claim ends at zero
	}
	var entries []resp.Value
	if !r.Fresh {
		entries, err = history(tx, r, &a, limit)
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

// readTake collects the entries that an XREADGROUP takes from one stream.
type readTake struct {
	entries.Take
	spare   []byte           // unused memory, into which addNew encodes the next entries
	tracked *store.GroupRead // lists the entries; nil unless the result is stored
}

func newReadTake(key []byte, a *command.Read, limit *protocol.ReadLimit) readTake {
	return readTake{Take: entries.NewTake(key, a, limit)}
}

// addNew takes an entry that was never delivered, with extra zeros behind its fields. A plain entry is encoded at once, which takes
// less time and memory than its Values would.
func (t *readTake) addNew(id streamid.ID, raw []byte, extra int) error {
	if t.tracked != nil {
		listNew(t.tracked, id)
	}
	if extra > 0 || t.Fields != nil {
		v, err := store.EntryValueWith(id, raw, extra)
		if err != nil {
			return err
		}
		for i := range extra {
			v.Elems[2+i] = resp.Int(0)
		}
		t.Add(v)
		return nil
	}
	if need := 64 + len(raw); cap(t.spare) < need {
		t.spare = make([]byte, 0, max(need, min(need*len(t.Entries), 8<<10))) // so that little is left over
	}
	b, err := entries.AppendEntryReply(t.spare, id, raw)
	if err != nil {
		return err
	}
	t.spare = b[len(b):]
	t.Add(resp.Encoded(2, slices.Clip(b)))
	return nil
}

// deliver returns new entries and makes them pending for the consumer. If the call claims, entries that
// have been pending for a.MinIdleMS come first. If the group has a retry policy, it says which entries come again.
func deliver(tx *store.Tx, r *store.GroupRead, a *command.Read, limit *protocol.ReadLimit) ([]resp.Value, error) {
	c, err := tx.Attend(r.H, r.G, a.Consumer)
	if err == nil {
		err = prepareLimits(tx, r, a)
	}
	if err == nil && limit.Isolation.Withholds {
		return nil, owe(tx, r)
	}
	if r.G.Retry != nil && r.G.Retry.LastFirst { // this is its turn
		r.G.Retry.LastFirst = false
		tx.ChangedGroup(r.H, r.G)
	}
	tokens := rateLeft(tx, r.H, r.G)
	if err != nil || withholdsAll(tx, r.H, r.G) || tokens <= 0 {
		return nil, err
	}
	take := newReadTake(r.H.Name, a, limit)
	take.Left = min(take.Left, tokens)
	if tracks(tx, a) {
		take.tracked = r
	}
	err = fill(tx, r, c, a, &take)
	return take.Entries, keyspace.FirstError(spendRate(tx, r.H, r.G, len(take.Entries)), err)
}

// prepareLimits frees the places of entries that have timed out, and lets a partition ask for what the read will lack.
func prepareLimits(tx *store.Tx, r *store.GroupRead, a *command.Read) error {
	_, _, err := endTimedOut(tx, r.H, r.G)
	if err == nil && mustRecount(tx, r.H, r.G) {
		err = recountOwnerless(tx, r.H, r.G)
	}
	if err != nil || !tx.HasAllowances(r.H, r.G) {
		return err
	}
	tx.NoteDebtor(r.H, r.G)
	refused, err := claimLacksAllowance(tx, r, a)
	if err != nil || !refused {
		return err
	}
	return noteRefusedClaim(tx, r.H, r.G, [protocol.LimitKinds]bool{protocol.OfMaxPending: lacksPlace(tx, r.H, r.G), protocol.OfRate: rateLeft(tx, r.H, r.G) <= 0}, true)
}

// claimLacksAllowance reports whether a read with CLAIM could take an entry but for the allowances of its partition, and has yet to say so.
func claimLacksAllowance(tx *store.Tx, r *store.GroupRead, a *command.Read) (bool, error) {
	claims := a.Claims && tx.HasAllowances(r.H, r.G) && !r.G.Retry.On() && !r.G.Paused()
	if !claims || tx.KeepsFor(r.G, protocol.OfMaxPending) || tx.KeepsFor(r.G, protocol.OfRate) || rateLeft(tx, r.H, r.G) > 0 && !lacksPlace(tx, r.H, r.G) {
		return false, nil
	}
	return canClaim(tx, &store.GroupRead{H: r.H, G: r.G}, store.ClaimableBelow(tx.NowMS, a.MinIdleMS))
}

// fill is deliver for the consumer c, once RATE has bounded take.
func fill(tx *store.Tx, r *store.GroupRead, c *store.Consumer, a *command.Read, take *readTake) error {
	if take.Limit.Isolation.OnlyLast {
		return fillPending(tx, r, c, a, take)
	}
	if r.G.Retry.On() && r.G.Retry.FreshFirst && !take.Limit.Isolation.PrefersLast {
		r.G.Retry.FreshFirst = false
		tx.ChangedGroup(r.H, r.G)
		if err := fillFresh(tx, r, c, a, take); err != nil && !passOver(tx, r, take.Limit, err) {
			return err
		}
		if take.Full() {
			return nil
		}
		return fillPending(tx, r, c, a, take)
	}
	if err := fillPending(tx, r, c, a, take); err != nil {
		return err
	}
	return fillFresh(tx, r, c, a, take)
}

// claimColumns returns how many elements follow the fields of each entry in the reply.
func claimColumns(a *command.Read) int {
	if a.Claims {
		return 2
	}
	return 0
}

// fillPending takes the pending entries that come again.
func fillPending(tx *store.Tx, r *store.GroupRead, c *store.Consumer, a *command.Read, take *readTake) error {
	switch r.Owned = lacksPlace(tx, r.H, r.G); {
	case r.G.Retry.On() && r.Owned:
	case r.G.Retry.On() && !a.NoAck:
		if tx.Level >= level.PlacesAreJobs {
			take.Left = min(take.Left, pendingLeft(tx, r.H, r.G))
		}
		return deliverRetries(tx, r, c, claimColumns(a), take)
	case a.Claims && !r.G.Retry.On():
		return deliverClaimed(tx, r, c, a.MinIdleMS, take)
	}
	return nil
}

// fillFresh takes the new entries, and the ready ones of an ordered group.
func fillFresh(tx *store.Tx, r *store.GroupRead, c *store.Consumer, a *command.Read, take *readTake) error {
	extra, limit := claimColumns(a), take.Limit
	room := roomForNew(tx, r.H, r.G)
	if r.Cut || room <= 0 || r.G.Waits() {
		return nil
	}
	take.Left = min(take.Left, room)
	if err := deliverRefiltered(tx, r, c, a, take); err != nil || r.Cut {
		return err
	}
	if r.G.Ordered() {
		return deliverOrdered(tx, r, c, extra, take)
	}
	if !r.HasNew() || take.Full() || r.G.Filters() && limit.Skips <= 0 {
		return nil
	}
	from, err := r.G.Delivered.Succ()
	if err != nil {
		return nil
	}
	only, err := groupFilter(tx, r.G, limit)
	if err != nil {
		return err
	}
	err = eachNew(tx, r.H, from, func(id streamid.ID, raw []byte) (bool, error) {
		if ok, err := admitsNew(tx, r, id, limit); !ok {
			return false, err
		}
		ok, err := matchesNew(tx, r, only, id, raw, limit)
		passes := !ok || retention.MissEnded(tx, r.H, r.G, raw) // if its time is over, retention.EndEntries has left it to _DUE
		if err == nil && !passes {
			passes, err = passesPending(tx, r, id)
		}
		if err != nil || passes {
			retention.AdvanceGroup(tx, r.H, r.G, id)
			tx.ChangedGroup(r.H, r.G)
			limit.Skips--
			return limit.Skips > 0, err
		}
		if err := take.addNew(id, raw, extra); err != nil {
			return false, err
		}
		retention.AdvanceGroup(tx, r.H, r.G, id)
		tx.ChangedGroup(r.H, r.G)
		if !a.NoAck {
			if err := deliverNew(tx, r, c, id); err != nil {
				return false, err
			}
		}
		return !take.Full() && (only == nil || limit.Skips > 0), nil
	})
	return tx.CutAt(r, limit, err)
}

// deliverNew makes id pending for c, delivered once. The entry may be pending already, if
// XGROUP SETID moved the group back. Under a retry policy its earlier deliveries still count then.
func deliverNew(tx *store.Tx, r *store.GroupRead, c *store.Consumer, id streamid.ID) error {
	c.ActiveMS = tx.NowMS
	p := store.PendingEntry{Time: uint64(tx.NowMS), Deliveries: 1}
	old, ok, err := tx.GetPending(r.H, r.G, id)
	if err != nil {
		return err
	}
	if ok {
		if tx.Level >= level.Three && r.G.Retry.On() {
			p.Deliveries += old.Deliveries
		}
		return tx.MovePending(r.H, r.G, id, c, p)
	}
	return tx.AddPending(r.H, r.G, id, c, p)
}

// deliverClaimed gives c the entries of the group that have been pending for MinIdleMS, those
// pending for the longest time first. Entries that were deleted from the stream are skipped, or leave an ordered group.
func deliverClaimed(tx *store.Tx, r *store.GroupRead, c *store.Consumer, minIdleMS int64, take *readTake) error {
	gone := maxGoneRetries
	next, err := tx.EachClaimable(r, store.ClaimableBelow(tx.NowMS, minIdleMS), &take.Limit.Skips, func(id streamid.ID, raw []byte, p store.PendingEntry) (bool, error) {
		if take.Full() || gone == 0 || p.CID == 0 && lacksPlace(tx, r.H, r.G) {
			return false, nil
		}
		if raw == nil {
			gone--
			return true, retention.DropGone(tx, r.H, r.G, id)
		}
		v, err := store.EntryValueWith(id, raw, 2)
		if err != nil {
			return false, err
		}
		v.Elems[2], v.Elems[3] = resp.Int(p.IdleMS(tx.NowMS)), resp.Int(int64(p.Deliveries))
		take.addAgain(id, v)
		forgetRefusedClaim(tx, r.H, r.G, [protocol.LimitKinds]bool{protocol.OfMaxPending: p.CID == 0, protocol.OfRate: true})
		p.Time = uint64(tx.NowMS)
		p.Delivered()
		c.ActiveMS = tx.NowMS
		return true, tx.MovePending(r.H, r.G, id, c, p)
	})
	if err != nil && passOver(tx, r, take.Limit, err) {
		err = nil
	}
	if err = tx.CutAt(r, take.Limit, err); err == nil && !r.Owned {
		tx.SkippedTo(r.H, r.G, next)
	}
	return err
}

// ReadyXReadGroup reports whether a blocked XREADGROUP would answer entries or an error.
func ReadyXReadGroup(tx *store.Tx, a *command.Read) (bool, error) {
	reads, refusal, err := PrepareReads(tx, a)
	if refusal != nil || err != nil {
		return true, err
	}
	iso, err := isolationOf(tx, a, reads)
	if err != nil || iso.Refuses || iso.BeginsWatch(a) {
		return true, err
	}
	for i := range reads {
		r := &reads[i]
		if asks, err := readAsks(tx, r, a); asks || err != nil {
			return asks, err
		}
		switch r.Owned = lacksPlace(tx, r.H, r.G); {
		case !r.Fresh:
			return true, nil
		case iso.Withholds, withholdsAll(tx, r.H, r.G), rateLeft(tx, r.H, r.G) <= 0:
			continue
		case hasFresh(tx, r) && (!r.G.Waits() || tx.Level < level.GroupLedger):
			return true, nil
		case r.G.Retry.On():
			if a.NoAck || r.Owned {
				continue
			}
			if fits, err := retryFits(tx, r, a, iso); fits || err != nil {
				return fits, err
			}
			continue
		case !a.Claims:
			continue
		}
		ok, err := canClaim(tx, r, store.ClaimableBelow(tx.NowMS, a.MinIdleMS))
		if ok || err != nil {
			return ok, err
		}
	}
	return false, nil
}

// readAsks reports whether a read would make its partition ask for another allowance, or its group count its places again.
func readAsks(tx *store.Tx, r *store.GroupRead, a *command.Read) (bool, error) {
	if mustRecount(tx, r.H, r.G) {
		return true, nil
	}
	if _, must, err := MustAskLedger(tx, r.H, r.G); must || err != nil {
		return must, err
	}
	return claimLacksAllowance(tx, r, a)
}

// canClaim reports whether a pending entry that still exists in the stream lies below a place in the order of
// claims. The answer is also true after many entries that do not exist: then the call itself has to run,
// because it notes that they can be skipped. In an ordered group one is enough, because the call frees its key. It is true at an absent
// cold block too, because the call has the block loaded.
func canClaim(tx *store.Tx, r *store.GroupRead, below uint64) (ok bool, err error) {
	skips := protocol.MaxClaimSkips
	_, err = tx.EachClaimable(r, below, &skips, func(streamid.ID, []byte, store.PendingEntry) (bool, error) {
		ok = true
		return false, nil
	})
	if tx.Forgive(err) {
		return true, nil
	}
	return ok || skips == 0, err
}

// _XGROUPCHECK group key [key …]: answers OK for each key that is a stream with the group, and
// XREADGROUP's error for each other key. For an XREADGROUP over several shards, the router
// asks all of them before it reads from any, so that an error leaves nothing delivered.
// If the last deliveries of a group come alone, lastOutlook has other words for OK.
var xgroupCheck = keyspace.Command{
	Command: command.Command{
		Name: "_xgroupcheck", Arity: -3, Flags: command.ReadOnly | command.Internal,
		Keys:       command.Keys{First: 2, Last: -1, Step: 1, Access: "RO"},
		Categories: []string{"read", "stream", "slow"}, Group: "stream",
		Summary:    "Checks that streams have a consumer group.",
		Complexity: "O(K) for K keys.",
	},
	Run: store.WithTx(runXGroupCheck),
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
