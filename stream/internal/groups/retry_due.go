package groups

import (
	"bytes"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The duty of retry policies has these parts:
//
//   - It wakes blocked readers when a pending entry is to be delivered again. To do so it touches the stream, as an XADD does.
//   - It wakes them too when RATE allows a delivery again; see rate.go.
//   - It frees places of MAX-PENDING (timeouts.go), and in a root it divides the limits (ledger.go).
//   - It turns spent entries into dead letters; see deadletter.go.
//   - After XGROUP CFGSET has changed a policy, it walks over the pending entries, and gives them new turns.
//
// A stream can have thousands of groups without a policy. So each group with one has a key, and the duty looks only at those.
//
//	 0      2        4        12    13
//	+------+--------+--------+-----+------------+
//	| slot | 0xFFFD | number | 'r' | group name |
//	| u16  | u16    | u64    |     |            |
//	+------+--------+--------+-----+------------+

// TendUnits are the units of a look at a group.
const TendUnits = 2

// TendRetries is the duty of retry policies.
func TendRetries(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	from, nextMS := h.Tend.From, h.Tend.NextMS
	if h.Tend = (store.TendHead{}); h.GroupCount == 0 {
		return 0, 0, nil
	}
	prefix := store.AppendRetryKey(nil, h.Prefix, nil)
	err = tx.Scan(store.AppendRetryKey(nil, h.Prefix, from), keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		name := key[len(prefix):]
		if units > 0 && units >= most {
			h.Tend, nextMS = store.TendHead{From: bytes.Clone(name), NextMS: nextMS}, tx.NowMS
			return false, nil
		}
		g, err := tx.Group(h, name)
		if err != nil || g == nil || g.Retry == nil {
			return false, keyspace.FirstError(err, fmt.Errorf("stream: group %q of %q has no retry policy", name, h.Name))
		}
		n, atMS, err := tendLimits(tx, h, g)
		if units, nextMS = units+n, keyspace.Earliest(nextMS, atMS); err != nil {
			return false, err
		}
		n, atMS, err = tendGroup(tx, h, g, max(most-units, 1))
		units, nextMS = units+TendUnits+n, keyspace.Earliest(nextMS, keyspace.Earliest(atMS, tendRate(tx, h, g)))
		return true, err
	})
	return units, nextMS, err
}

// tendLimits is the part of TendRetries for the MAX-PENDING and the RATE of one group, apart from waking its readers.
func tendLimits(tx *store.Tx, h *store.Head, g *store.Group) (units int, nextMS int64, err error) {
	if h.IsRoot() {
		return tendLedger(tx, h, g)
	}
	if tx.HasAllowances(h, g) { // tokens may have come back
		tx.NoteDebtor(h, g)
	}
	units, nextMS, err = endTimedOut(tx, h, g)
	return units, keyspace.Earliest(nextMS, tendRefusedClaim(tx, h, g)), err
}

// tendGroup is TendRetries for one group.
func tendGroup(tx *store.Tx, h *store.Head, g *store.Group, most int) (units int, nextMS int64, err error) {
	if g.Retry.Walking { // no entry dies meanwhile, because it may get more deliveries
		units, err = renewTurns(tx, h, g, most)
		nextMS = tx.NowMS
	} else if !g.Paused() {
		units, nextMS, err = burySpent(tx, h, g, most)
	}
	if err != nil || g.Paused() || !g.Retry.On() || g.Pending == 0 {
		return units, nextMS, err
	}
	next, err := eachReady(tx, h, g, func(streamid.ID, store.PendingEntry) (bool, error) {
		tx.TouchKey(&h.Key)
		return false, nil
	})
	if err != nil {
		return units, 0, err
	}
	readyFrom(tx, h, g, next)
	if later := (store.ClaimPlace{Due: readyBelow(tx.NowMS)}); next.Less(later) {
		next = later
	}
	atMS, err := retention.FirstTurn(tx, h, g, next, store.FinalPlaces)
	return units, keyspace.Earliest(nextMS, atMS), err
}

// renewTurns gives pending entries of g the turns that they have under the present policy, run by run. It ends after about most
// runs, and the next call goes on there.
func renewTurns(tx *store.Tx, h *store.Head, g *store.Group, most int) (units int, err error) {
	p := g.Retry
	tx.ChangedGroup(h, g)
	done := true
	if g.Pending > 0 {
		lo, hi := store.PendingBounds(h, g)
		if g.MinPending.Less(p.Walk) {
			lo = store.AppendPendingKey(lo[:0], h.Prefix, g.GID, p.Walk)
		}
		r := store.Run{}
		err = tx.ScanRuns(h, g, lo, hi, nil, func(key, record []byte) (bool, error) {
			start := store.IDOfKey(key)
			if units >= most {
				p.Walk, done = start, false
				return false, nil
			}
			units++
			if _, err := r.Describe(record); err != nil || g.Hides(r.PendingEntry) {
				return err == nil, err
			}
			r.Turn = p.Renew(r.PendingEntry)
			return true, RewriteRun(tx, h, g, start, r.PendingEntry)
		})
	}
	if err != nil || !done {
		return units, err
	}
	p.Walking, p.Walk = false, streamid.ID{}
	if p.Empty() {
		err = tx.SetRetry(h, g, p)
	}
	return units, err
}

// RewriteRun gives the entries of the run at start the times and the turn of e, which has their owner.
func RewriteRun(tx *store.Tx, h *store.Head, g *store.Group, start streamid.ID, e store.PendingEntry) error {
	if err := tx.BoundRuns(); err != nil {
		return err
	}
	i, err := tx.RunAt(h, g, start)
	if err != nil {
		return err
	}
	r := g.Runs[i]
	if r.PendingEntry == e {
		return nil
	}
	tx.LoosenGroup(h, g)
	tx.NoteGroup(h, g, protocol.SectionHeld, r.Start, r.IDs[len(r.IDs)-1])
	r.PendingEntry = e
	g.NewPlace(r.Due(), r.Start, r.Start)
	tx.ChangedRun(h, g, r)
	return tx.AwaitTurn(h, e.Turn)
}

// readyBelow returns the place below which all entries with a turn are to be delivered again at nowMS.
func readyBelow(nowMS int64) uint64 { return store.TurnPlaces | uint64(nowMS+1) }

func NewRetryPolicy(rules protocol.GroupRules) *store.RetryPolicy {
	return &store.RetryPolicy{GroupRules: rules, From: store.NoTurns, FinalFrom: store.NoTurns}
}
