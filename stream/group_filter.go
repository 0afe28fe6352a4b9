package streams

import (
	"bytes"
	"errors"
	"iter"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A filter keeps entries from a reader. That of XREAD is for one call. That of a group is set with XGROUP CFGSET, because consumers
// with different filters would lose each other's entries. The group passes over an entry that does not match: it is neither
// delivered nor pending. It keeps an entry on which the filter fails (group_filter_failed.go).
//
// A call has readLimit.skips units for its filters, which are enough for about 10,000 small entries. Then it ends, also if nothing has
// matched. The position of a group has moved by then, and XREAD answers [id, null] to say where the reader is to go on.

// compileFilter returns the filter of an expression, or its refusal.
func compileFilter(text string) (*filter.Filter, *resp.Value) {
	f, err := filter.Compile(text)
	if err != nil {
		return nil, new(resp.Err("ERR " + command.Printable([]byte(err.Error()), 256)))
	}
	return f, nil
}

// entryFields yields the fields and values in the record of an entry.
func entryFields(raw []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(field, value []byte) bool) {
		r := keyspace.NewReader(raw)
		for n := r.Uvarint(); n > 0 && !r.Bad && yield(r.Bytes(), r.Bytes()); n-- {
		}
	}
}

// groupFilter returns the filter of g, or nil. It takes the units of a compilation although most come from a cache, because
// replicas must count alike.
func (tx *Tx) groupFilter(g *group, limit *readLimit) (*filter.Filter, error) {
	if !g.filters() {
		return nil, nil
	}
	cost := filter.CompileCost(g.retry.filter)
	limit.skips -= cost
	f, err := filter.Compile(g.retry.filter)
	return f, keyspace.FirstError(err, tx.Step(cost))
}

func (g *group) filters() bool { return g.retry != nil && g.retry.filter != "" }

// filterHistory says how the present filter of a group has fared, from level.GroupsHaveStates on. A zero time means never.
//
//	+------------------+------------------+------------------+----------------+
//	| failures uvarint | failedMS uvarint | workedMS uvarint | streak uvarint |
//	+------------------+------------------+------------------+----------------+
type filterHistory struct {
	failures uint64 // entries for which it could not be computed; a missing field only counts until it has worked
	failedMS uint64 // when it last failed, other than for a missing field
	workedMS uint64 // when it last accepted or rejected an entry
	streak   uint64 // failures since then, other than for a missing field
}

// note adds the outcome of the filter for one entry.
func (f *filterHistory) note(failure error, nowMS uint64) {
	switch {
	case failure == nil:
		f.workedMS = nowMS
		f.streak = 0
	case !errors.Is(failure, filter.ErrNoField):
		f.failures++
		f.streak++
		f.failedMS = nowMS
	case f.workedMS == 0:
		f.failures++
	}
}

func (f *filterHistory) append(b []byte) []byte {
	return keyspace.AppendUvarints(b, f.failures, f.failedMS, f.workedMS, f.streak)
}

func readFilterHistory(r *keyspace.Reader) filterHistory {
	return filterHistory{failures: r.Uvarint(), failedMS: r.Uvarint(), workedMS: r.Uvarint(), streak: r.Uvarint()}
}

// filterFailures returns the number of entries on which the present filter of g has failed.
func (g *group) filterFailures() uint64 {
	if g.retry == nil {
		return 0
	}
	return g.retry.filtered.failures
}

// matchesNew is matches for a new entry of the group, whose filter is f. If f fails on the entry, the group keeps it as unfiltered.
func (tx *Tx) matchesNew(r *groupRead, f *filter.Filter, id ID, raw []byte, limit *readLimit) (bool, error) {
	ok, undecided, err := tx.decide(r.g, f, id, raw, limit)
	if err != nil || !undecided || tx.missEnded(r.h, r.g, raw) {
		return ok, err
	}
	return false, tx.keepUnfiltered(r.h, r.g, id, limit)
}

// decide is matches for the filter f of g, and changes the filterHistory of g. undecided says that f has failed, other than for a
// missing field.
func (tx *Tx) decide(g *group, f *filter.Filter, id ID, raw []byte, limit *readLimit) (ok, undecided bool, err error) {
	if f == nil {
		return true, false, nil
	}
	failuresStay := tx.Level >= level.FilterFailuresStay
	match := f.Match
	if failuresStay {
		match = f.Decide
	}
	ok, failure, err := tx.evaluate(match, id, raw, limit)
	if tx.Level >= level.GroupsHaveStates {
		g.retry.filtered.note(failure, uint64(tx.NowMS))
	}
	return ok, failuresStay && failure != nil && !errors.Is(failure, filter.ErrNoField), err
}

