package groups

import (
	"errors"
	"iter"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A filter keeps entries from a reader. That of XREAD is for one call. That of a group is set with XGROUP CFGSET, because consumers
// with different filters would lose each other's entries. The group passes over an entry that does not match: it is neither
// delivered nor pending. It keeps an entry on which the filter fails (filter_failed.go).
//
// A call has ReadLimit.Skips units for its filters, which are enough for about 10,000 small entries. Then it ends, also if nothing has
// matched. The position of a group has moved by then, and XREAD answers [id, null] to say where the reader is to go on.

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

// matchesNew is matches for a new entry of the group, whose filter is f. If f fails on the entry, the group keeps it as unfiltered.
func matchesNew(tx *store.Tx, r *store.GroupRead, f *filter.Filter, id streamid.ID, raw []byte, limit *protocol.ReadLimit) (bool, error) {
	ok, undecided, err := decide(tx, r.G, f, id, raw, limit)
	if err != nil || !undecided || retention.MissEnded(tx, r.H, r.G, raw) {
		return ok, err
	}
	return false, keepUnfiltered(tx, r.H, r.G, id, limit)
}

// decide is matches for the filter f of g, and changes the store.FilterHistory of g. undecided says that f has failed, other than for a
// missing field.
func decide(tx *store.Tx, g *store.Group, f *filter.Filter, id streamid.ID, raw []byte, limit *protocol.ReadLimit) (ok, undecided bool, err error) {
	if f == nil {
		return true, false, nil
	}
	failuresStay := tx.Level >= level.FilterFailuresStay
	match := f.Match
	if failuresStay {
		match = f.Decide
	}
	ok, failure, err := evaluate(tx, match, id, raw, limit)
	if tx.Level >= level.GroupsHaveStates {
		g.Retry.Filtered.Note(failure, uint64(tx.NowMS))
	}
	return ok, failuresStay && failure != nil && !errors.Is(failure, filter.ErrNoField), err
}

// MatchesFilter reports whether the entry id with the record raw matches f, and takes the units from limit. All entries match a nil f.
func MatchesFilter(tx *store.Tx, f *filter.Filter, id streamid.ID, raw []byte, limit *protocol.ReadLimit) (bool, error) {
	if f == nil {
		return true, nil
	}
	ok, _, err := evaluate(tx, f.Match, id, raw, limit)
	return ok, err
}

// matcher is the method Match or Decide of a filter.
type matcher func(idMS int64, fields iter.Seq2[[]byte, []byte]) (ok bool, cost int, err error)

// evaluate runs a filter on an entry. failure says why it has no result for it, for example because a field is missing.
func evaluate(tx *store.Tx, match matcher, id streamid.ID, raw []byte, limit *protocol.ReadLimit) (ok bool, failure, err error) {
	ok, cost, failure := match(int64(min(id.MS, math.MaxInt64)), store.EntryFields(raw))
	if failure != nil {
		tx.Count(protocol.FilterFailed, 1)
	}
	cost += len(raw) >> 8
	limit.Skips -= cost
	return ok, failure, tx.Step(cost)
}

// XReadSelected is xread with FILTER or FIELDS. It also returns the streams, unless the reply is a refusal.
func XReadSelected(tx *store.Tx, a *command.Read) (v resp.Value, reads []streamRead, err error) {
	var f *filter.Filter
	var refusal *resp.Value
	if a.Filter != nil {
		f, refusal = protocol.CompileFilter(string(a.Filter))
		err = tx.Step(filter.CompileCost(string(a.Filter)))
	}
	if err == nil && refusal == nil {
		reads, refusal, err = streamReads(tx, a)
	}
	if err != nil || refusal != nil {
		v, err = keyspace.Refused(refusal, err)
		return v, nil, err
	}
	v, err = selectEntries(tx, a, f, reads)
	return v, reads, err
}

// selectEntries returns the reply with the entries of reads that match f.
func selectEntries(tx *store.Tx, a *command.Read, f *filter.Filter, reads []streamRead) (resp.Value, error) {
	limit := protocol.ReadLimit{Skips: protocol.MaxClaimSkips, MaxCount: a.MaxCount, MaxSize: readSize(a), Memory: readRoom(tx)}
	memory := limit.Memory
	selections := make([]*selection, len(reads))
	err := orderOfReads(tx, a, reads).each(&limit, func(i int) error {
		if selections[i] == nil {
			selections[i] = &selection{rest: reads[i], take: newReadTake(a.Keys[i], a, &limit)}
		}
		return selectNext(tx, selections[i], f)
	})
	if err != nil {
		return resp.Value{}, err
	}
	var reply []resp.Value
	for i, s := range selections {
		if s == nil {
			continue
		}
		if !s.stoppedAt.IsZero() {
			s.take.add(resp.Array(store.IDValue(s.stoppedAt), resp.NullArray()))
		}
		if len(s.take.entries) > 0 {
			tx.Served(a.Keys[i], len(a.Keys))
			reply = append(reply, resp.Bulk(tx.DB.Name(a.Keys[i])), resp.Array(s.take.entries...))
		}
	}
	return readReply(tx, a, reply, memory-limit.Memory)
}

// selection is one stream of an XREAD with FILTER or FIELDS.
type selection struct {
	rest      streamRead
	take      readTake
	stoppedAt streamid.ID // the entry that has used up the units without matching; zero: none
}

// selectNext takes the next entries that match f, within the limits of the call.
func selectNext(tx *store.Tx, s *selection, f *filter.Filter) error {
	limit := s.take.limit
	goesOn := func() bool { return !s.take.full() && limit.Skips > 0 }
	if !goesOn() {
		return nil
	}
	s.stoppedAt = streamid.ID{}
	if !s.rest.Ready() {
		return nil
	}
	return tx.EachEntry(s.rest.H, s.rest.from, streamid.Max, false, func(id streamid.ID, raw []byte) (bool, error) {
		s.rest.pass(id)
		ok, err := MatchesFilter(tx, f, id, raw, limit)
		switch {
		case err != nil:
		case ok:
			var v resp.Value
			if v, err = store.EntryValue(id, raw); err == nil {
				s.take.add(v)
			}
		case limit.Skips <= 0:
			s.stoppedAt = id
		}
		return goesOn(), err
	})
}
