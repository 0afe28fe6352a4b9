package migrate

import (
	"cmp"
	"iter"
	"slices"

	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// A stream or a partition of any size goes to its draft in pieces, each of which is a small stream with the same counters. They come in this order:
// only the counters; the entries; for each group its consumers, pending and parked entries; the scheduled entries; the idempotent IDs.

// eachPiece calls send with the pieces of k, until that fails. limits has the IDMP options of the stream of a partition, or is nil.
func eachPiece(k *rdb.Key, limits *rdb.IDMP, send func(*rdb.Stream) error) (err error) {
	s := k.Stream
	head := rdb.Stream{Last: s.Last, MaxDeleted: s.MaxDeleted, Added: s.Added, Tickets: s.Tickets, Counts: s.Counts}
	if m := cmp.Or(s.IDMP, limits); m != nil {
		head.IDMP = &rdb.IDMP{Seconds: m.Seconds, MaxSize: m.MaxSize, Added: m.Added, Duplicates: m.Duplicates}
	}
	piece := func(fill func(*rdb.Stream)) bool {
		if p := head; err == nil {
			fill(&p)
			err = send(&p)
		}
		return err == nil
	}
	piece(func(*rdb.Stream) {})
	for entries := range batches(entriesOf(k), entryBytes) {
		if !piece(func(p *rdb.Stream) { addEntries(p, entries) }) {
			return err
		}
	}
	for i := range s.Groups {
		for g, errGroup := range groupPieces(k.Name, &s.Groups[i]) {
			err = cmp.Or(err, errGroup)
			piece(func(p *rdb.Stream) {
				p.Groups = []rdb.Group{g}
				p.IDMP = cmp.Or(p.IDMP, &rdb.IDMP{Seconds: defaultIDMP, MaxSize: defaultIDMP}) // a payload with released entries needs some
			})
		}
	}
	for some := range batches(slices.Values(s.Scheduled), func(e rdb.Scheduled) int { return len(e.Record) }) {
		piece(func(p *rdb.Stream) { p.Scheduled = some })
	}
	for some := range batches(slices.Values(iidsByAge(s.IDMP)), func(p rdb.Producer) int { return len(p.Name) + len(p.IIDs[0].Text) }) {
		piece(func(p *rdb.Stream) {
			m := *p.IDMP
			m.Producers, p.IDMP = joinProducers(some), &m
		})
	}
	return err
}

// batches divides items into runs of up to pageRows and pageBytes. A larger item is alone in its run.
func batches[T any](items iter.Seq[T], size func(T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		var run []T
		bytes := 0
		for item := range items {
			n := size(item)
			if len(run) == pageRows || len(run) > 0 && bytes+n > pageBytes {
				if !yield(run) {
					return
				}
				run, bytes = nil, 0
			}
			run, bytes = append(run, item), bytes+n
		}
		if len(run) > 0 {
			yield(run)
		}
	}
}

func entriesOf(k *rdb.Key) iter.Seq[rdb.Entry] {
	return func(yield func(rdb.Entry) bool) {
		for c := range k.Chunks {
			for _, e := range c.Entries {
				if !yield(e) {
					return
				}
			}
		}
	}
}

func entryBytes(e rdb.Entry) (size int) {
	for _, w := range e.Words {
		size += len(w) + 1
	}
	return size
}

// addEntries puts entries into the chunks of a piece.
func addEntries(p *rdb.Stream, entries []rdb.Entry) {
	for _, e := range entries {
		appendEntry(p, e, entryBytes(e))
		if p.Length++; e.EndMS != 0 {
			p.Ends = append(p.Ends, rdb.End{ID: e.ID, AtMS: e.EndMS})
		}
	}
}

// groupPieces yields parts of a group of the stream key that add up to g. Each has its position and policy.
func groupPieces(key []byte, g *rdb.Group) iter.Seq2[rdb.Group, error] {
	retry := protocol.RetryOf(g)
	delete(retry.Options, "dead-letter") // a draft does not keep it, and key may not be in its slot
	nameBytes := func(consumer int) int {
		if consumer == rdb.Nobody {
			return 0
		}
		return len(g.Consumers[consumer].Name)
	}
	// Owned entries come first, and then the others in the order of their release.
	indexes := make([]int, len(g.Pending))
	for i := range indexes {
		indexes[i] = i
	}
	slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(g.Pending[a].Place, g.Pending[b].Place) })
	pendingBytes := func(i int) int {
		if t, has := retry.Turns[g.Pending[i].ID]; has {
			return nameBytes(t.LastOwner)
		}
		return nameBytes(g.Pending[i].Owner)
	}
	return func(yield func(rdb.Group, error) bool) {
		empty, err := withPending(key, g, retry, nil)
		more := yield(empty, err)
		for some := range batches(slices.Values(g.Consumers), func(c rdb.Consumer) int { return len(c.Name) }) {
			piece := empty
			piece.Consumers = some
			more = more && yield(piece, nil)
		}
		for some := range batches(slices.Values(indexes), pendingBytes) {
			more = more && yield(withPending(key, g, retry, some))
		}
		if g.Order == nil {
			return
		}
		for some := range slices.Chunk(g.Order.Parked, pageRows) {
			piece := empty
			piece.Order = &rdb.Order{Field: g.Order.Field, Parked: some}
			more = more && yield(piece, nil)
		}
	}
}

