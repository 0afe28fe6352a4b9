package streams

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XREADGROUP GROUP group consumer [COUNT n] [MAXCOUNT n] [MAXSIZE bytes] [BLOCK ms]
// [CLAIM min-idle-ms] [NOACK] [FIELDS n field …] STREAMS key [key …] id [id …]: answers entries for a consumer
// of a group. The ID decides which:
//
//	>         entries that the group has not delivered to any consumer; with CLAIM, first
//	          the entries that have been pending for min-idle-ms; and in a group with a retry
//	          policy, those that are due again (see queue.go)
//	other ID  the history: entries after the ID that are pending for this consumer
//
// The command itself answers at once, with a null array when there is no entry; the shard
// waits when there is a BLOCK (see Blocked).
var xreadgroup = keyspace.Command{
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
	Work: keyspace.Work{Fixed: 12*maxReadGroupEntries + 6*maxClaimSkips, Word: 20},
	Run:  withTx(runXReadGroup),
}

// The bounds of one XREADGROUP. Its streams share them (entries_reply_shares.go), and the next call gets the rest.
const (
	maxReadGroupEntries = 10_000
	MaxReadGroupBytes   = 1 << 20  // in a record, because nothing else runs in the shard meanwhile
	maxHistoryBytes     = 16 << 20 // on a view; see group_xhistory.go

	// smallMemory is how many bytes of memory a reply may take beyond that. 10,000 small entries take 5 MiB more
	// than their bytes. But an empty word takes 12 times its bytes.
	smallMemory = 8 << 20
)

var (
	errDollarID = meaninglessID("$")
	errPlusID   = meaninglessID("+")
)

func meaninglessID(id string) resp.Value {
	return resp.Err("ERR The " + id + " ID is meaningless in the context of XREADGROUP: you want to read the history " +
		"of this consumer by specifying a proper ID, or use the > ID to get new messages. The " + id +
		" ID would just return an empty result set.")
}

// noGroupToRead returns XREADGROUP's refusal of a missing stream or group.
func noGroupToRead(key, group []byte) *resp.Value {
	e := resp.Err("NOGROUP No such key '" + keyspace.InText(key) + "' or consumer group '" + keyspace.InText(group) +
		"' in XREADGROUP with GROUP option")
	return &e
}

// groupRead is one stream of an XREADGROUP.
type groupRead struct {
	h     *Head
	g     *group
	fresh bool // whether the ID is ">", which asks for new entries
	after ID   // otherwise the history is read after this ID
	owned bool // whether CLAIM passes over the entries without an owner, because MAX-PENDING has no place for them
	cut   bool // whether the read has ended at an absent cold block; see cold_miss.go

	unfinished bool // whether a history has stopped before a last delivery, or at its share of the work

	claims  bool         // whether CLAIM holds for this stream
	begun   bool         // whether the reply has come to this stream
	entries []resp.Value // its entries so far
	listed  spanList     // their IDs, if the result is stored; see group_recall.go

	absent  []cold.Ref  // the blocks whose entries it passes over; see cold_pass.go
	retried map[ID]bool // the retries in the reply that are after the position of the group
}

// groupReads checks all streams of an XREADGROUP before any is read. It returns the first
// refusal, in Redis's order.
func (tx *Tx) groupReads(a *command.Read) ([]groupRead, *resp.Value, error) {
	reads, claims := make([]groupRead, len(a.Keys)), a.Claims
	for i, key := range a.Keys {
		h, g, refusal, err := tx.streamGroup(key, a.Group)
		if refusal != nil || err != nil {
			return nil, refusal, err
		}
		if g == nil {
			return nil, noGroupToRead(key, a.Group), nil
		}
		if a.NoAck && g.ordered() {
			return nil, g.refuseNoAck(), nil
		}
		reads[i] = groupRead{h: h, g: g}
		if refusal := ReadIDRefusal(a.IDs[i], true); refusal != nil {
			return nil, refusal, nil
		}
		reads[i].after, reads[i].fresh = groupReadID(a.IDs[i])
		claims = claims && reads[i].fresh // in Redis, an ID other than ">" switches CLAIM off for all later streams
		reads[i].claims = claims
	}
	return reads, nil, nil
}

