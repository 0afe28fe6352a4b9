package entries

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"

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
	limit := protocol.ReadLimit{Skips: protocol.MaxClaimSkips, MaxCount: a.MaxCount, MaxSize: readSize(a), Memory: listRoom(tx)}
	memory := limit.Memory
	selections := make([]*selection, len(reads))
	order := orderOfReads(tx, a, reads)
	err := order.Each(&limit, func(i int) error {
		if selections[i] == nil {
			list := newList(tx, min(uint64(a.Count), reads[i].H.Length), len(order.Positions))
			selections[i] = &selection{rest: reads[i], take: NewTake(a.Keys[i], a, &limit), list: list}
		}
		return selectNext(tx, selections[i], f)
	})
	if err != nil {
		if len(reads) == 1 && selections[0] != nil {
			expectCold(tx, err, selections[0].take.Left, &limit)
		}
		return SizedReply(tx, resp.Value{}, err)
	}
	var reply []resp.Value
	for i, s := range selections {
		if s == nil || s.isEmpty() {
			continue
		}
		tx.Served(a.Keys[i], len(a.Keys))
		reply = append(reply, resp.Bulk(tx.DB.Name(a.Keys[i])), s.reply())
	}
	return ReadReply(tx, a, reply, memory-limit.Memory)
}

// selection is one stream of an XREAD with FILTER or FIELDS. A single read encodes its entries into list. A transaction or a script
// collects them as Values in take, because its units follow from their memory.
type selection struct {
	rest      StreamRead
	take      Take // has the limits in both cases
	list      entryList
	projected []byte      // the latest entry with only the fields of FIELDS
	stoppedAt streamid.ID // the entry that has used up the units without matching; zero: none
}

func (s *selection) encodes() bool { return s.list.memory != nil }

func (s *selection) isEmpty() bool {
	return s.list.N == 0 && len(s.take.Entries) == 0 && s.stoppedAt.IsZero()
}

// add takes the entry id with the record raw.
func (s *selection) add(id streamid.ID, raw []byte) (err error) {
	if !s.encodes() {
		v, err := Reply(id, raw)
		if err == nil {
			s.take.Add(v)
		}
		return err
	}
	shown := raw
	if len(s.take.Fields) > 0 {
		if s.projected, err = appendProjected(s.projected[:0], raw, s.take.Fields); err != nil {
			return fmt.Errorf("entry %v: %w", id, err)
		}
		shown = s.projected
	}
	before, limit := len(s.list.B), s.take.Limit
	if err := s.list.Add(id, shown); err != nil {
		return err
	}
	if before == 0 {
		limit.Stream(s.take.key)
	}
	size := len(s.list.B) - before
	limit.Encoded(size)
	limit.Memory -= max(size, len(raw)) // the fields that are left out count too, so that the work of a call is bounded
	s.take.Left--
	return nil
}

// reply returns the entries, and then the place at which the filter has stopped.
func (s *selection) reply() resp.Value {
	if !s.stoppedAt.IsZero() {
		s.take.Add(resp.Array(IDReply(s.stoppedAt), resp.NullArray()))
	}
	switch {
	case s.list.N == 0:
		return resp.Array(s.take.Entries...)
	case s.stoppedAt.IsZero():
		return s.list.Reply()
	}
	// A null differs between the versions of the protocol, so it cannot be a part of an encoded list.
	return resp.Array(append(splitList(&s.list), s.take.Entries...)...)
}

// splitList returns each entry of l as a Value that shares its memory. The result has room for one more.
func splitList(l *entryList) []resp.Value {
	entries := make([]resp.Value, l.N, l.N+1)
	rest := l.B
	for i := range entries {
		n, _, _ := new(resp.Framer).Next(rest) // Add has written only whole entries
		entries[i], rest = resp.Raw(rest[:n]), rest[n:]
	}
	return entries
}

// appendProjected appends the record of an entry that has only those fields of raw whose names are listed.
func appendProjected(b, raw []byte, names [][]byte) ([]byte, error) {
	isListed := func(field []byte) bool {
		return slices.ContainsFunc(names, func(name []byte) bool { return bytes.Equal(name, field) })
	}
	r, kept := keyspace.NewReader(raw), uint64(0)
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		if isListed(r.Bytes()) {
			kept++
		}
		r.Bytes()
	}
	protocol.ReadEnd(&r)
	if !r.Done() {
		return b, fmt.Errorf("stream: entry of %d bytes cannot be decoded", len(raw))
	}
	b = binary.AppendUvarint(b, kept)
	for field, value := range store.EntryFields(raw) {
		if isListed(field) {
			b = append(binary.AppendUvarint(b, uint64(len(field))), field...)
			b = append(binary.AppendUvarint(b, uint64(len(value))), value...)
		}
	}
	return b, nil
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
			err = s.add(id, raw)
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
