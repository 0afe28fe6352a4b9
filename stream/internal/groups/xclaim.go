package groups

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XCLAIM key group consumer min-idle-ms id [id …] [IDLE ms] [TIME unix-ms] [RETRYCOUNT n]
// [FORCE] [JUSTID] [LASTID id]: gives the consumer those of the pending entries that have
// been idle for long enough, and answers them. Pending entries that were deleted from the
// stream are dropped. In a group with a policy, the rule in retry_ruling.go decides as well.
var xclaim = keyspace.Command{
	Name: "xclaim", Arity: -6, Flags: command.Write | command.Large | command.Fast, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Tips:       []string{"nondeterministic_output"},
	Usage:      "key group consumer min-idle-time id... [IDLE ms:int] [TIME unix-time-milliseconds:time] [RETRYCOUNT count:int] [FORCE] [JUSTID] [LASTID id]",
	Categories: []string{"write", "stream", "fast"}, Since: "5.0.0", Group: "stream",
	Summary:    "Gives a consumer the named pending entries, if they have been idle for long enough.",
	Complexity: "O(K) for K IDs.",
	IDs:        protocol.IDsFrom(5, true),
	Check:      func(argv [][]byte) *resp.Value { return command.CheckGroupNames(argv[2:4]...) },
	Work:       keyspace.Work{Fixed: 100 + store.TablePages, Word: 24},
	Run:        store.WithTx(runXClaim),
}

var (
	errClaimMinIdle = resp.Err("ERR Invalid min-idle-time argument for XCLAIM")
	errClaimIdle    = resp.Err("ERR Invalid IDLE option argument for XCLAIM")
	errClaimTime    = resp.Err("ERR Invalid TIME option argument for XCLAIM")
	errClaimRetry   = resp.Err("ERR Invalid RETRYCOUNT option argument for XCLAIM")
)

// parseClaim reads the arguments of XCLAIM. Check does not call it, because Redis looks for the
// group before it reads them.
func parseClaim(argv [][]byte, nowMS int64) (a ClaimArgs, refusal *resp.Value) {
	var ok bool
	if a.MinIdleMS, ok = command.ParseInt(argv[4]); !ok {
		return a, &errClaimMinIdle
	}
	i := 5
	for ; i < len(argv); i++ {
		id, ok := protocol.ParseID(argv[i], 0)
		if !ok {
			break
		}
		a.ids = append(a.ids, id)
	}
	a.TimeMS, a.Retries = nowMS, -1
	for ; i < len(argv); i++ {
		word, more := argv[i], i+1 < len(argv)
		var n int64
		switch {
		case command.IsWord(word, "FORCE"):
			a.force = true
		case command.IsWord(word, "JUSTID"):
			a.JustID = true
		case command.IsWord(word, "IDLE") && more:
			i++
			if n, ok = command.ParseInt(argv[i]); !ok {
				return a, &errClaimIdle
			}
			a.TimeMS = nowMS - n
		case command.IsWord(word, "TIME") && more:
			i++
			if a.TimeMS, ok = command.ParseInt(argv[i]); !ok {
				return a, &errClaimTime
			}
		case command.IsWord(word, "RETRYCOUNT") && more:
			i++
			if a.Retries, ok = command.ParseInt(argv[i]); !ok {
				return a, &errClaimRetry
			}
		case command.IsWord(word, "LASTID") && more:
			i++
			if a.lastID, ok = protocol.ParseID(argv[i], 0); !ok {
				return a, &protocol.ErrInvalidID
			}
		default:
			e := resp.Err("ERR Unrecognized XCLAIM option '" + keyspace.InText(word) + "'")
			return a, &e
		}
	}
	if a.TimeMS < 0 || a.TimeMS > nowMS {
		a.TimeMS = nowMS // because the clock of a client may be ahead of the shard's
	}
	return a, nil
}

