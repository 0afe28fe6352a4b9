package groups

import (
	"errors"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The filter of a group is set with XGROUP CFGSET, and not in a read, because consumers with different filters would lose each other's
// entries. The group passes over an entry that does not match: it is neither delivered nor pending. It keeps an entry on which the
// filter fails (filter_failed.go).
//
// A call has ReadLimit.Skips units for its filters, which are enough for about 10,000 small entries. Then it ends, also if nothing has
// matched. The position of the group has moved by then, so the next call goes on from there.

// groupFilter returns the filter of g, or nil. It takes the units of a compilation although most come from a cache, because
// replicas must count alike.
func groupFilter(tx *store.Tx, g *store.Group, limit *protocol.ReadLimit) (*filter.Filter, error) {
	if !g.Filters() {
		return nil, nil
	}
	cost := filter.CompileCost(g.Retry.Filter)
	limit.Skips -= cost
	f, err := filter.Compile(g.Retry.Filter)
	return f, keyspace.FirstError(err, tx.Step(cost))
}

// matchesNew reports whether a new entry matches f, the filter of the group of r. If f fails on the entry, the group keeps it as unfiltered.
func matchesNew(tx *store.Tx, r *StreamRead, f *filter.Filter, id streamid.ID, raw []byte, limit *protocol.ReadLimit) (bool, error) {
	ok, undecided, err := decideFilter(tx, r.G, f, id, raw, limit)
	if err != nil || !undecided || retention.MissEnded(tx, r.H, r.G, raw) {
		return ok, err
	}
	return false, keepUnfiltered(tx, r.H, r.G, id, limit)
}

// decideFilter is entries.MatchesFilter for the filter f of g, and changes the store.FilterHistory of g. undecided says that f has
// failed, other than for a missing field.
func decideFilter(tx *store.Tx, g *store.Group, f *filter.Filter, id streamid.ID, raw []byte, limit *protocol.ReadLimit) (ok, undecided bool, err error) {
	if f == nil {
		return true, false, nil
	}
	failuresStay := tx.Level >= level.FilterFailuresStay
	match := f.Match
	if failuresStay {
		match = f.Decide
	}
	ok, failure, err := entries.RunFilter(tx, match, id, raw, limit)
	if tx.Level >= level.GroupsHaveStates {
		g.Retry.Filtered.Note(failure, uint64(tx.NowMS))
	}
	return ok, failuresStay && failure != nil && !errors.Is(failure, filter.ErrNoField), err
}
