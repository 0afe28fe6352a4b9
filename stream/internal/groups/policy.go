package groups

import (
	"millrace/internal/base/level"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A group keeps all its rules in a store.RetryPolicy, also its filter and its limits. New rules hold at once. But a group may have millions
// of pending entries, so a change only begins a walk, in which _DUE gives them their new turns step by step.

// NewRetryPolicy returns a policy with these rules, for a group whose pending entries have no turns yet.
func NewRetryPolicy(rules protocol.GroupRules) *store.RetryPolicy {
	return &store.RetryPolicy{GroupRules: rules, From: store.NoTurns, FinalFrom: store.NoTurns}
}

// Configure sets options of g that protocol.ParseGroupOptions has accepted.
func Configure(tx *store.Tx, h *store.Head, g *store.Group, options [][]byte) error {
	var rules protocol.GroupRules
	if g.Retry != nil {
		rules = g.Retry.GroupRules
	}
	_ = protocol.SetGroupOptions(options, &rules)
	return SetRules(tx, h, g, rules)
}

// SetRules replaces the rules of g. They must be valid.
func SetRules(tx *store.Tx, h *store.Head, g *store.Group, rules protocol.GroupRules) error {
	p := NewRetryPolicy(protocol.GroupRules{})
	if g.Retry != nil {
		*p = *g.Retry
	}
	p.GroupRules = rules
	tx.TouchKey(&h.Key) // a blocked XREADGROUP may find entries, if the group was paused
	if tx.Level >= level.ResumesResetDeadRun && g.Paused() && !p.Paused && p.DeadPause > 0 {
		p.ResumedMS, p.DeadRun = uint64(tx.NowMS), 0
	}
	usage, err := usageUnder(tx, h, g, p.Limits)
	if err != nil {
		return err
	}
	raised := p.Limits.KeyPending > g.Limits().KeyPending
	p.Usage = usage
	err = ChangeRetry(tx, h, g, p)
	if err != nil || !raised {
		return err
	}
	return tx.RejoinAll(h, g)
}

// ChangeRetry gives g the policy p, and schedules the walk that brings the pending entries in line with it.
func ChangeRetry(tx *store.Tx, h *store.Head, g *store.Group, p *store.RetryPolicy) error {
	p.StuckUntilMS, p.StuckMS = 0, 0
	if g.Filters() && p.Filter != g.Retry.Filter {
		walk, err := walkForNewFilter(tx, h, g)
		if err != nil {
			return err
		}
		p.Filtered = store.FilterHistory{}
		p.Refilter = walk
	}
	if !p.SameRules(g.Retry) {
		p.Walking, p.Walk, p.Usage.Timeouts = g.Pending > 0, streamid.ID{}, store.Timeouts{}
	}
	return tx.SetRetry(h, g, p)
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