// groupReadID reads an ID of XREADGROUP that ReadIDRefusal accepts. The greatest ID means the
// same as ">", because Redis keeps ">" as that ID.
func groupReadID(word []byte) (after ID, fresh bool) {
	id, ok := parseID(word, 0)
	return id, !ok || id == MaxID
}

// ReadsNew reports whether an ID of XREADGROUP asks for entries that the group has not
// delivered yet. ReadIDRefusal must accept the ID.
func ReadsNew(word []byte) bool {
	_, fresh := groupReadID(word)
	return fresh
}

// hasNew reports whether the stream has entries after the position of the group, and the position may move.
func (r *groupRead) hasNew() bool {
	return r.h.Length > 0 && r.g.delivered.Less(r.h.LastEntry) && !r.g.order.stopped() && !r.g.rewinding()
}

// hasFresh reports whether the group has new or ready entries, and MAX-PENDING allows one.
func (tx *Tx) hasFresh(r *groupRead) bool {
	return (r.hasNew() || r.g.readyParked(r.h) > 0 || r.g.refilters()) && tx.roomForNew(r.h, r.g) > 0
}

// countFresh returns the number of new and ready entries of g. If that is not known, it counts all entries of h as new.
func (g *group) countFresh(h *Head) int {
	fresh := g.readyParked(h)
	if g.refilters() {
		fresh++
	}
	if (&groupRead{h: h, g: g}).hasNew() {
		n, ok := g.unread(h)
		if !ok {
			n = int64(h.Length)
		}
		fresh += int(max(n, 1))
	}
	return fresh
}

