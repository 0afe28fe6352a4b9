package groups

import (
	"bytes"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// The duty of retry policies has these parts:
//
//   - It wakes blocked readers when a pending entry is to be delivered again. To do so it touches the stream, as an XADD does.
//   - It wakes them too when RATE allows a delivery again; see rate.go.
//   - It frees places of MAX-PENDING (timeouts.go), and in a root it divides the limits (ledger.go).
//   - It turns spent entries into dead letters; see deadletter.go.
//   - After XGROUP CFGSET has changed a policy, it walks over the pending entries, and gives them new turns; see policy.go.
//
// A stream can have thousands of groups without a policy. So each group with one has a key (store.AppendRetryKey), and the duty
// looks only at those.

// TendUnits is the work that a duty counts for each group that it checks.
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
		return TendLedger(tx, h, g)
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
	atMS, err := tx.FirstTurn(h, g, next, store.FinalPlaces)
	return units, keyspace.Earliest(nextMS, atMS), err
}
