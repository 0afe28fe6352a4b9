package groups

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// RestoredPolicy is protocol.ReadDumpedPolicy for a group that is to be stored.
func RestoredPolicy(g *rdb.Group) (p *store.RetryPolicy, turns map[streamid.ID]protocol.Turn, ok bool) {
	if g.Policy == nil {
		return &store.RetryPolicy{}, nil, true
	}
	dumped, turns, ok := protocol.ReadDumpedPolicy(g)
	p = NewRetryPolicy(dumped.GroupRules)
	p.Redeliveries, p.DeadLetters, p.DeadRun = dumped.Redeliveries, dumped.DeadLetters, dumped.DeadRun
	return p, turns, ok
}

// LacksLevelFor reports whether the dumped stream s, which may be nil, has unfiltered entries, counters or options that the feature
// level does not know.
func LacksLevelFor(tx *store.Tx, s *rdb.Stream) bool {
	if s != nil && tx.Level < level.CopiesKeepCounts && protocol.HasCounts(s) {
		return true
	}
	if s != nil && tx.Level < level.EmptyStreamsGo {
		if own, _ := protocol.ParseRules(s.Policy); own.EmptyMS != 0 {
			return true
		}
	}
	if s == nil || tx.Level >= level.FilterFailuresStay {
		return false
	}
	return slices.ContainsFunc(s.Groups, func(g rdb.Group) bool {
		_, turns, _ := RestoredPolicy(&g)
		for _, t := range turns {
			if t.State == protocol.TurnUnfiltered {
				return true
			}
		}
		return false
	})
}

// RestoreUnfiltered makes the next reads of g ask its filter about the unfiltered entries, after one was restored. A payload does not
// say which filter has failed on it.
func RestoreUnfiltered(tx *store.Tx, h *store.Head, g *store.Group) error {
	if g.Refilters() {
		return nil
	}
	p := g.Retry
	if p == nil {
		p = NewRetryPolicy(protocol.GroupRules{})
	}
	p.Refilter = store.RefilterWalk{On: true}
	return tx.SetRetry(h, g, p)
}
