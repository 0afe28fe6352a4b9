package dump

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// JSON lines have a partitioned stream partition by partition (ExportPartitions).
//
// An RDB file has it as one ordinary stream under the name of its root. One position cannot say what a group
// has done in each partition. So the group stands before its oldest unacknowledged entry and has no pending entries: it
// loses nothing, and gets later entries again that it has acknowledged.

// ExportPartitions is Export for the root of a partitioned stream that has all its partitions. out gets the options and groups of
// the root, the sums of the counters, and no entries. For any other stream it returns nil, and leaves out alone.
func ExportPartitions(tx *store.Tx, h *store.Head, out *rdb.Key, walkErr *error) (*protocol.Partitioning, error) {
	if !h.IsRoot() {
		return nil, nil
	}
	l, err := tx.LoadLayout(h)
	if err != nil {
		return nil, err
	}
	parts, err := partitionsOf(tx, h)
	if err != nil || len(parts) < l.Holders() {
		return nil, err
	}
	s, err := NewDumper(tx, h, rdb.Budget{Left: math.MaxInt}).rest()
	if err != nil {
		return nil, err
	}
	l.Number, l.Version = 0, 0
	if !l.HasOrigin() {
		l.Origin = nil
	}
	p := &protocol.Partitioning{Layout: *l}
	for _, from := range parts {
		part, err := from.exportPartition(walkErr)
		if err != nil {
			return nil, err
		}
		own := part.Stream
		s.Added, s.Last, s.MaxDeleted = s.Added+own.Added, streamid.Greater(s.Last, from.h.Last), streamid.Greater(s.MaxDeleted, from.h.MaxDeleted)
		s.Policy, s.Inherited, s.Tiered = own.Policy, own.Inherited, own.Tiered // all have the same
		own.Policy, own.Inherited, own.Compact = nil, nil, nil
		p.Watermark, p.Partitions = streamid.Greater(p.Watermark, from.h.ClosedUpTo()), append(p.Partitions, part)
	}
	s.Partitions, out.Stream, out.Chunks = l.Len(), s, func(func(*rdb.Chunk) bool) {}
	return p, nil
}

func (from holder) exportPartition(walkErr *error) (protocol.Partition, error) {
	tx, h := from.tx, from.h
	part := protocol.Partition{Key: &rdb.Key{Name: h.Name}}
	part.Cuts = append(part.Cuts, h.Part.Family.Cuts...)
	groups, err := tx.ListGroups(h)
	for _, g := range groups {
		if g.Waits() || g.Wait.Open { // after an import, the parent names the held keys again
			part.Waiting = append(part.Waiting, string(g.Name))
		}
	}
	return part, keyspace.FirstError(err, Export(tx, h, part.Key, walkErr))
}

// exportPartitioned returns all of the merged stream of root but its entries, and the partitions that have these.
func exportPartitioned(tx *store.Tx, root *store.Head) (*rdb.Stream, []holder, error) {
	parts, err := partitionsOf(tx, root)
	if err != nil {
		return nil, nil, err
	}
	s := &rdb.Stream{Partitions: root.Part.Count, Compact: []byte(root.Compaction.Field)}
	for _, p := range parts {
		h := p.h
		d := NewDumper(p.tx, h, rdb.Budget{Left: math.MaxInt})
		_, err := d.ScheduledIn(streamid.ID{}, streamid.Max)
		if err := keyspace.FirstError(err, d.producers()); err != nil {
			return nil, nil, err
		}
		s.Length, s.Added, s.Tickets = s.Length+h.Length, s.Added+h.Added, max(s.Tickets, d.Out.Tickets)
		s.Last, s.MaxDeleted = streamid.Greater(s.Last, h.Last), streamid.Greater(s.MaxDeleted, h.MaxDeleted)
		s.Scheduled, s.IDMP = append(s.Scheduled, d.Out.Scheduled...), mergeProducers(s.IDMP, d.Out.IDMP)
		if err := exportPolicy(p.tx, h, s); err != nil { // all have the same
			return nil, nil, err
		}
	}
	slices.SortFunc(s.Scheduled, func(a, b rdb.Scheduled) int { return a.Ticket.Compare(b.Ticket) })
	groups, err := tx.ListGroups(root)
	if err != nil {
		return nil, nil, err
	}
	for _, g := range groups {
		merged, err := mergeGroup(s, g, parts)
		if err != nil {
			return nil, nil, fmt.Errorf("group %q of %q: %w", g.Name, root.Name, err)
		}
		s.Groups = append(s.Groups, merged)
	}
	return s, parts, addUpLimits(s, max(s.Partitions, len(parts)))
}

