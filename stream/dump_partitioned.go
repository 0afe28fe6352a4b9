package streams

import (
	"bytes"
	"container/heap"
	"fmt"
	"math"
	"slices"
	"strconv"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/rdb"
)

// JSON lines have a partitioned stream partition by partition (Head.ExportPartitions).
//
// An RDB file has it as one ordinary stream under the name of its root. One position cannot say what a group
// has done in each partition. So the group stands before its oldest unacknowledged entry and has no pending entries: it
// loses nothing, and gets later entries again that it has acknowledged.

// exportPartitions is Export for the root of a partitioned stream that has all its partitions. out gets the options and groups of
// the root, the sums of the counters, and no entries. For any other stream it returns nil, and leaves out alone.
func (tx *Tx) exportPartitions(h *Head, out *rdb.Key, walkErr *error) (*Partitioning, error) {
	if !h.isRoot() {
		return nil, nil
	}
	l, err := tx.layout(h)
	if err != nil {
		return nil, err
	}
	parts, err := tx.partitionsOf(h)
	if err != nil || len(parts) < l.Holders() {
		return nil, err
	}
	s, err := tx.newDumper(h, rdb.Budget{Left: math.MaxInt}).rest()
	if err != nil {
		return nil, err
	}
	l.Number, l.Version = 0, 0
	if !l.HasOrigin() {
		l.Origin = nil
	}
	p := &Partitioning{Layout: *l}
	for _, from := range parts {
		part, err := from.exportPartition(walkErr)
		if err != nil {
			return nil, err
		}
		own := part.Stream
		s.Added, s.Last, s.MaxDeleted = s.Added+own.Added, rdb.ID(maxID(ID(s.Last), from.h.Last)), rdb.ID(maxID(ID(s.MaxDeleted), from.h.MaxDeleted))
		s.Policy, s.Inherited, s.Tiered = own.Policy, own.Inherited, own.Tiered // all have the same
		own.Policy, own.Inherited, own.Compact = nil, nil, nil
		p.Watermark, p.Partitions = rdb.ID(maxID(ID(p.Watermark), from.h.closedUpTo())), append(p.Partitions, part)
	}
	s.Partitions, out.Stream, out.Chunks = l.Len(), s, func(func(*rdb.Chunk) bool) {}
	return p, nil
}

func (from holder) exportPartition(walkErr *error) (Partition, error) {
	tx, h := from.tx, from.h
	part := Partition{Key: &rdb.Key{Name: h.Name}}
	for _, cut := range h.part.family.cuts {
		part.Cuts = append(part.Cuts, rdb.ID(cut))
	}
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		if g.waits() || g.wait.open { // after an import, the parent names the held keys again
			part.Waiting = append(part.Waiting, string(g.name))
		}
	}
	return part, keyspace.FirstError(err, tx.export(h, part.Key, walkErr))
}

// exportPartitioned returns all of the merged stream of root but its entries, and the partitions that have these.
func (tx *Tx) exportPartitioned(root *Head) (*rdb.Stream, []holder, error) {
	parts, err := tx.partitionsOf(root)
	if err != nil {
		return nil, nil, err
	}
	s := &rdb.Stream{Partitions: root.part.count, Compact: []byte(root.compaction.field)}
	for _, p := range parts {
		h := p.h
		d := p.tx.newDumper(h, rdb.Budget{Left: math.MaxInt})
		_, err := d.scheduledIn(ID{}, MaxID)
		if err := keyspace.FirstError(err, d.producers()); err != nil {
			return nil, nil, err
		}
		s.Length, s.Added, s.Tickets = s.Length+h.Length, s.Added+h.Added, max(s.Tickets, d.out.Tickets)
		s.Last, s.MaxDeleted = rdb.ID(maxID(ID(s.Last), h.Last)), rdb.ID(maxID(ID(s.MaxDeleted), h.MaxDeleted))
		s.Scheduled, s.IDMP = append(s.Scheduled, d.out.Scheduled...), mergeProducers(s.IDMP, d.out.IDMP)
		if err := p.tx.exportPolicy(h, s); err != nil { // all have the same
			return nil, nil, err
		}
	}
	slices.SortFunc(s.Scheduled, func(a, b rdb.Scheduled) int { return a.Ticket.Compare(b.Ticket) })
	groups, err := tx.listGroups(root)
	if err != nil {
		return nil, nil, err
	}
	for _, g := range groups {
		merged, err := mergeGroup(s, g, parts)
		if err != nil {
			return nil, nil, fmt.Errorf("group %q of %q: %w", g.name, root.Name, err)
		}
		s.Groups = append(s.Groups, merged)
	}
	return s, parts, addUpLimits(s, max(s.Partitions, len(parts)))
}

