package dump

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// RestoreStream creates the stream s at name, which must be missing. A zero expireAtMS means
// no deadline.
func RestoreStream(tx *store.Tx, name []byte, s *rdb.Stream, expireAtMS int64) error {
	h, err := tx.CreateStream(name)
	if err != nil {
		return err
	}
	tx.TouchKey(&h.Key)
	h.Length, h.Added = s.Length, s.Added
	h.Last, h.MaxDeleted, h.First = s.Last, s.MaxDeleted, s.First()
	h.Chunks = uint64(len(s.Chunks))
	ends := EndsOf(s)
	for i := range s.Chunks {
		if err := restoreChunk(tx, h, &s.Chunks[i], i == len(s.Chunks)-1, ends); err != nil {
			return err
		}
	}
	if own, _ := protocol.ParseRules(s.Policy); own != (protocol.RuleSet{}) || h.Policy != nil {
		if err := RestorePolicy(tx, h, own); err != nil {
			return err
		}
	}
	if s.Policy != nil {
		tx.NoteGaps(h)
	}
	for i := range s.Groups {
		if err := RestoreGroup(tx, h, &s.Groups[i]); err != nil {
			return err
		}
	}
	err = keyspace.FirstError(RestoreQueue(tx, h, s), RestoreIDMP(tx, h, s.IDMP), tx.SetDeadline(&h.Key, expireAtMS))
	RestoreCounts(tx, h, s)
	return err
}

// Load creates a stream of any size, with only the features of Redis, at a name that is missing.
func Load(tx *store.Tx, k *rdb.Key) error {
	empty := *k.Stream
	empty.Chunks = nil
	if err := RestoreStream(tx, k.Name, &empty, k.ExpireAtMS); err != nil {
		return err
	}
	h, err := tx.LoadHead(k.Name)
	if err != nil {
		return err
	}
	for c := range k.Chunks {
		if err := RestoreTail(tx, h, c, nil); err != nil {
			return err
		}
	}
	return nil
}

// EndsOf returns the deadlines of the entries of s.
func EndsOf(s *rdb.Stream) map[streamid.ID]int64 {
	ends := make(map[streamid.ID]int64, len(s.Ends))
	for _, e := range s.Ends {
		ends[e.ID] = e.AtMS
	}
	return ends
}

// restoreChunk adds a chunk and its entries to the end of h. The last chunk becomes the tail
// in the head; the others have records. ends are the deadlines of entries.
func restoreChunk(tx *store.Tx, h *store.Head, from *rdb.Chunk, last bool, ends map[streamid.ID]int64) error {
	fields := make([][]byte, 2*len(from.Fields))
	for i, f := range from.Fields {
		fields[2*i] = f
	}
	live := uint64(len(from.Entries))
	n := store.Chunk{
		First: from.ID, Last: from.Last, Total: live + from.Deleted, Live: live,
		Bytes: uint64(from.Bytes), Fields: store.HashFields(fields),
	}
	n.Counted = tx.Level >= level.ChunksCountDeletions && live > 0 && from.Entries[0].ID == from.ID
	for _, e := range from.Entries {
		if _, err := tx.StoreEntry(h, e.ID, e.Words, ends[e.ID]); err != nil {
			return err
		}
		h.LastEntry = e.ID
	}
	if last {
		h.Tail = n
		return nil
	}
	return tx.PutChunk(h, &n)
}

// RestoreTail adds a chunk and its entries to the end of h, which may get further chunks. ends are the deadlines of entries.
func RestoreTail(tx *store.Tx, h *store.Head, c *rdb.Chunk, ends map[streamid.ID]int64) error {
	if h.Chunks == 0 {
		h.First = c.Entries[0].ID
	} else if err := tx.PutChunk(h, &h.Tail); err != nil {
		return err
	}
	h.Chunks++
	return restoreChunk(tx, h, c, true, ends)
}

// RestorePolicy gives h its own rules. It comes after the entries, because restoring these notes no sizes and no ages.
func RestorePolicy(tx *store.Tx, h *store.Head, own protocol.RuleSet) error {
	p := h.Policy // of stream-policies
	if p == nil {
		p = &store.Policy{}
	}
	p.Own, p.Sizes, p.Ages, p.Local.Ages = own, store.SizesHead{}, store.AgesHead{}, store.AgesHead{}
	p.EmptySinceMS = 0
	return tx.SetPolicy(h, p)
}

// RestoreQueue gives h the scheduled entries and the compaction of s.
func RestoreQueue(tx *store.Tx, h *store.Head, s *rdb.Stream) error {
	h.Sched.Last = s.Tickets
	for _, e := range s.Scheduled {
		one, err := protocol.DecodeScheduled(e.Record)
		if err == nil {
			err = entries.Schedule(tx, h, e.Ticket, one)
		}
		if err != nil {
			return err
		}
	}
	return retention.CompactBy(tx, h, string(s.Compact))
}

