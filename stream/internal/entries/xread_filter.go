package entries

import (
	"iter"
	"math"

	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A filter keeps entries from a reader. That of XREAD holds for one call; groups/filter.go has that of a group.
//
// A call has ReadLimit.Skips units for its filters, which are enough for about 10,000 small entries. Then it ends, also if nothing has
// matched, and XREAD answers [id, null] to say where the reader is to go on.

// XReadSelected is [ServeXRead] for a read with FILTER or FIELDS. It also returns the streams, unless the reply is a refusal.
func XReadSelected(tx *store.Tx, a *command.Read) (v resp.Value, reads []StreamRead, err error) {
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
func selectEntries(tx *store.Tx, a *command.Read, f *filter.Filter, reads []StreamRead) (resp.Value, error) {
	limit := protocol.ReadLimit{Skips: protocol.MaxClaimSkips, MaxCount: a.MaxCount, MaxSize: readSize(a), Memory: readRoom(tx)}
	memory := limit.Memory
	selections := make([]*selection, len(reads))
	err := orderOfReads(tx, a, reads).Each(&limit, func(i int) error {
		if selections[i] == nil {
			selections[i] = &selection{rest: reads[i], take: NewTake(a.Keys[i], a, &limit)}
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
			s.take.Add(resp.Array(IDReply(s.stoppedAt), resp.NullArray()))
		}
		if len(s.take.Entries) > 0 {
			tx.Served(a.Keys[i], len(a.Keys))
			reply = append(reply, resp.Bulk(tx.DB.Name(a.Keys[i])), resp.Array(s.take.Entries...))
		}
	}
	return ReadReply(tx, a, reply, memory-limit.Memory)
}

// selection is one stream of an XREAD with FILTER or FIELDS.
type selection struct {
	rest      StreamRead
	take      Take
	stoppedAt streamid.ID // the entry that has used up the units without matching; zero: none
}

// selectNext takes the next entries that match f, within the limits of the call.
func selectNext(tx *store.Tx, s *selection, f *filter.Filter) error {
	limit := s.take.Limit
	goesOn := func() bool { return !s.take.Full() && limit.Skips > 0 }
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
			if v, err = Reply(id, raw); err == nil {
				s.take.Add(v)
			}
		case limit.Skips <= 0:
			s.stoppedAt = id
		}
		return goesOn(), err
	})
}

// MatchesFilter reports whether the entry id with the record raw matches f, and takes the units from limit. All entries match a nil f.
func MatchesFilter(tx *store.Tx, f *filter.Filter, id streamid.ID, raw []byte, limit *protocol.ReadLimit) (bool, error) {
	if f == nil {
		return true, nil
	}
	ok, _, err := RunFilter(tx, f.Match, id, raw, limit)
	return ok, err
}

// Matcher is the method Match or Decide of a filter.
type Matcher func(idMS int64, fields iter.Seq2[[]byte, []byte]) (ok bool, cost int, err error)

// RunFilter runs a filter on an entry. failure says why it has no result for it, for example because a field is missing.
func RunFilter(tx *store.Tx, match Matcher, id streamid.ID, raw []byte, limit *protocol.ReadLimit) (ok bool, failure, err error) {
	ok, cost, failure := match(int64(min(id.MS, math.MaxInt64)), store.EntryFields(raw))
	if failure != nil {
		tx.Count(protocol.FilterFailed, 1)
	}
	cost += len(raw) >> 8
	limit.Skips -= cost
	return ok, failure, tx.Step(cost)
}