// partitionsOf returns the partitions of root and its origin, whatever their shards are. It lacks those that a FLUSHALL has reached before the root.
func (tx *Tx) partitionsOf(root *Head) (parts []holder, err error) {
	l, err := tx.layout(root)
	if err != nil {
		return nil, err
	}
	for p := range l.Holders() {
		h, err := tx.head(l.NameOf(p))
		if err != nil {
			return nil, err
		}
		if !h.isPartition() || h.part.stamp.Number != l.Number {
			continue
		}
		own, err := tx.inShardOf(kv.Slot(h.Name))
		if err != nil {
			return nil, err
		}
		parts = append(parts, holder{own, h})
	}
	return parts, nil
}

// inShardOf returns a Tx that reads the keys of a slot of any shard. tx itself would look for their manifests under the wrong
// slot, because that slot depends on where a shard begins. A shard that begins inside a section shows by its system record.
func (tx *Tx) inShardOf(slot uint16) (*Tx, error) {
	first := slot
	for ; first > kv.SectionSlot(0, slot); first-- {
		_, begins, err := tx.KV.Get(kv.SystemKey(first, kv.SystemState))
		if err != nil {
			return nil, err
		}
		if begins {
			break
		}
	}
	return &Tx{Tx: keyspace.Tx{NowMS: tx.NowMS, Level: tx.Level, FirstSlot: first, LastSlot: slot, KV: tx.KV, Types: tx.Types, Budget: math.MaxInt}}, nil
}

// addUpLimits gives s the sum of the limits that each of so many partitions has, so that an import trims and refuses nothing for them.
func addUpLimits(s *rdb.Stream, holders int) error {
	o, partitions := RetentionOf(s), uint64(holders)
	delete(o, "compact")
	if len(o) == 0 {
		return nil
	}
	for _, name := range []string{"trim-maxlen", "trim-maxbytes", "full-bytes"} {
		switch n, err := strconv.ParseUint(o[name], 10, 64); {
		case err != nil: // it is not set, or OFF
		case n > maxExportedLimit/partitions:
			o[name] = "OFF"
		default:
			o[name] = strconv.FormatUint(n*partitions, 10)
		}
	}
	return SetRetention(s, o)
}

// maxExportedLimit is a number of entries or bytes that no stream reaches.
const maxExportedLimit = 1 << 53

// mergeProducers adds the idempotent IDs of from to into, and keeps the newest MaxSize of each producer. Both may be nil.
func mergeProducers(into, from *rdb.IDMP) *rdb.IDMP {
	if into == nil {
		return from
	}
	if from == nil {
		return into
	}
	into.Added, into.Duplicates = into.Added+from.Added, into.Duplicates+from.Duplicates
	all := slices.Concat(into.Producers, from.Producers)
	slices.SortFunc(all, func(a, b rdb.Producer) int { return bytes.Compare(a.Name, b.Name) })
	into.Producers = nil
	for _, p := range all {
		if n := len(into.Producers); n > 0 && bytes.Equal(into.Producers[n-1].Name, p.Name) {
			into.Producers[n-1].IIDs = newestIIDs(slices.Concat(into.Producers[n-1].IIDs, p.IIDs), into.MaxSize)
		} else {
			into.Producers = append(into.Producers, p)
		}
	}
	return into
}

// newestIIDs returns up to most of all, the oldest first. Of an ID that came with two keys, it keeps the newer entry.
func newestIIDs(all []rdb.IID, most uint64) (kept []rdb.IID) {
	slices.SortFunc(all, func(a, b rdb.IID) int { return b.Entry.Compare(a.Entry) })
	seen := make(map[string]bool)
	for _, iid := range all {
		if !seen[string(iid.Text)] && uint64(len(kept)) < most {
			seen[string(iid.Text)], kept = true, append(kept, iid)
		}
	}
	slices.Reverse(kept)
	return kept
}

