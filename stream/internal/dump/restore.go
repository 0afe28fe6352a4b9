package dump

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

var errRestoreRecords = resp.Err(fmt.Sprintf("ERR the stream has more than %d entries and pending entries, too many for one RESTORE", keyspace.MaxRestoreRecords))

// CheckRestored refuses a stream that commands could not have made, or that is too many records for one step.
func CheckRestored(s *rdb.Stream) *resp.Value {
	if !Restorable(s) {
		return &keyspace.ErrRestoreFormat
	}
	if RestoredRecords(s) > keyspace.MaxRestoreRecords {
		return &errRestoreRecords
	}
	if len(s.Groups) > store.MaxGroups {
		return &store.ErrManyGroups
	}
	for i := range s.Chunks {
		for _, e := range s.Chunks[i].Entries {
			if len(groups.WithoutLetterFields(e.Words)) > 2*protocol.MaxEntryFields {
				return &protocol.ErrEntryFields
			}
		}
	}
	for i := range s.Groups {
		refusal := command.CheckGroupNames(s.Groups[i].Name)
		for _, c := range s.Groups[i].Consumers {
			if refusal == nil {
				refusal = command.CheckGroupNames(c.Name)
			}
		}
		if refusal != nil {
			return refusal
		}
	}
	return nil
}

// RestoredRecords returns the number of records that s becomes.
func RestoredRecords(s *rdb.Stream) int {
	n := len(s.Chunks) + 2*len(s.Scheduled)
	for i := range s.Chunks {
		n += len(s.Chunks[i].Entries)
	}
	for i := range s.Groups {
		n += 1 + 2*len(s.Groups[i].Consumers) + 3*len(s.Groups[i].Pending)
		if o := s.Groups[i].Order; o != nil {
			n += 2*len(s.Groups[i].Pending) + 3*len(o.Parked)
		}
	}
	if s.IDMP != nil {
		for i := range s.IDMP.Producers {
			n += 1 + 3*len(s.IDMP.Producers[i].IIDs)
		}
	}
	return n
}

// Restorable reports whether the policies and the idempotent IDs of s keep the bounds that commands keep.
func Restorable(s *rdb.Stream) bool {
	if own, ok := protocol.ParseRules(s.Policy); !ok || own.HasLocal() || !restorableQueue(s) {
		return false
	}
	m := s.IDMP
	if m == nil {
		return true
	}
	if m.Seconds < protocol.MinIDMPSeconds || m.Seconds > protocol.MaxIDMPSeconds || m.MaxSize < protocol.MinIDMPSize || m.MaxSize > protocol.MaxIDMPSize {
		return false
	}
	for _, p := range m.Producers {
		if len(p.Name) == 0 || uint64(len(p.IIDs)) > m.MaxSize {
			return false
		}
		for _, iid := range p.IIDs {
			if len(iid.Text) == 0 {
				return false
			}
		}
	}
	return true
}

// AdmitRestored serves as keyspace.Restorer.Admit.
func AdmitRestored(tx *store.Tx, name []byte, s *rdb.Stream, checked *resp.Value) (refusal *resp.Value, err error) {
	if tx.InScript && tx.Level < level.Four && hasLimits(s) { // the script may store the refusal, and level 3 cannot read limits
		checked = &keyspace.ErrRestoreFormat
	}
	if groups.LacksLevelFor(tx, s) || entries.LacksLevelForZones(tx, s) {
		checked = &keyspace.ErrRestoreFormat
	}
	if refusal = checked; refusal == nil {
		if tx.Level < level.Three && hasOrdered(s) {
			return &groups.ErrOrderedLevel, nil
		}
		if tx.Level < level.Four && hasLimits(s) {
			return &groups.ErrLimitLevel, nil
		}
		own, _ := protocol.ParseRules(s.Policy) // restorable has checked it
		refusal, err = retention.RefuseCompacted(tx, name, string(s.Compact), &store.Policy{Own: own})
	}
	if err == nil && !tx.Mirroring { // a mirror must be able to copy all that its source has taken
		err = tx.StepUnanswered(FiltersCost(s))
	}
	return refusal, err
}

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