// withPending returns g with only the pending entries at some indexes, and the consumers that these name. retry is its policy.
func withPending(key []byte, g *rdb.Group, retry protocol.Retry, indexes []int) (rdb.Group, error) {
	piece := rdb.Group{Name: g.Name, Delivered: g.Delivered, EntriesRead: g.EntriesRead, Counts: g.Counts}
	if g.Order != nil {
		piece.Order = &rdb.Order{Field: g.Order.Field}
	}
	moved := map[int]int{rdb.Nobody: rdb.Nobody} // the indexes of consumers in the piece
	take := func(consumer int) int {
		if _, has := moved[consumer]; !has {
			moved[consumer], piece.Consumers = len(piece.Consumers), append(piece.Consumers, g.Consumers[consumer])
		}
		return moved[consumer]
	}
	turns := make(map[streamid.ID]protocol.NamedTurn)
	for _, i := range slices.Sorted(slices.Values(indexes)) {
		p := g.Pending[i]
		p.Owner = take(p.Owner)
		piece.Pending = append(piece.Pending, p)
		if t, has := retry.Turns[p.ID]; has {
			t.LastOwner = take(t.LastOwner)
			turns[p.ID] = t
		}
		if g.Order != nil {
			piece.Order.Keys = append(piece.Order.Keys, g.Order.Keys[i*keyHashBytes:][:keyHashBytes]...)
		}
	}
	if g.Policy == nil {
		return piece, nil
	}
	retry.Turns = turns
	err := protocol.SetRetry(key, &piece, retry)
	return piece, err
}

// iidsByAge returns a Producer for each idempotent ID of m, which may be nil. The oldest comes first, because they expire in that order.
func iidsByAge(m *rdb.IDMP) (all []rdb.Producer) {
	for i := 0; m != nil && i < len(m.Producers); i++ {
		for one := range slices.Chunk(m.Producers[i].IIDs, 1) {
			all = append(all, rdb.Producer{Name: m.Producers[i].Name, IIDs: one})
		}
	}
	slices.SortStableFunc(all, func(a, b rdb.Producer) int { return a.IIDs[0].Entry.Compare(b.IIDs[0].Entry) })
	return all
}

// joinProducers is the reverse of iidsByAge.
func joinProducers(all []rdb.Producer) (joined []rdb.Producer) {
	index := make(map[string]int)
	for _, p := range all {
		if _, has := index[string(p.Name)]; !has {
			index[string(p.Name)], joined = len(joined), append(joined, rdb.Producer{Name: p.Name})
		}
		into := &joined[index[string(p.Name)]]
		into.IIDs = append(into.IIDs, p.IIDs...)
	}
	return joined
}