// mergeGroup returns the group of the merged stream s for a group of its root.
func mergeGroup(s *rdb.Stream, of *group, parts []holder) (rdb.Group, error) {
	out := rdb.Group{Name: of.name, Delivered: s.Last, EntriesRead: int64(s.Added)}
	if of.ordered() {
		out.Order = &rdb.Order{Field: of.orderedBy()}
	}
	var policy *retryPolicy
	if of.retry != nil {
		policy = newRetryPolicy(of.retry.groupRules)
	}
	for _, part := range parts {
		tx, h := part.tx, part.h
		g, err := tx.group(h, of.name)
		if err != nil || g == nil {
			return out, keyspace.FirstError(err, fmt.Errorf("stream: %q lacks it", h.Name))
		}
		first, unfinished, err := tx.firstUnfinished(h, g)
		if err != nil {
			return out, err
		}
		if before := PositionBefore(first); unfinished && before.Less(ID(out.Delivered)) {
			out.Delivered, out.EntriesRead = rdb.ID(before), unknownRead
		}
		if p := g.retry; p != nil && policy != nil {
			policy.redeliveries, policy.deadLetters = policy.redeliveries+p.redeliveries, policy.deadLetters+p.deadLetters
			policy.paused = policy.paused || p.paused // DEAD-PAUSE pauses one partition
		}
	}
	out.Policy = policy.dumped(nil, nil)
	if out.EntriesRead != unknownRead {
		return out, nil
	}
	last, err := lastOfAllUpTo(parts, ID(out.Delivered)) // few clients can parse the ID before 5-0
	out.Delivered = rdb.ID(last)
	return out, err
}

// lastOfAllUpTo returns the last entry of some streams that is not behind an ID, or 0-0.
func lastOfAllUpTo(streams []holder, id ID) (last ID, err error) {
	for _, s := range streams {
		own, err := s.tx.lastUpTo(s.h, id)
		if err != nil {
			return last, err
		}
		last = maxID(last, own)
	}
	return last, nil
}

// firstUnfinished returns the least ID that is pending, parked or unread in g, and whether there is one.
func (tx *Tx) firstUnfinished(h *Head, g *group) (first ID, ok bool, err error) {
	if first, ok, err = tx.firstUnacked(h, g); err != nil {
		return first, false, err
	}
	err = tx.walkEntries(h, g.delivered, MaxID, false, func(id ID, _ []byte) (bool, error) {
		if id != g.delivered && (!ok || id.Less(first)) {
			first, ok = id, true
		}
		return id == g.delivered, nil
	})
	return first, ok, err
}

// walkMerged calls f on the entries of all streams in the order of their IDs, until f returns false or an error. It holds one block of each stream.
func walkMerged(streams []holder, f func(id ID, raw []byte) (bool, error)) (err error) {
	var opened []*entryIter
	defer func() {
		for _, it := range opened {
			err = keyspace.FirstError(it.close(), err)
		}
	}()
	var next iterHeap
	for _, s := range streams {
		if s.h.Length == 0 {
			continue
		}
		it, err := s.tx.entryIter(s.h, ID{}, MaxID)
		if err != nil {
			return err
		}
		if opened = append(opened, it); it.first() {
			next = append(next, it)
		} else if it.err != nil {
			return it.err
		}
	}
	heap.Init(&next)
	for len(next) > 0 {
		it := next[0]
		if more, err := f(it.id(), it.value()); err != nil || !more {
			return err
		}
		clear(it.tx.coldUsed) // otherwise it grows with the stream
		switch {
		case it.next():
			heap.Fix(&next, 0)
		case it.err != nil:
			return it.err
		default:
			heap.Pop(&next)
		}
	}
	return nil
}

// iterHeap is a heap.Interface whose first iterator stands at the least ID.
type iterHeap []*entryIter

func (q *iterHeap) Len() int           { return len(*q) }
func (q *iterHeap) Less(i, j int) bool { return (*q)[i].id().Less((*q)[j].id()) }
func (q *iterHeap) Swap(i, j int)      { (*q)[i], (*q)[j] = (*q)[j], (*q)[i] }
func (q *iterHeap) Push(any)           { panic("stream: a merge gains no stream") }

func (q *iterHeap) Pop() any {
	*q = (*q)[:len(*q)-1]
	return nil
}