// partitionsOf returns the partitions of root and its origin, whatever their shards are. It lacks those that a FLUSHALL has reached before the root.
func partitionsOf(tx *store.Tx, root *store.Head) (parts []holder, err error) {
	l, err := tx.LoadLayout(root)
	if err != nil {
		return nil, err
	}
	for p := range l.Holders() {
		h, err := tx.Head(l.NameOf(p))
		if err != nil {
			return nil, err
		}
		if !h.IsPartition() || h.Part.Stamp.Number != l.Number {
			continue
		}
		own, err := inShardOf(tx, kv.Slot(h.Name))
		if err != nil {
			return nil, err
		}
		parts = append(parts, holder{own, h})
	}
	return parts, nil
}

// inShardOf returns a Tx that reads the keys of a slot of any shard. tx itself would look for their manifests under the wrong
// slot, because that slot depends on where a shard begins. A shard that begins inside a section shows by its system record.
func inShardOf(tx *store.Tx, slot uint16) (*store.Tx, error) {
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
	return &store.Tx{NowMS: tx.NowMS, Level: tx.Level, FirstSlot: first, LastSlot: slot, KV: tx.KV, Types: tx.Types, Budget: math.MaxInt}, nil
}

// addUpLimits gives s the sum of the limits that each of so many partitions has, so that an import trims and refuses nothing for them.
func addUpLimits(s *rdb.Stream, holders int) error {
	o, partitions := protocol.RetentionOf(s), uint64(holders)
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
	return protocol.SetRetention(s, o)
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
func mergeGroup(s *rdb.Stream, of *store.Group, parts []holder) (rdb.Group, error) {
	out := rdb.Group{Name: of.Name, Delivered: s.Last, EntriesRead: int64(s.Added)}
	if of.Ordered() {
		out.Order = &rdb.Order{Field: of.OrderedBy()}
	}
	var policy *store.RetryPolicy
	if of.Retry != nil {
		policy = groups.NewRetryPolicy(of.Retry.GroupRules)
	}
	for _, part := range parts {
		tx, h := part.tx, part.h
		g, err := tx.Group(h, of.Name)
		if err != nil || g == nil {
			return out, keyspace.FirstError(err, fmt.Errorf("stream: %q lacks it", h.Name))
		}
		first, unfinished, err := firstUnfinished(tx, h, g)
		if err != nil {
			return out, err
		}
		if before := streamid.PositionBefore(first); unfinished && before.Less(out.Delivered) {
			out.Delivered, out.EntriesRead = before, protocol.UnknownRead
		}
		if p := g.Retry; p != nil && policy != nil {
			policy.Redeliveries, policy.DeadLetters = policy.Redeliveries+p.Redeliveries, policy.DeadLetters+p.DeadLetters
			policy.Paused = policy.Paused || p.Paused // DEAD-PAUSE pauses one partition
		}
	}
	out.Policy = dumpedPolicy(policy, nil, nil)
	if out.EntriesRead != protocol.UnknownRead {
		return out, nil
	}
	last, err := lastOfAllUpTo(parts, out.Delivered) // few clients can parse the ID before 5-0
	out.Delivered = last
	return out, err
}

// lastOfAllUpTo returns the last entry of some streams that is not behind an ID, or 0-0.
func lastOfAllUpTo(streams []holder, id streamid.ID) (last streamid.ID, err error) {
	for _, s := range streams {
		own, err := LastUpTo(s.tx, s.h, id)
		if err != nil {
			return last, err
		}
		last = streamid.Greater(last, own)
	}
	return last, nil
}

// firstUnfinished returns the least ID that is pending, parked or unread in g, and whether there is one.
func firstUnfinished(tx *store.Tx, h *store.Head, g *store.Group) (first streamid.ID, ok bool, err error) {
	if first, ok, err = groups.FirstUnacked(tx, h, g); err != nil {
		return first, false, err
	}
	err = tx.WalkEntries(h, g.Delivered, streamid.Max, false, func(id streamid.ID, _ []byte) (bool, error) {
		if id != g.Delivered && (!ok || id.Less(first)) {
			first, ok = id, true
		}
		return id == g.Delivered, nil
	})
	return first, ok, err
}

// LastUpTo returns the last entry of h that is not behind an ID, or 0-0.
func LastUpTo(tx *store.Tx, h *store.Head, id streamid.ID) (last streamid.ID, err error) {
	err = tx.WalkEntries(h, streamid.ID{}, id, true, func(id streamid.ID, _ []byte) (bool, error) {
		last = id
		return false, nil
	})
	return last, err
}