func runXClaim(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := Existing(tx, argv[1], argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	a, refusal := parseClaim(argv, tx.NowMS)
	if refusal != nil {
		return *refusal, nil
	}
	if a.force && g.Ordered() {
		return refuseForce(g), nil
	}
	if g.Delivered.Less(a.lastID) {
		SkipTo(tx, h, g, a.lastID)
		tx.ChangedGroup(h, g)
	}
	c, err := Attend(tx, h, g, argv[3])
	if err != nil {
		return resp.Value{}, err
	}
	if err := BeginClaim(tx, h, g, c, &a); err != nil {
		return resp.Value{}, err
	}
	replies := make([]resp.Value, len(a.ids))
	taken := make([]bool, len(a.ids))
	f := retention.NewFinder(tx, h, len(a.ids))
	memory, most := 0, tx.Room(keyspace.MaxLargeCost*keyspace.ReplyUnit)
	var e Claimable // the ID before, as it is now
	err = retention.EachRising(a.ids, func(i int, again bool) error {
		if !again {
			if e, err = claimable(f, g, a.ids[i], a.force); err != nil {
				return err
			}
		}
		replies[i], taken[i], err = claim(tx, h, g, c, &e, &a)
		if memory += keyspace.ReplyMemory(&replies[i]); memory > most {
			return keyspace.ErrOverspent
		}
		return err
	})
	if err = f.Close(err); err != nil {
		return resp.Value{}, err
	}
	claimed := replies[:0]
	for i, v := range replies {
		if taken[i] {
			claimed = append(claimed, v)
		}
	}
	if len(claimed) > 0 && a.TimeMS < tx.NowMS {
		tx.Touch(argv[1]) // a blocked XREADGROUP CLAIM may find an entry that now counts as idle
	}
	return resp.Array(claimed...), nil
}

// claimable looks up id for a claim. force means that it may be claimed without being
// pending.
func claimable(f *retention.Finder, g *store.Group, id streamid.ID, force bool) (e Claimable, err error) {
	e.ID = id
	e.Pending, e.isPending, err = f.Tx.GetPending(f.H, g, id)
	if err == nil && (e.isPending || force) {
		e.Raw, e.Exists, err = f.Entry(id)
		err = keyspace.FirstError(err, f.Tx.StepRead(len(e.Raw)))
	}
	return e, err
}

// claim makes e c's, if it is pending or a.force lets it become so, and returns what
// XCLAIM answers for it. It updates e.
func claim(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer, e *Claimable, a *ClaimArgs) (v resp.Value, ok bool, err error) {
	if e.isPending {
		v, outcome, err := ClaimPending(tx, h, g, c, *e, a)
		switch outcome {
		case ClaimTaken:
			e.Pending = a.apply(e.Pending)
			e.Pending.CID = c.CID
		case ClaimDeleted:
			e.isPending = false
		case claimGivenUp, claimReleased:
			if err == nil {
				e.Pending, _, err = tx.GetPending(h, g, e.ID)
			}
		}
		return v, outcome == ClaimTaken, err
	}
	if !a.force || !e.Exists || a.Retaker.Bars(tx, g, a.counted(store.PendingEntry{Deliveries: 1})) {
		return v, false, nil
	}
	if barred, err := barsClaim(tx, h, g, a, false); err != nil || barred {
		return v, false, err
	}
	if ok, err := mayForce(tx, h, g, e, a); err != nil || !ok {
		return v, false, err
	}
	// As in Redis, an entry that FORCE makes pending starts with one delivery.
	e.Pending, e.isPending = a.apply(store.PendingEntry{Deliveries: 1}), true
	e.Pending.CID = c.CID
	if err := keyspace.FirstError(tx.AddPending(h, g, e.ID, c, e.Pending), spendClaim(tx, h, g, a)); err != nil {
		return v, false, err
	}
	c.ActiveMS = tx.NowMS
	a.Retaker.BarsLast = true
	v, err = a.Reply(e.ID, e.Raw)
	return v, err == nil, err
}
