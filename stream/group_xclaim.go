package streams

import (
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XCLAIM key group consumer min-idle-ms id [id …] [IDLE ms] [TIME unix-ms] [RETRYCOUNT n]
// [FORCE] [JUSTID] [LASTID id]: gives the consumer those of the pending entries that have
// been idle for long enough, and answers them. Pending entries that were deleted from the
// stream are dropped. In a group with a policy, the rule in queue_retry_read.go decides as well.
var xclaim = keyspace.Command{
	Command: command.Command{
		Name: "xclaim", Arity: -6, Flags: command.Write | command.Large | command.Fast, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Tips:       []string{"nondeterministic_output"},
		Usage:      "key group consumer min-idle-time id... [IDLE ms:int] [TIME unix-time-milliseconds:time] [RETRYCOUNT count:int] [FORCE] [JUSTID] [LASTID id]",
		Categories: []string{"write", "stream", "fast"}, Since: "5.0.0", Group: "stream",
		Summary:    "Gives a consumer the named pending entries, if they have been idle for long enough.",
		Complexity: "O(K) for K IDs.",
		IDs:        idsFrom(5, true),
		Check:      func(argv [][]byte) *resp.Value { return command.CheckGroupNames(argv[2:4]...) },
	},
	Work: keyspace.Work{Fixed: 100 + tablePages, Word: 24},
	Run:  withTx(runXClaim),
}

var (
	errClaimMinIdle = resp.Err("ERR Invalid min-idle-time argument for XCLAIM")
	errClaimIdle    = resp.Err("ERR Invalid IDLE option argument for XCLAIM")
	errClaimTime    = resp.Err("ERR Invalid TIME option argument for XCLAIM")
	errClaimRetry   = resp.Err("ERR Invalid RETRYCOUNT option argument for XCLAIM")
)

// claimArgs holds the arguments of XCLAIM after the consumer.
type claimArgs struct {
	minIdleMS int64
	ids       []ID
	timeMS    int64 // delivery time to set, since the Unix epoch
	retries   int64 // delivery count to set; negative when it is not given
	force     bool
	justID    bool
	lastID    ID

	filter *filter.Filter // of the group, once FORCE has needed it

	retaker retaker // see Tx.beginClaim
}

// restores reports whether the claim states a whole pending entry and delivers nothing. Redis sends its
// deliveries to replicas in this form, and imports use it. No policy holds it back.
func (a *claimArgs) restores() bool { return a.force && a.justID && a.retries >= 0 }

// counted returns p with the number of deliveries before this claim, for which RETRYCOUNT has the last word.
func (a *claimArgs) counted(p pendingEntry) pendingEntry {
	if a.retries >= 0 {
		p.deliveries = uint64(max(a.retries-1, 0))
	}
	return p
}

// parseClaim reads the arguments of XCLAIM. Check does not call it, because Redis looks for the
// group before it reads them.
func parseClaim(argv [][]byte, nowMS int64) (a claimArgs, refusal *resp.Value) {
	var ok bool
	if a.minIdleMS, ok = command.ParseInt(argv[4]); !ok {
		return a, &errClaimMinIdle
	}
	i := 5
	for ; i < len(argv); i++ {
		id, ok := parseID(argv[i], 0)
		if !ok {
			break
		}
		a.ids = append(a.ids, id)
	}
	a.timeMS, a.retries = nowMS, -1
	for ; i < len(argv); i++ {
		word, more := argv[i], i+1 < len(argv)
		var n int64
		switch {
		case command.IsWord(word, "FORCE"):
			a.force = true
		case command.IsWord(word, "JUSTID"):
			a.justID = true
		case command.IsWord(word, "IDLE") && more:
			i++
			if n, ok = command.ParseInt(argv[i]); !ok {
				return a, &errClaimIdle
			}
			a.timeMS = nowMS - n
		case command.IsWord(word, "TIME") && more:
			i++
			if a.timeMS, ok = command.ParseInt(argv[i]); !ok {
				return a, &errClaimTime
			}
		case command.IsWord(word, "RETRYCOUNT") && more:
			i++
			if a.retries, ok = command.ParseInt(argv[i]); !ok {
				return a, &errClaimRetry
			}
		case command.IsWord(word, "LASTID") && more:
			i++
			if a.lastID, ok = parseID(argv[i], 0); !ok {
				return a, &errInvalidID
			}
		default:
			e := resp.Err("ERR Unrecognized XCLAIM option '" + keyspace.InText(word) + "'")
			return a, &e
		}
	}
	if a.timeMS < 0 || a.timeMS > nowMS {
		a.timeMS = nowMS // because the clock of a client may be ahead of the shard's
	}
	return a, nil
}

func runXClaim(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.existingGroup(argv[1], argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	a, refusal := parseClaim(argv, tx.NowMS)
	if refusal != nil {
		return *refusal, nil
	}
	if a.force && g.ordered() {
		return g.refuseForce(), nil
	}
	if g.delivered.Less(a.lastID) {
		tx.skipTo(h, g, a.lastID)
		tx.changedGroup(h, g)
	}
	c, err := tx.attend(h, g, argv[3])
	if err != nil {
		return resp.Value{}, err
	}
	if err := tx.beginClaim(h, g, c, &a); err != nil {
		return resp.Value{}, err
	}
	replies := make([]resp.Value, len(a.ids))
	taken := make([]bool, len(a.ids))
	f := tx.finder(h, len(a.ids))
	memory, most := 0, tx.Room(keyspace.MaxLargeCost*keyspace.ReplyUnit)
	var e claimable // the ID before, as it is now
	err = eachRising(a.ids, func(i int, again bool) error {
		if !again {
			if e, err = f.claimable(g, a.ids[i], a.force); err != nil {
				return err
			}
		}
		replies[i], taken[i], err = tx.claim(h, g, c, &e, &a)
		if memory += keyspace.ReplyMemory(&replies[i]); memory > most {
			return keyspace.ErrOverspent
		}
		return err
	})
	if err = f.close(err); err != nil {
		return resp.Value{}, err
	}
	claimed := replies[:0]
	for i, v := range replies {
		if taken[i] {
			claimed = append(claimed, v)
		}
	}
	if len(claimed) > 0 && a.timeMS < tx.NowMS {
		tx.Touch(argv[1]) // a blocked XREADGROUP CLAIM may find an entry that now counts as idle
	}
	return resp.Array(claimed...), nil
}

// beginClaim prepares a for the rules of last deliveries. JUSTID delivers nothing, so they do not hold for it.
func (tx *Tx) beginClaim(h *Head, g *group, c *consumer, a *claimArgs) (err error) {
	if !a.justID {
		a.retaker, err = tx.newRetaker(h, g, c)
	}
	return err
}

// claimable looks up id for a claim. force means that it may be claimed without being
// pending.
func (f *finder) claimable(g *group, id ID, force bool) (e claimable, err error) {
	e.id = id
	e.pending, e.isPending, err = f.tx.getPending(f.h, g, id)
	if err == nil && (e.isPending || force) {
		e.raw, e.exists, err = f.entry(id)
		err = keyspace.FirstError(err, f.tx.StepRead(len(e.raw)))
	}
	return e, err
}

// claim makes e c's, if it is pending or a.force lets it become so, and returns what
// XCLAIM answers for it. It updates e.
func (tx *Tx) claim(h *Head, g *group, c *consumer, e *claimable, a *claimArgs) (v resp.Value, ok bool, err error) {
	if e.isPending {
		v, outcome, err := tx.claimPending(h, g, c, *e, a)
		switch outcome {
		case claimTaken:
			e.pending = a.apply(e.pending)
			e.pending.cid = c.cid
		case claimDeleted:
			e.isPending = false
		case claimGivenUp, claimReleased:
			if err == nil {
				e.pending, _, err = tx.getPending(h, g, e.id)
			}
		}
		return v, outcome == claimTaken, err
	}
	if !a.force || !e.exists || tx.bars(&a.retaker, g, a.counted(pendingEntry{deliveries: 1})) {
		return v, false, nil
	}
	if barred, err := tx.barsClaim(h, g, a, false); err != nil || barred {
		return v, false, err
	}
	if ok, err := tx.mayForce(h, g, e, a); err != nil || !ok {
		return v, false, err
	}
	// As in Redis, an entry that FORCE makes pending starts with one delivery.
	e.pending, e.isPending = a.apply(pendingEntry{deliveries: 1}), true
	e.pending.cid = c.cid
	if err := keyspace.FirstError(tx.addPending(h, g, e.id, c, e.pending), tx.spendClaim(h, g, a)); err != nil {
		return v, false, err
	}
	c.activeMS = tx.NowMS
	a.retaker.barsLast = true
	v, err = a.reply(e.id, e.raw)
	return v, err == nil, err
}

// claimOutcome is the result of a claim of one pending entry.
type claimOutcome uint8

const (
	claimYoung    claimOutcome = iota // not idle for long enough, or held back by the policy; nothing changes
	claimTaken                        // given to the consumer
	claimDeleted                      // dropped, because the stream has no such entry any more
	claimGivenUp                      // spent now, because it has had all its deliveries
	claimReleased                     // taken from the consumer itself; see queue_retry_isolation.go
)

// claimable is an ID with its pending entry, and with the entry of the stream.
type claimable struct {
	id        ID
	pending   pendingEntry
	isPending bool
	raw       []byte // the entry
	exists    bool   // whether the stream still has the entry
}

// claimPending gives the pending entry e to c, if it has been idle for long enough. It
// returns the entry as it is answered.
func (tx *Tx) claimPending(h *Head, g *group, c *consumer, e claimable, a *claimArgs) (resp.Value, claimOutcome, error) {
	switch {
	case !e.exists, tx.ended(h, e.raw):
		return resp.Value{}, claimDeleted, tx.dropGone(h, g, e.id)
	case !e.pending.claimable(tx.NowMS, a.minIdleMS):
		return resp.Value{}, claimYoung, nil
	}
	if r := tx.claimRuling(g, c, e.pending, a); r == rulingUsedUp {
		return resp.Value{}, claimGivenUp, tx.giveUp(h, g, e.id, a.counted(e.pending))
	} else if r != rulingDeliver {
		return resp.Value{}, claimYoung, nil
	}
	if tx.bars(&a.retaker, g, a.counted(e.pending)) {
		if e.pending.cid != c.cid {
			return resp.Value{}, claimYoung, nil
		}
		return resp.Value{}, claimReleased, tx.releaseBarred(h, g, e.id, e.pending)
	}
	if barred, err := tx.barsClaim(h, g, a, e.pending.cid != 0); err != nil || barred {
		return resp.Value{}, claimYoung, err
	}
	if err := keyspace.FirstError(tx.movePending(h, g, e.id, c, a.apply(e.pending)), tx.spendClaim(h, g, a)); err != nil {
		return resp.Value{}, claimYoung, err
	}
	c.activeMS = tx.NowMS
	a.retaker.barsLast = true
	v, err := a.reply(e.id, e.raw)
	return v, claimTaken, err
}

// apply returns p with the delivery time and the delivery count that the claim sets.
func (a *claimArgs) apply(p pendingEntry) pendingEntry {
	p.time = uint64(a.timeMS)
	switch {
	case a.retries >= 0:
		p.deliveries = uint64(a.retries)
	case !a.justID:
		p.delivered()
	}
	return p
}

// reply returns a claimed entry as it is answered: only its ID with JUSTID.
func (a *claimArgs) reply(id ID, raw []byte) (resp.Value, error) {
	if a.justID {
		return idValue(id), nil
	}
	return entryValue(id, raw)
}