func runXReadGroup(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	if a.Joined && tx.Level < level.LastDeliveryAlone {
		return command.ErrSyntax, nil
	}
	reads, refusal, err := tx.groupReads(&a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if fenced, err := tx.isFenced(&a, &reads[0]); fenced || err != nil {
		return errFencedRead, err
	}
	if a.Share >= command.ShareLast && tx.Level < level.LastDeliveriesAreAlone {
		return keyspace.ErrEarly, nil
	}
	if a.Share == command.ShareWatch || a.Share == command.ShareUnwatch {
		return resp.NullArray(), tx.setWatched(&a, reads, a.Share == command.ShareWatch)
	}
	iso, err := tx.isolationOf(&a, reads)
	if err != nil || iso.refuses {
		return resp.Err(TextUnchecked), err
	}
	if err := tx.keepWatch(&a, reads, iso); err != nil {
		return resp.Value{}, err
	}
	order, err := tx.orderOfGroupReads(&a, reads)
	if err == nil && len(reads) > 1 && !a.Joined && !iso.barsLast {
		err = tx.owedLastFirst(order.positions, reads, iso)
	}
	if err != nil {
		return resp.Value{}, err
	}
	limit := groupLimit(&a, tx.Room(MaxReadGroupBytes))
	memory := limit.memory
	ends := dueOfStream // units for entries that are due, in all streams
	err = iso.each(order, reads, &limit, func(i int) error {
		if ends > 0 {
			n, _, err := endEntries(tx, reads[i].h, ends)
			if err != nil {
				return err
			}
			ends -= n
		}
		return tx.readGroup(&reads[i], a, &limit)
	})
	if err != nil {
		return resp.Value{}, err
	}
	var reply []resp.Value
	for i := range reads {
		r := &reads[i]
		historyHasEnded := r.begun && !r.fresh && !r.cut && !r.unfinished // which an empty list says
		if len(r.entries) > 0 || historyHasEnded {
			tx.Served(a.Keys[i], len(a.Keys))
			reply = append(reply, resp.Bulk(tx.DB.Name(a.Keys[i])), resp.Array(r.entries...))
		}
	}
	if err := tx.missUnanswered(reads, &limit); err != nil {
		return resp.Value{}, err
	}
	if err := tx.storeResults(&a, reads); err != nil {
		return resp.Value{}, err
	}
	return tx.readReply(&a, reply, memory-limit.memory)
}

// readGroup adds the next entries of one stream to r.entries.
func (tx *Tx) readGroup(r *groupRead, a command.Read, limit *readLimit) (err error) {
	if r.begun {
		a.Count = cmp.Or(a.Count, maxReadGroupEntries) - int64(len(r.entries))
		a.MinIdleMS = max(a.MinIdleMS, 1) // so that CLAIM leaves the entries of the first pass alone
		if r.cut || a.Count == 0 {
			return nil
		}
	}
	r.begun = true
	a.Claims = r.claims
	if tx.Level >= level.Three {
		limit.skips = max(limit.skips, 0) // a filter may have overdrawn them, and a claim ends at zero
	}
	var entries []resp.Value
	if !r.fresh {
		entries, err = tx.history(r, &a, limit)
	} else if entries, err = tx.deliver(r, &a, limit); err == nil {
		err = tx.wishUnread(r.h, r.g)
	} else if len(a.Keys) > 1 && tx.passOver(r, limit, err) {
		err = nil
	}
	if r.entries != nil {
		entries = append(r.entries, entries...)
	}
	r.entries = entries
	return err
}

// readReply returns the reply with the keys and entries of streams. With FIELDS, the reply does not show all memory that its entries
// take, so that the units for these bytes are taken here.
func (tx *Tx) readReply(a *command.Read, streams []resp.Value, bytes int) (resp.Value, error) {
	switch {
	case streams == nil:
		return resp.NullArray(), nil
	case a.Fields != nil:
		return resp.Pairs(streams...), tx.Step(bytes / keyspace.ReplyUnit)
	}
	return resp.Pairs(streams...), nil
}

// groupLimit returns the limits of an XREADGROUP whose reply may take so many bytes.
func groupLimit(a *command.Read, bytes int) readLimit {
	l := readLimit{skips: maxClaimSkips, maxCount: maxReadGroupEntries, maxSize: int64(bytes), memory: bytes + smallMemory, joined: a.Joined}
	if a.MaxCount > 0 {
		l.maxCount = min(l.maxCount, a.MaxCount)
	}
	if a.MaxSize > 0 {
		l.maxSize = min(l.maxSize, a.MaxSize)
	}
	return l
}

// readTake collects the entries of one stream, within the limits of the call.
type readTake struct {
	key     []byte
	entries []resp.Value
	left    int64      // number of entries that COUNT still allows
	limit   *readLimit // of the whole call
	fields  [][]byte   // of the option FIELDS
	spare   []byte     // unused memory, into which addNew encodes the next entries
	tracked *groupRead // lists the entries; nil unless the result is stored
}

func newReadTake(key []byte, a *command.Read, limit *readLimit) readTake {
	return readTake{key: key, left: cmp.Or(a.Count, maxReadGroupEntries), limit: limit, fields: a.Fields}
}

func (t *readTake) full() bool { return t.left <= 0 || t.limit.full() }

func (t *readTake) add(v resp.Value) {
	if t.entries == nil {
		t.limit.stream(t.key)
	}
	t.limit.memory -= keyspace.ReplyMemory(&v) // with all fields, because they share their memory
	v = Project(v, t.fields)
	t.entries = append(t.entries, v)
	t.left--
	t.limit.entry(v)
}

// addNew takes an entry that was never delivered, with extra zeros behind its fields. A plain entry is encoded at once, which takes
// less time and memory than its Values would.
func (t *readTake) addNew(id ID, raw []byte, extra int) error {
	if t.tracked != nil {
		t.tracked.listNew(id)
	}
	if extra > 0 || t.fields != nil {
		v, err := entryValueWith(id, raw, extra)
		if err != nil {
			return err
		}
		for i := range extra {
			v.Elems[2+i] = resp.Int(0)
		}
		t.add(v)
		return nil
	}
	if need := 64 + len(raw); cap(t.spare) < need {
		t.spare = make([]byte, 0, max(need, min(need*len(t.entries), 8<<10))) // so that little is left over
	}
	b, err := appendEntryReply(t.spare, id, raw)
	if err != nil {
		return err
	}
	t.spare = b[len(b):]
	t.add(resp.Encoded(2, slices.Clip(b)))
	return nil
}

// deliver returns new entries and makes them pending for the consumer. If the call claims, entries that
// have been pending for a.MinIdleMS come first. If the group has a retry policy, it says which entries come again.
func (tx *Tx) deliver(r *groupRead, a *command.Read, limit *readLimit) ([]resp.Value, error) {
	c, err := tx.attend(r.h, r.g, a.Consumer)
	if err == nil {
		err = tx.prepareLimits(r, a)
	}
	if err == nil && limit.isolation.withholds {
		return nil, tx.owe(r)
	}
	if r.g.retry != nil && r.g.retry.lastFirst { // this is its turn
		r.g.retry.lastFirst = false
		tx.changedGroup(r.h, r.g)
	}
	tokens := tx.rateLeft(r.h, r.g)
	if err != nil || tx.withholdsAll(r.h, r.g) || tokens <= 0 {
		return nil, err
	}
	take := newReadTake(r.h.Name, a, limit)
	take.left = min(take.left, tokens)
	if tx.tracks(a) {
		take.tracked = r
	}
	err = tx.fill(r, c, a, &take)
	return take.entries, keyspace.FirstError(tx.spendRate(r.h, r.g, len(take.entries)), err)
}

// prepareLimits frees the places of entries that have timed out, and lets a partition ask for what the read will lack.
func (tx *Tx) prepareLimits(r *groupRead, a *command.Read) error {
	_, _, err := tx.endTimedOut(r.h, r.g)
	if err == nil && tx.mustRecount(r.h, r.g) {
		err = tx.recountOwnerless(r.h, r.g)
	}
	if err != nil || !tx.hasAllowances(r.h, r.g) {
		return err
	}
	tx.noteDebtor(r.h, r.g)
	refused, err := tx.claimLacksAllowance(r, a)
	if err != nil || !refused {
		return err
	}
	return tx.noteRefusedClaim(r.h, r.g, [limitKinds]bool{ofMaxPending: tx.lacksPlace(r.h, r.g), ofRate: tx.rateLeft(r.h, r.g) <= 0}, true)
}

// claimLacksAllowance reports whether a read with CLAIM could take an entry but for the allowances of its partition, and has yet to say so.
func (tx *Tx) claimLacksAllowance(r *groupRead, a *command.Read) (bool, error) {
	claims := a.Claims && tx.hasAllowances(r.h, r.g) && !r.g.retry.on() && !r.g.paused()
	if !claims || tx.keepsFor(r.g, ofMaxPending) || tx.keepsFor(r.g, ofRate) || tx.rateLeft(r.h, r.g) > 0 && !tx.lacksPlace(r.h, r.g) {
		return false, nil
	}
	return tx.canClaim(&groupRead{h: r.h, g: r.g}, claimableBelow(tx.NowMS, a.MinIdleMS))
}

// fill is deliver for the consumer c, once RATE has bounded take.
func (tx *Tx) fill(r *groupRead, c *consumer, a *command.Read, take *readTake) error {
	if take.limit.isolation.onlyLast {
		return tx.fillPending(r, c, a, take)
	}
	if r.g.retry.on() && r.g.retry.freshFirst && !take.limit.isolation.prefersLast {
		r.g.retry.freshFirst = false
		tx.changedGroup(r.h, r.g)
		if err := tx.fillFresh(r, c, a, take); err != nil && !tx.passOver(r, take.limit, err) {
			return err
		}
		if take.full() {
			return nil
		}
		return tx.fillPending(r, c, a, take)
	}
	if err := tx.fillPending(r, c, a, take); err != nil {
		return err
	}
	return tx.fillFresh(r, c, a, take)
}

// claimColumns returns how many elements follow the fields of each entry in the reply.
func claimColumns(a *command.Read) int {
	if a.Claims {
		return 2
	}
	return 0
}

// fillPending takes the pending entries that come again.
func (tx *Tx) fillPending(r *groupRead, c *consumer, a *command.Read, take *readTake) error {
	switch r.owned = tx.lacksPlace(r.h, r.g); {
	case r.g.retry.on() && r.owned:
	case r.g.retry.on() && !a.NoAck:
		if tx.Level >= level.PlacesAreJobs {
			take.left = min(take.left, tx.pendingLeft(r.h, r.g))
		}
		return tx.deliverRetries(r, c, claimColumns(a), take)
	case a.Claims && !r.g.retry.on():
		return tx.deliverClaimed(r, c, a.MinIdleMS, take)
	}
	return nil
}

// fillFresh takes the new entries, and the ready ones of an ordered group.
func (tx *Tx) fillFresh(r *groupRead, c *consumer, a *command.Read, take *readTake) error {
	extra, limit := claimColumns(a), take.limit
	room := tx.roomForNew(r.h, r.g)
	if r.cut || room <= 0 || r.g.waits() {
		return nil
	}
	take.left = min(take.left, room)
	if err := tx.deliverRefiltered(r, c, a, take); err != nil || r.cut {
		return err
	}
	if r.g.ordered() {
		return tx.deliverOrdered(r, c, extra, take)
	}
	if !r.hasNew() || take.full() || r.g.filters() && limit.skips <= 0 {
		return nil
	}
	from, err := r.g.delivered.Succ()
	if err != nil {
		return nil
	}
	only, err := tx.groupFilter(r.g, limit)
	if err != nil {
		return err
	}
	err = tx.eachNew(r.h, from, func(id ID, raw []byte) (bool, error) {
		if ok, err := tx.admitsNew(r, id, limit); !ok {
			return false, err
		}
		ok, err := tx.matchesNew(r, only, id, raw, limit)
		passes := !ok || tx.missEnded(r.h, r.g, raw) // if its time is over, endEntries has left it to _DUE
		if err == nil && !passes {
			passes, err = tx.passesPending(r, id)
		}
		if err != nil || passes {
			tx.advance(r.h, r.g, id)
			tx.changedGroup(r.h, r.g)
			limit.skips--
			return limit.skips > 0, err
		}
		if err := take.addNew(id, raw, extra); err != nil {
			return false, err
		}
		tx.advance(r.h, r.g, id)
		tx.changedGroup(r.h, r.g)
		if !a.NoAck {
			if err := tx.deliverNew(r, c, id); err != nil {
				return false, err
			}
		}
		return !take.full() && (only == nil || limit.skips > 0), nil
	})
	return tx.cutAt(r, limit, err)
}

// deliverNew makes id pending for c, delivered once. The entry may be pending already, if
// XGROUP SETID moved the group back. Under a retry policy its earlier deliveries still count then.
func (tx *Tx) deliverNew(r *groupRead, c *consumer, id ID) error {
	c.activeMS = tx.NowMS
	p := pendingEntry{time: uint64(tx.NowMS), deliveries: 1}
	old, ok, err := tx.getPending(r.h, r.g, id)
	if err != nil {
		return err
	}
	if ok {
		if tx.Level >= level.Three && r.g.retry.on() {
			p.deliveries += old.deliveries
		}
		return tx.movePending(r.h, r.g, id, c, p)
	}
	return tx.addPending(r.h, r.g, id, c, p)
}

// deliverClaimed gives c the entries of the group that have been pending for minIdleMS, those
// pending for the longest time first. Entries that were deleted from the stream are skipped, or leave an ordered group.
func (tx *Tx) deliverClaimed(r *groupRead, c *consumer, minIdleMS int64, take *readTake) error {
	gone := maxGoneRetries
	next, err := tx.eachClaimable(r, claimableBelow(tx.NowMS, minIdleMS), &take.limit.skips, func(id ID, raw []byte, p pendingEntry) (bool, error) {
		if take.full() || gone == 0 || p.cid == 0 && tx.lacksPlace(r.h, r.g) {
			return false, nil
		}
		if raw == nil {
			gone--
			return true, tx.dropGone(r.h, r.g, id)
		}
		v, err := entryValueWith(id, raw, 2)
		if err != nil {
			return false, err
		}
		v.Elems[2], v.Elems[3] = resp.Int(p.idleMS(tx.NowMS)), resp.Int(int64(p.deliveries))
		take.addAgain(id, v)
		tx.forgetRefusedClaim(r.h, r.g, [limitKinds]bool{ofMaxPending: p.cid == 0, ofRate: true})
		p.time = uint64(tx.NowMS)
		p.delivered()
		c.activeMS = tx.NowMS
		return true, tx.movePending(r.h, r.g, id, c, p)
	})
	if err != nil && tx.passOver(r, take.limit, err) {
		err = nil
	}
	if err = tx.cutAt(r, take.limit, err); err == nil && !r.owned {
		tx.skippedTo(r.h, r.g, next)
	}
	return err
}

// readyXReadGroup reports whether a blocked XREADGROUP would answer entries or an error.
func readyXReadGroup(tx *Tx, a *command.Read) (bool, error) {
	reads, refusal, err := tx.groupReads(a)
	if refusal != nil || err != nil {
		return true, err
	}
	iso, err := tx.isolationOf(a, reads)
	if err != nil || iso.refuses || iso.beginsWatch(a) {
		return true, err
	}
	for i := range reads {
		r := &reads[i]
		if asks, err := tx.readAsks(r, a); asks || err != nil {
			return asks, err
		}
		switch r.owned = tx.lacksPlace(r.h, r.g); {
		case !r.fresh:
			return true, nil
		case iso.withholds, tx.withholdsAll(r.h, r.g), tx.rateLeft(r.h, r.g) <= 0:
			continue
		case tx.hasFresh(r) && (!r.g.waits() || tx.Level < level.GroupLedger):
			return true, nil
		case r.g.retry.on():
			if a.NoAck || r.owned {
				continue
			}
			if fits, err := tx.retryFits(r, a, iso); fits || err != nil {
				return fits, err
			}
			continue
		case !a.Claims:
			continue
		}
		ok, err := tx.canClaim(r, claimableBelow(tx.NowMS, a.MinIdleMS))
		if ok || err != nil {
			return ok, err
		}
	}
	return false, nil
}

// readAsks reports whether a read would make its partition ask for another allowance, or its group count its places again.
func (tx *Tx) readAsks(r *groupRead, a *command.Read) (bool, error) {
	if tx.mustRecount(r.h, r.g) {
		return true, nil
	}
	if _, must, err := tx.mustAsk(r.h, r.g); must || err != nil {
		return must, err
	}
	return tx.claimLacksAllowance(r, a)
}

// canClaim reports whether a pending entry that still exists in the stream lies below a place in the order of
// claims. The answer is also true after many entries that do not exist: then the call itself has to run,
// because it notes that they can be skipped. In an ordered group one is enough, because the call frees its key. It is true at an absent
// cold block too, because the call has the block loaded.
func (tx *Tx) canClaim(r *groupRead, below uint64) (ok bool, err error) {
	skips := maxClaimSkips
	_, err = tx.eachClaimable(r, below, &skips, func(ID, []byte, pendingEntry) (bool, error) {
		ok = true
		return false, nil
	})
	if tx.forgive(err) {
		return true, nil
	}
	return ok || skips == 0, err
}

// _XGROUPCHECK group key [key …]: answers OK for each key that is a stream with the group, and
// XREADGROUP's error for each other key. For an XREADGROUP over several shards, the router
// asks all of them before it reads from any, so that an error leaves nothing delivered.
// If the last deliveries of a group come alone, Tx.lastOutlook has other words for OK.
var xgroupCheck = keyspace.Command{
	Command: command.Command{
		Name: "_xgroupcheck", Arity: -3, Flags: command.ReadOnly | command.Internal,
		Keys:       command.Keys{First: 2, Last: -1, Step: 1, Access: "RO"},
		Categories: []string{"read", "stream", "slow"}, Group: "stream",
		Summary:    "Checks that streams have a consumer group.",
		Complexity: "O(K) for K keys.",
	},
	Run: withTx(runXGroupCheck),
}

func runXGroupCheck(tx *Tx, argv [][]byte) (resp.Value, error) {
	out := make([]resp.Value, 0, len(argv)-2)
	for _, key := range argv[2:] {
		h, g, refusal, err := tx.streamGroup(key, argv[1])
		switch {
		case err != nil:
			return resp.Value{}, err
		case refusal != nil:
			out = append(out, *refusal)
		case g == nil:
			out = append(out, *noGroupToRead(key, argv[1]))
		default:
			answer, err := tx.lastOutlook(h, g)
			if err != nil {
				return resp.Value{}, err
			}
			out = append(out, answer)
		}
	}
	return resp.Array(out...), nil
}
