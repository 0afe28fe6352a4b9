package retention

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// DELETE-EMPTY deletes a stream that has had no entry for some time. For example, with DELETE-EMPTY 1h:
//
//	12:00   a trim takes the last entry    the stream is empty since 12:00, and goes on the due queue for 13:00
//	12:10   XGROUP CREATE
//	13:00   _DUE                           the group keeps the stream, which leaves the due queue
//	15:00   XGROUP DESTROY                 the stream is due at once, and _DUE deletes it
//
// Nothing searches for empty streams. Each change of a stream ends in ApplyPolicies or in the duty WatchEmpty, and both note the time.
// A stream that is empty when it gets the option counts from then, because nobody has noted when its last entry went. So does one
// that RESTORE has made, and the copy of a mirror counts from its promotion.

// maxEmptyWaitMS bounds the time until the next look at a stream whose last ID is ahead of the clock, because an ID can be any number.
const maxEmptyWaitMS = 365 * 24 * 3600 * 1000

var errEmptyLevel = resp.Err("ERR DELETE-EMPTY needs feature level 7; finalize the upgrade of the cluster first")

// RefuseEmptyLevel returns the refusal of a change that names DELETE-EMPTY before all replicas know it, or nil.
func RefuseEmptyLevel(tx *store.Tx, c *protocol.PolicyChange) *resp.Value {
	if tx.Level < level.EmptyStreamsGo && c.HasEmpty() {
		return &errEmptyLevel
	}
	return nil
}

// IsUnused reports whether h has no entry, and nothing else that keeps it from DELETE-EMPTY until a command or a duty changes it.
func IsUnused(h *store.Head) bool {
	if h.Part != nil {
		return false // no shard knows whether all partitions are empty, and XADD would make an ordinary stream in their place
	}
	return h.Length == 0 && h.GroupCount == 0 && h.Sched.Count == 0 && h.Fence == 0
}

// WatchEmpty is the duty that notes since when h is empty, and asks for a _DUE at the time at which IsEmptyTooLong can hold.
func WatchEmpty(tx *store.Tx, h *store.Head, _ int) (units int, nextMS int64, err error) {
	p := h.Policy
	if p == nil || p.EmptyMS <= protocol.LimitOff {
		return 0, 0, nil
	}
	if p.EmptySinceMS == 0 && h.Length == 0 && h.Part == nil {
		p.EmptySinceMS = tx.NowMS
		tx.Dirty(h)
	}
	nextMS, err = keptUntilMS(tx, h)
	return 0, nextMS, err
}

// IsEmptyTooLong reports whether DELETE-EMPTY deletes h now.
func IsEmptyTooLong(tx *store.Tx, h *store.Head) (bool, error) {
	untilMS, err := keptUntilMS(tx, h)
	return untilMS == tx.NowMS && untilMS != 0 && tx.MirrorOf(h.Name) == nil, err
}

// keptUntilMS returns a time before which DELETE-EMPTY keeps h. It is tx.NowMS if h may go, and zero if h stays until it changes.
func keptUntilMS(tx *store.Tx, h *store.Head) (int64, error) {
	p := h.Policy
	if p == nil || p.EmptySinceMS == 0 || !IsUnused(h) {
		return 0, nil
	}
	periodMS, _ := p.EmptyMS.Get()
	ageMS, changesMS, err := ApparentAge(tx, int64(periodMS))
	if err != nil {
		return 0, err
	}
	untilMS := max(keyspace.Earliest(p.EmptySinceMS+ageMS, changesMS), tx.NowMS)
	if m := &h.IDMP; m.IIDs > 0 { // without its token, a repeated XADD would add its entry again
		untilMS = max(untilMS, int64(m.NewestMS+1000*m.Seconds))
	}
	if h.Last.MS >= uint64(tx.PeakMS()) { // a new stream would give IDs that a reader of this one takes for old
		untilMS = max(untilMS, int64(min(h.Last.MS, uint64(tx.NowMS+maxEmptyWaitMS)))+1)
	}
	return untilMS, nil
}