// RestoreCounts gives h the numbers of s that do not follow from its entries, options and items.
func RestoreCounts(tx *store.Tx, h *store.Head, s *rdb.Stream) {
	h.Fence = s.Fence
	SetCounts(tx, h, s.Counts)
	if s.IDMP != nil {
		h.IDMP.Added, h.IDMP.Duplicates = s.IDMP.Added, s.IDMP.Duplicates
	}
	tx.Dirty(h)
}

// RestoreGroupCounts is RestoreCounts for a group.
func RestoreGroupCounts(tx *store.Tx, h *store.Head, g *store.Group, from *rdb.Group) {
	if p := g.Retry; p != nil {
		counts, _, _ := groups.RestoredPolicy(from) // the caller has checked it
		p.Redeliveries, p.DeadLetters, p.DeadRun = counts.Redeliveries, counts.DeadLetters, counts.DeadRun
	}
	setGroupCounts(tx, h, g, from.Counts)
	tx.ChangedGroup(h, g)
}

// EndsOf returns the deadlines of the entries of s.
func EndsOf(s *rdb.Stream) map[streamid.ID]int64 {
	ends := make(map[streamid.ID]int64, len(s.Ends))
	for _, e := range s.Ends {
		ends[e.ID] = e.AtMS
	}
	return ends
}

// RestorePolicy gives h its own rules after restoreChunk, which notes no sizes and no ages.
func RestorePolicy(tx *store.Tx, h *store.Head, own protocol.RuleSet) error {
	p := h.Policy // of stream-policies
	if p == nil {
		p = &store.Policy{}
	}
	p.Own, p.Sizes, p.Ages, p.Local.Ages = own, store.SizesHead{}, store.AgesHead{}, store.AgesHead{}
	return tx.SetPolicy(h, p)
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

// RestoreGroup adds a group to h, with its consumers and its pending entries. A payload may
// come from a clock that is ahead: no time in the group is later than that of the record.
func RestoreGroup(tx *store.Tx, h *store.Head, from *rdb.Group) error {
	g := tx.CreateGroup(h, from.Name, from.Delivered, from.EntriesRead)
	policy, turns, _ := groups.RestoredPolicy(from) // restorable has checked it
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

// RestoreIDMP adds idempotent IDs to h. A payload does not say when each was recorded.
// Therefore the time in the ID of its entry is taken, which came from the clock, as in Redis.
func RestoreIDMP(tx *store.Tx, h *store.Head, from *rdb.IDMP) error {
	if from == nil {
		return nil
	}
	m := &h.IDMP
	m.Seconds, m.MaxSize, m.Duplicates = from.Seconds, from.MaxSize, from.Duplicates
	for _, t := range TokensOf(from) {
		recordedMS := int64(min(t.Entry.MS, uint64(max(tx.NowMS, 0))))
		if _, err := entries.AddIID(tx, h, t.PID, t.Text, t.Entry, recordedMS); err != nil {
			return err
		}
	}
	m.Added = from.Added
	return nil
}

// TokensOf returns the idempotent IDs of all producers, in the order of their entries.
func TokensOf(from *rdb.IDMP) (all []Token) {
	for _, p := range from.Producers {
		for _, iid := range p.IIDs {
			all = append(all, Token{p.Name, iid})
		}
	}
	slices.SortStableFunc(all, func(a, b Token) int { return a.Entry.Compare(b.Entry) })
	return all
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

// RestoreTail is restoreChunk for a stream that may get further chunks.
func RestoreTail(tx *store.Tx, h *store.Head, c *rdb.Chunk, ends map[streamid.ID]int64) error {
	if h.Chunks == 0 {
		h.First = c.Entries[0].ID
	} else if err := tx.PutChunk(h, &h.Tail); err != nil {
		return err
	}
	h.Chunks++
	return restoreChunk(tx, h, c, true, ends)
}

var ErrRestoreTaken = resp.Err("BUSYKEY the key exists; only REPLACE overwrites it")