// RestoreGroup adds a group to h, with its consumers and its pending entries. A payload may
// come from a clock that is ahead: no time in the group is later than that of the record.
func RestoreGroup(tx *store.Tx, h *store.Head, from *rdb.Group) error {
	g := tx.CreateGroup(h, from.Name, from.Delivered, from.EntriesRead)
	policy, turns, _ := groups.RestoredPolicy(from) // Restorable has checked it
	policy.DeadLetter = ""                          // see DropDeadLetter
	if err := tx.SetRetry(h, g, policy); err != nil {
		return err
	}
	members := make([]*store.Consumer, len(from.Consumers))
	for i, c := range from.Consumers {
		m, err := RestoreConsumer(tx, h, g, c)
		if err != nil {
			return err
		}
		members[i] = m
	}
	if err := RestorePending(tx, h, g, from, members, turns); err != nil {
		return err
	}
	RestoreGroupCounts(tx, h, g, from)
	return nil
}

// RestoreConsumer adds a consumer to g. None of its times is later than that of the Raft record.
func RestoreConsumer(tx *store.Tx, h *store.Head, g *store.Group, from rdb.Consumer) (*store.Consumer, error) {
	c, err := tx.CreateConsumer(h, g, from.Name)
	if err != nil {
		return nil, err
	}
	c.SeenMS, c.ActiveMS = min(from.SeenMS, tx.NowMS), min(from.ActiveMS, tx.NowMS)
	return c, nil
}

// RestorePending adds the pending and parked entries of from to g. members are the consumers of from.
func RestorePending(tx *store.Tx, h *store.Head, g *store.Group, from *rdb.Group, members []*store.Consumer, turns map[streamid.ID]protocol.Turn) error {
	for _, e := range from.Pending {
		p := store.PendingEntry{Time: uint64(min(e.DeliveredMS, tx.NowMS)), Deliveries: e.Deliveries}
		if tx.Mirroring { // a copy rests, so its clock has time to catch up
			p.Time = uint64(e.DeliveredMS)
		}
		var owner *store.Consumer
		if e.Owner == rdb.Nobody {
			p.Time, p.Turn = e.Place, turns[e.ID]
			p.Turn = g.Retry.Renew(p)
			g.Released = max(g.Released, e.Place+1)
		} else {
			owner = members[e.Owner]
		}
		if p.State == protocol.TurnUnfiltered {
			if err := groups.RestoreUnfiltered(tx, h, g); err != nil {
				return err
			}
		}
		if err := tx.AddPending(h, g, e.ID, owner, p); err != nil {
			return err
		}
	}
	return restoreOrder(tx, h, g, from)
}

// DropDeadLetter takes DEAD-LETTER from a group of a stream that COPY has made. Nobody has checked whether the user may write
// to that stream. Spent entries stay pending until the option is set again.
func DropDeadLetter(tx *store.Tx, h *store.Head, name []byte) error {
	g, err := tx.Group(h, name)
	if err != nil {
		return err
	}
	p := *g.Retry
	p.DeadLetter = ""
	return groups.ChangeRetry(tx, h, g, &p)
}

// AddToGroup adds the consumers and the pending and parked entries of from to its group, which it creates if needed.
func AddToGroup(tx *store.Tx, h *store.Head, from *rdb.Group) error {
	g, err := tx.Group(h, from.Name)
	if err != nil {
		return err
	}
	if g == nil {
		return RestoreGroup(tx, h, from)
	}
	members := make([]*store.Consumer, len(from.Consumers))
	for i, c := range from.Consumers {
		if members[i], err = tx.Consumer(h, g, c.Name); err == nil && members[i] == nil {
			members[i], err = RestoreConsumer(tx, h, g, c)
		} else if err == nil && tx.Mirroring {
			members[i].SeenMS, members[i].ActiveMS = min(c.SeenMS, tx.NowMS), min(c.ActiveMS, tx.NowMS)
			tx.ChangedConsumer(h, g, members[i])
		}
		if err != nil {
			return err
		}
	}
	// A piece numbers its own consumers and released entries.
	_, turns, _ := groups.RestoredPolicy(from)
	for i := range from.Pending {
		e := &from.Pending[i]
		if !tx.Mirroring { // a StatePage has the places of the whole group
			e.Place += g.Released
		}
		if t := turns[e.ID]; t.Owner > 0 && t.Owner <= uint64(len(members)) {
			t.Owner = members[t.Owner-1].CID
			turns[e.ID] = t
		}
	}
	tx.ChangedGroup(h, g)
	return RestorePending(tx, h, g, from, members, turns)
}
