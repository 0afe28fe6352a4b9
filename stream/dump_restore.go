package streams

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

var errRestoreRecords = resp.Err(fmt.Sprintf("ERR the stream has more than %d entries and pending entries, too many for one RESTORE", keyspace.MaxRestoreRecords))

// checkRestoredStream refuses a stream that commands could not have made, or that is too many records for one step.
func checkRestoredStream(s *rdb.Stream) *resp.Value {
	if !restorable(s) {
		return &keyspace.ErrRestoreFormat
	}
	if restoredRecords(s) > keyspace.MaxRestoreRecords {
		return &errRestoreRecords
	}
	if len(s.Groups) > maxGroups {
		return &errManyGroups
	}
	for i := range s.Chunks {
		for _, e := range s.Chunks[i].Entries {
			if len(ownWords(e.Words)) > 2*maxEntryFields {
				return &errEntryFields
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

// restoredRecords returns the number of records that s becomes.
func restoredRecords(s *rdb.Stream) int {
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

// restorable reports whether the policies and the idempotent IDs of s keep the bounds that commands keep.
func restorable(s *rdb.Stream) bool {
	if own, ok := parseRules(s.Policy); !ok || own.hasLocal() || !restorableQueue(s) {
		return false
	}
	m := s.IDMP
	if m == nil {
		return true
	}
	if m.Seconds < MinIDMPSeconds || m.Seconds > MaxIDMPSeconds || m.MaxSize < MinIDMPSize || m.MaxSize > MaxIDMPSize {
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

// admitRestored serves as keyspace.Restorer.Admit.
func (tx *Tx) admitRestored(name []byte, s *rdb.Stream, checked *resp.Value) (refusal *resp.Value, err error) {
	if tx.InScript && tx.Level < level.Four && hasLimits(s) { // the script may store the refusal, and level 3 cannot read limits
		checked = &keyspace.ErrRestoreFormat
	}
	if tx.lacksLevelFor(s) || tx.lacksLevelForZones(s) {
		checked = &keyspace.ErrRestoreFormat
	}
	if refusal = checked; refusal == nil {
		if tx.Level < level.Three && hasOrdered(s) {
			return &errOrderedLevel, nil
		}
		if tx.Level < level.Four && hasLimits(s) {
			return &errLimitLevel, nil
		}
		own, _ := parseRules(s.Policy) // restorable has checked it
		refusal, err = tx.refuseCompacted(name, string(s.Compact), &policy{own: own})
	}
	if err == nil && !tx.mirroring { // a mirror must be able to copy all that its source has taken
		err = tx.StepUnanswered(filtersCost(s))
	}
	return refusal, err
}

// restoreStream creates the stream s at name, which must be missing. A zero expireAtMS means
// no deadline.
func (tx *Tx) restoreStream(name []byte, s *rdb.Stream, expireAtMS int64) error {
	h, err := tx.createStream(name)
	if err != nil {
		return err
	}
	tx.TouchKey(&h.Key)
	h.Length, h.Added = s.Length, s.Added
	h.Last, h.MaxDeleted, h.First = ID(s.Last), ID(s.MaxDeleted), ID(s.First())
	h.Chunks = uint64(len(s.Chunks))
	ends := endsOf(s)
	for i := range s.Chunks {
		if err := tx.restoreChunk(h, &s.Chunks[i], i == len(s.Chunks)-1, ends); err != nil {
			return err
		}
	}
	if own, _ := parseRules(s.Policy); own != (ruleSet{}) || h.policy != nil {
		if err := tx.restorePolicy(h, own); err != nil {
			return err
		}
	}
	if s.Policy != nil {
		tx.noteGaps(h)
	}
	for i := range s.Groups {
		if err := tx.restoreGroup(h, &s.Groups[i]); err != nil {
			return err
		}
	}
	err = keyspace.FirstError(tx.restoreQueue(h, s), tx.restoreIDMP(h, s.IDMP), tx.SetDeadline(&h.Key, expireAtMS))
	tx.restoreCounts(h, s)
	return err
}

// restoreCounts gives h the numbers of s that do not follow from its entries, options and items.
func (tx *Tx) restoreCounts(h *Head, s *rdb.Stream) {
	h.Fence = s.Fence
	tx.setCounts(h, s.Counts)
	if s.IDMP != nil {
		h.IDMP.Added, h.IDMP.Duplicates = s.IDMP.Added, s.IDMP.Duplicates
	}
	tx.dirty(h)
}

// restoreGroupCounts is restoreCounts for a group.
func (tx *Tx) restoreGroupCounts(h *Head, g *group, from *rdb.Group) {
	if p := g.retry; p != nil {
		counts, _, _ := restoredPolicy(from) // the caller has checked it
		p.redeliveries, p.deadLetters, p.deadRun = counts.redeliveries, counts.deadLetters, counts.deadRun
	}
	tx.setGroupCounts(h, g, from.Counts)
	tx.changedGroup(h, g)
}

// endsOf returns the deadlines of the entries of s.
func endsOf(s *rdb.Stream) map[ID]int64 {
	ends := make(map[ID]int64, len(s.Ends))
	for _, e := range s.Ends {
		ends[ID(e.ID)] = e.AtMS
	}
	return ends
}

// restorePolicy gives h its own rules after restoreChunk, which notes no sizes and no ages.
func (tx *Tx) restorePolicy(h *Head, own ruleSet) error {
	p := h.policy // of stream-policies
	if p == nil {
		p = &policy{}
	}
	p.own, p.sizes, p.ages, p.local.ages = own, sizesHead{}, agesHead{}, agesHead{}
	return tx.setPolicy(h, p)
}

// restoreChunk adds a chunk and its entries to the end of h. The last chunk becomes the tail
// in the head; the others have records. ends are the deadlines of entries.
func (tx *Tx) restoreChunk(h *Head, from *rdb.Chunk, last bool, ends map[ID]int64) error {
	fields := make([][]byte, 2*len(from.Fields))
	for i, f := range from.Fields {
		fields[2*i] = f
	}
	live := uint64(len(from.Entries))
	n := chunk{
		First: ID(from.ID), Last: ID(from.Last), Total: live + from.Deleted, Live: live,
		Bytes: uint64(from.Bytes), Fields: hashFields(fields),
	}
	n.counted = tx.Level >= level.ChunksCountDeletions && live > 0 && from.Entries[0].ID == from.ID
	for _, e := range from.Entries {
		if _, err := tx.storeEntry(h, ID(e.ID), e.Words, ends[ID(e.ID)]); err != nil {
			return err
		}
		h.LastEntry = ID(e.ID)
	}
	if last {
		h.Tail = n
		return nil
	}
	return tx.putChunk(h, &n)
}

// restoreGroup adds a group to h, with its consumers and its pending entries. A payload may
// come from a clock that is ahead: no time in the group is later than that of the record.
func (tx *Tx) restoreGroup(h *Head, from *rdb.Group) error {
	g := tx.createGroup(h, from.Name, ID(from.Delivered), from.EntriesRead)
	policy, turns, _ := restoredPolicy(from) // restorable has checked it
	policy.deadLetter = ""                   // see dropDeadLetter
	if err := tx.setRetry(h, g, policy); err != nil {
		return err
	}
	members := make([]*consumer, len(from.Consumers))
	for i, c := range from.Consumers {
		m, err := tx.restoreConsumer(h, g, c)
		if err != nil {
			return err
		}
		members[i] = m
	}
	if err := tx.restorePending(h, g, from, members, turns); err != nil {
		return err
	}
	tx.restoreGroupCounts(h, g, from)
	return nil
}

func (tx *Tx) restoreConsumer(h *Head, g *group, from rdb.Consumer) (*consumer, error) {
	c, err := tx.createConsumer(h, g, from.Name)
	if err != nil {
		return nil, err
	}
	c.seenMS, c.activeMS = min(from.SeenMS, tx.NowMS), min(from.ActiveMS, tx.NowMS)
	return c, nil
}

// restorePending adds the pending and parked entries of from to g. members are the consumers of from.
func (tx *Tx) restorePending(h *Head, g *group, from *rdb.Group, members []*consumer, turns map[ID]turn) error {
	for _, e := range from.Pending {
		p := pendingEntry{time: uint64(min(e.DeliveredMS, tx.NowMS)), deliveries: e.Deliveries}
		if tx.mirroring { // a copy rests, so its clock has time to catch up
			p.time = uint64(e.DeliveredMS)
		}
		var owner *consumer
		if e.Owner == rdb.Nobody {
			p.time, p.turn = e.Place, turns[ID(e.ID)]
			p.turn = g.retry.renew(p)
			g.released = max(g.released, e.Place+1)
		} else {
			owner = members[e.Owner]
		}
		if p.state == turnUnfiltered {
			if err := tx.restoreUnfiltered(h, g); err != nil {
				return err
			}
		}
		if err := tx.addPending(h, g, ID(e.ID), owner, p); err != nil {
			return err
		}
	}
	return tx.restoreOrder(h, g, from)
}

// restoreIDMP adds idempotent IDs to h. A payload does not say when each was recorded.
// Therefore the time in the ID of its entry is taken, which came from the clock, as in Redis.
func (tx *Tx) restoreIDMP(h *Head, from *rdb.IDMP) error {
	if from == nil {
		return nil
	}
	m := &h.IDMP
	m.Seconds, m.MaxSize, m.Duplicates = from.Seconds, from.MaxSize, from.Duplicates
	for _, t := range tokensOf(from) {
		recordedMS := int64(min(t.Entry.MS, uint64(max(tx.NowMS, 0))))
		if _, err := tx.addIID(h, t.pid, t.Text, ID(t.Entry), recordedMS); err != nil {
			return err
		}
	}
	m.Added = from.Added
	return nil
}

// tokensOf returns the idempotent IDs of all producers, in the order of their entries.
func tokensOf(from *rdb.IDMP) (all []token) {
	for _, p := range from.Producers {
		for _, iid := range p.IIDs {
			all = append(all, token{p.Name, iid})
		}
	}
	slices.SortStableFunc(all, func(a, b token) int { return ID(a.Entry).Compare(ID(b.Entry)) })
	return all
}

// Load creates a stream of any size, with only the features of Redis, at a name that is missing.
func (tx *Tx) Load(k *rdb.Key) error {
	empty := *k.Stream
	empty.Chunks = nil
	if err := tx.restoreStream(k.Name, &empty, k.ExpireAtMS); err != nil {
		return err
	}
	h, err := tx.loadHead(k.Name)
	if err != nil {
		return err
	}
	for c := range k.Chunks {
		if err := tx.restoreTail(h, c, nil); err != nil {
			return err
		}
	}
	return nil
}

// restoreTail is restoreChunk for a stream that may get further chunks.
func (tx *Tx) restoreTail(h *Head, c *rdb.Chunk, ends map[ID]int64) error {
	if h.Chunks == 0 {
		h.First = ID(c.Entries[0].ID)
	} else if err := tx.putChunk(h, &h.Tail); err != nil {
		return err
	}
	h.Chunks++
	return tx.restoreChunk(h, c, true, ends)
}