// matches reports whether the entry id with the record raw matches f, and takes the units from limit. All entries match a nil f.
func (tx *Tx) matches(f *filter.Filter, id ID, raw []byte, limit *readLimit) (bool, error) {
	if f == nil {
		return true, nil
	}
	ok, _, err := tx.evaluate(f.Match, id, raw, limit)
	return ok, err
}

// matcher is the method Match or Decide of a filter.
type matcher func(idMS int64, fields iter.Seq2[[]byte, []byte]) (ok bool, cost int, err error)

// evaluate runs a filter on an entry. failure says why it has no result for it, for example because a field is missing.
func (tx *Tx) evaluate(match matcher, id ID, raw []byte, limit *readLimit) (ok bool, failure, err error) {
	ok, cost, failure := match(int64(min(id.MS, maxInt64)), entryFields(raw))
	if failure != nil {
		tx.count(FilterFailed, 1)
	}
	cost += len(raw) >> 8
	limit.skips -= cost
	return ok, failure, tx.Step(cost)
}

// Project takes all fields out of the reply for an entry that are not among names. Without names, all stay.
func Project(entry resp.Value, names [][]byte) resp.Value {
	if len(names) == 0 {
		return entry
	}
	all := entry.Elems[1].Elems
	kept := all[:0]
	for i := 0; i < len(all); i += 2 {
		if slices.ContainsFunc(names, func(name []byte) bool { return bytes.Equal(name, all[i].Str) }) {
			kept = append(kept, all[i], all[i+1])
		}
	}
	entry.Elems[1].Elems = kept
	return entry
}

// xreadSelected is xread with FILTER or FIELDS. It also returns the streams, unless the reply is a refusal.
func (tx *Tx) xreadSelected(a *command.Read) (v resp.Value, reads []streamRead, err error) {
	var f *filter.Filter
	var refusal *resp.Value
	if a.Filter != nil {
		f, refusal = compileFilter(string(a.Filter))
		err = tx.Step(filter.CompileCost(string(a.Filter)))
	}
	if err == nil && refusal == nil {
		reads, refusal, err = tx.streamReads(a)
	}
	if err != nil || refusal != nil {
		v, err = keyspace.Refused(refusal, err)
		return v, nil, err
	}
	v, err = tx.selectEntries(a, f, reads)
	return v, reads, err
}

// selectEntries returns the reply with the entries of reads that match f.
func (tx *Tx) selectEntries(a *command.Read, f *filter.Filter, reads []streamRead) (resp.Value, error) {
	limit := readLimit{skips: maxClaimSkips, maxCount: a.MaxCount, maxSize: readSize(a), memory: tx.readRoom()}
	memory := limit.memory
	selections := make([]*selection, len(reads))
	err := tx.orderOfReads(a, reads).each(&limit, func(i int) error {
		if selections[i] == nil {
			selections[i] = &selection{rest: reads[i], take: newReadTake(a.Keys[i], a, &limit)}
		}
		return tx.selectNext(selections[i], f)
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
			s.take.add(resp.Array(idValue(s.stoppedAt), resp.NullArray()))
		}
		if len(s.take.entries) > 0 {
			tx.Served(a.Keys[i], len(a.Keys))
			reply = append(reply, resp.Bulk(tx.DB.Name(a.Keys[i])), resp.Array(s.take.entries...))
		}
	}
	return tx.readReply(a, reply, memory-limit.memory)
}

// selection is one stream of an XREAD with FILTER or FIELDS.
type selection struct {
	rest      streamRead
	take      readTake
	stoppedAt ID // the entry that has used up the units without matching; zero: none
}

// selectNext takes the next entries that match f, within the limits of the call.
func (tx *Tx) selectNext(s *selection, f *filter.Filter) error {
	limit := s.take.limit
	goesOn := func() bool { return !s.take.full() && limit.skips > 0 }
	if !goesOn() {
		return nil
	}
	s.stoppedAt = ID{}
	if !s.rest.ready() {
		return nil
	}
	return tx.eachEntry(s.rest.h, s.rest.from, MaxID, false, func(id ID, raw []byte) (bool, error) {
		s.rest.pass(id)
		ok, err := tx.matches(f, id, raw, limit)
		switch {
		case err != nil:
		case ok:
			var v resp.Value
			if v, err = entryValue(id, raw); err == nil {
				s.take.add(v)
			}
		case limit.skips <= 0:
			s.stoppedAt = id
		}
		return goesOn(), err
	})
}
