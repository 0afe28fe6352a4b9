package inspect

import (
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"

	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A stream stores many facts twice, so that commands need not scan: counts and bounds in its head, chunks beside its
// entries, and two indexes beside its pending entries. A bug that lets them drift apart may show only much later, and all
// replicas have it alike. The consistency check finds such a bug at once. Tests run it, and so does the deep verification of a backup.
//
// The check trusts no count, bound or cache. state.Check reads all records of a shard in the order of their keys, and
// hands those of each stream to a valueCheck. That works in two phases, because the order of keys is not the order of
// dependence: for example, consumers (kind 'c') come before their group (kind 'g').
//
//  1. Add decodes each record, and collects its facts.
//  2. Finish computes the counts and bounds again, and returns the first one that differs from the stored one.
//
// For example, suppose that XACK had removed the run at 1-0, but had forgotten its key in the order of claims:
//
//	record                     Add collects
//	group g, with pending=1    the group
//	run 2-0, by ID             one run, with one entry
//	run 2-0, by owner          its owner
//	run 1-0, order of claims   a place for the run at 1-0
//	run 2-0, order of claims   a place for the run at 2-0
//
// The count of pending entries is right. But Finish finds two places for one run, and reports that with the group's name.
// Some records of streams are system keys, which lie apart from their stream: cleanups, manifests and garbage. A Check
// collects those for the whole shard, and compares them with the streams at the end (check_cold.go).
//
// The family has three more parts, which also only read:
//
//   - print.go describes each key and record in words, for the dump tool, for tests and for errors.
//   - size.go measures or estimates the bytes of a stream for MEMORY USAGE.
//   - census.go lists streams and groups for metrics, in steps of about CensusStep records.
//
// The code relies on these invariants:
//
//   - Each kind of record has a case in valueCheck.Add, in store.PrintValueKey and in PrintValueRecord.
//   - The check and the printer use the decoders of the commands, so there is no second description of a format.
//   - The check never reads the bucket. It compares cold entries only with their manifest and their chunks.

// Check is the consistency check of the system keys that streams keep in a shard.
type Check struct {
	firstSlot uint16
	tier      tierCheck
	cleanups  map[string]bool // the cleanup keys
	unclean   [][]byte        // the cleanup keys that there must be
}

// NewCheck returns the Check of a shard.
func NewCheck(firstSlot uint16) *Check {
	return &Check{firstSlot: firstSlot, tier: newTierCheck(), cleanups: make(map[string]bool)}
}

// Add takes a system key with one of the tags of [SystemRecords].
func (c *Check) Add(key, value []byte) error {
	if key[4] != kv.SystemCleanup {
		return c.tier.add(key, value)
	}
	c.cleanups[string(key)] = true
	return nil
}

// AddValue takes the finished check of a value of any type.
func (c *Check) AddValue(checker keyspace.Checker) {
	v, ok := checker.(*valueCheck)
	if !ok {
		return
	}
	for _, g := range v.groups {
		if g.group != nil && len(g.group.Leftovers) > 0 {
			c.unclean = append(c.unclean, store.CleanupKey(kv.SectionSlot(c.firstSlot, kv.Slot(v.head.Name)), v.head.Name, g.group.Name))
		}
	}
	if v.head.Tier != nil {
		c.tier.streams = append(c.tier.streams, v.cold)
	}
}

// Finish compares the system keys with the streams and with the record of the shard.
func (c *Check) Finish(sys *keyspace.System) error {
	if uint64(len(c.cleanups)) != sys.Cleanups {
		return fmt.Errorf("stream: the shard counts %d cleanups and has %d", sys.Cleanups, len(c.cleanups))
	}
	for _, key := range c.unclean {
		if !c.cleanups[string(key)] {
			return fmt.Errorf("stream: %s is missing", store.PrintKey(key))
		}
	}
	return c.tier.finish(sys, c.firstSlot)
}

// valueCheck collects the records of one stream. It implements keyspace.Checker.
type valueCheck struct {
	head *store.Head

	stored entriesCheck
	cold   coldStream
	ends   map[store.EntryEnd]bool // the deadlines in the entries, and whether they have a key
	keys   []store.EntryEnd        // the keys of deadlines
	chunks []store.Chunk           // all but the last, which is in the head
	iids   map[byte]uint64         // number of records about idempotent IDs, by kind
	byPID  uint64                  // sum of the producers' counts of idempotent IDs
	groups map[uint64]*groupCheck  // by number

	retries []string // names of the groups that have a key for a retry policy

	sched  entries.SchedCheck
	newest uint64            // keys for compaction
	layout *partition.Layout // nil: there was none
}

// groupCheck collects the keys of one group. They may come before the record of the group.
type groupCheck struct {
	group   *store.Group                       // nil before its record
	members map[uint64]*store.Consumer         // by number
	names   map[string]uint64                  // number by name
	runs    map[streamid.ID]store.PendingEntry // by their starts
	pending map[streamid.ID]store.PendingEntry // all entries of the runs
	last    streamid.ID                        // the last of them
	owned   map[streamid.ID]uint64             // the owner of each run, from the index of owners
	due     map[streamid.ID]uint64             // the place of each run, from the order of claims
	owns    map[uint64]map[streamid.ID]bool    // the entries of each owner
	order   orderCheck
}

func NewValueCheck(h *store.Head) *valueCheck {
	return &valueCheck{head: h, cold: coldStream{head: h}, iids: make(map[byte]uint64), ends: make(map[store.EntryEnd]bool), groups: make(map[uint64]*groupCheck)}
}

// of returns the groupCheck with this number, which it creates if necessary.
func (c *valueCheck) of(gid uint64) *groupCheck {
	g := c.groups[gid]
	if g == nil {
		g = &groupCheck{
			members: make(map[uint64]*store.Consumer), names: make(map[string]uint64), runs: make(map[streamid.ID]store.PendingEntry), pending: make(map[streamid.ID]store.PendingEntry),
			owned: make(map[streamid.ID]uint64), due: make(map[streamid.ID]uint64), owns: make(map[uint64]map[streamid.ID]bool),
		}
		c.groups[gid] = g
	}
	return g
}

// groupKeyBytes is the number of bytes after the kind in the keys of a group's parts. They
// begin with the number of the group. A store.KindName key goes on with a name.
var groupKeyBytes = map[byte]int{
	store.KindName: 8, store.KindConsumer: 16, store.KindPending: 8 + streamid.Size, store.KindOwned: 16 + streamid.Size, store.KindDue: 16 + streamid.Size,
}

// Add takes one record: the kind in its key, the rest of the key, and the value.
func (c *valueCheck) Add(kind byte, rest, value []byte) (err error) {
	if fixed, ok := groupKeyBytes[kind]; ok {
		if len(rest) < fixed || len(rest) > fixed && kind != store.KindName {
			return fmt.Errorf("stream: %d bytes after the kind", len(rest))
		}
		return c.of(binary.BigEndian.Uint64(rest)).add(kind, rest[8:], value)
	}
	switch kind {
	case store.KindEntry:
		err = c.stored.addBlock(rest, value)
	case store.KindHoles:
		err = c.stored.addHoles(rest, value)
	case store.KindGaps:
		err = c.addGaps(rest, value)
	case store.KindEnd:
		e, ok := store.EndOfKey(rest)
		if !ok {
			return fmt.Errorf("stream: %d bytes after the kind", len(rest))
		}
		c.keys = append(c.keys, e)
	case store.KindChunk:
		if len(rest) != streamid.Size {
			return fmt.Errorf("stream: %d bytes after the kind", len(rest))
		}
		var n store.Chunk
		n, err = store.DecodeChunk(store.IDOfKey(rest), value)
		c.chunks = append(c.chunks, n)
	case store.KindIID, store.KindIIDOrder, store.KindIIDAge, store.KindProducer:
		c.iids[kind]++
		if _, err = entries.PrintIDMPRecord(c.head, kind, value); err == nil && kind == store.KindProducer {
			var p entries.Producer
			p, err = entries.DecodeProducer(c.head, value)
			c.byPID += p.Count
		}
	case store.KindScheduled, store.KindRepeating:
		err = c.sched.Add(kind, rest, value)
	case store.KindNewest:
		c.newest++
		_, err = protocol.StoredID(value)
	case store.KindOrder:
		err = c.addOrder(rest, value)
	case store.KindLayout:
		c.layout, err = partition.DecodeLayout(value)
	case store.KindRetry:
		c.retries = append(c.retries, string(rest))
	case store.KindGroup:
		var g *store.Group
		if g, err = store.DecodeGroup(rest, value); err == nil {
			c.of(g.GID).group = g
		}
	}
	return err
}

// add takes one key of the group: its kind, the rest after the group's number, and the
// value.
func (g *groupCheck) add(kind byte, rest, value []byte) (err error) {
	switch kind {
	case store.KindName:
		if len(value) != 8 {
			return fmt.Errorf("stream: %d bytes as the number of a consumer", len(value))
		}
		g.names[string(rest)] = binary.BigEndian.Uint64(value)
	case store.KindConsumer:
		var m *store.Consumer
		if m, err = store.DecodeConsumer(value); err == nil {
			g.members[binary.BigEndian.Uint64(rest)] = m
		}
	case store.KindPending:
		err = g.addRun(store.IDOfKey(rest), value)
	case store.KindOwned:
		start := store.IDOfKey(rest)
		if _, twice := g.owned[start]; twice {
			return fmt.Errorf("stream: the run has two owners")
		}
		g.owned[start] = binary.BigEndian.Uint64(rest)
	case store.KindDue:
		start := store.IDOfKey(rest)
		if _, twice := g.due[start]; twice {
			return fmt.Errorf("stream: the run has two places in the order of claims")
		}
		g.due[start] = store.DueOfKey(rest)
	}
	return err
}

// addRun takes the run that starts at start. All runs before have been added.
func (g *groupCheck) addRun(start streamid.ID, value []byte) error {
	var r store.Run
	if err := r.Decode(start, value); err != nil {
		return err
	}
	if len(g.pending) > 0 && !g.last.Less(start) {
		return fmt.Errorf("stream: the run before has an entry at %v", g.last)
	}
	g.runs[start] = r.PendingEntry
	for _, id := range r.IDs {
		g.pending[id] = r.PendingEntry
		g.last = id
	}
	if g.owns[r.CID] == nil {
		g.owns[r.CID] = make(map[streamid.ID]bool)
	}
	for _, id := range r.IDs {
		g.owns[r.CID][id] = true
	}
	return nil
}

// Finish verifies the value once all its records are added.
func (c *valueCheck) Finish() error {
	h := c.head
	err := keyspace.Findings{}
	c.stored.finish(&err, h)
	length, first, last := uint64(0), streamid.ID{}, streamid.ID{}
	for e := range c.stored.live(h) {
		if length == 0 {
			first = e.ID
		}
		if e.AtMS != 0 {
			c.ends[e] = false
		}
		length, last = length+1, e.ID
	}
	if h.HasCold() { // coldStream.checkRows verifies the ends that are cold
		if length == 0 {
			last = streamid.Lesser(h.LastEntry, h.Tier.Last)
		}
		length, first = length+h.Tier.Entries, streamid.Lesser(h.First, h.Tier.Last)
	}
	err.Count("entries", h.Length, length)
	err.That(h.First == first, "first entry %v, not %v", h.First, first)
	err.That(h.LastEntry == last, "last entry %v, not %v", h.LastEntry, last)
	c.checkChunks(&err)
	c.checkCold(&err)
	c.checkSpared(&err)
	err.Count("deadlines of entries", h.Ends.Count, uint64(len(c.keys)))
	for _, e := range c.keys {
		err.That(h.Ends.First.AtMS < e.AtMS || h.Ends.First.AtMS == e.AtMS && !e.ID.Less(h.Ends.First.ID), "a deadline is before the first, %v", h.Ends.First)
		c.ends[e] = true
	}
	for e, found := range c.ends {
		err.That(found, "the deadline %v has no key", e)
	}
	err.Count("idempotent IDs", h.IDMP.IIDs, c.iids[store.KindIID])
	err.Count("idempotent IDs of producers", h.IDMP.IIDs, c.byPID)
	err.Count("idempotent IDs in order", h.IDMP.IIDs, c.iids[store.KindIIDOrder])
	err.Count("idempotent IDs by age", h.IDMP.IIDs, c.iids[store.KindIIDAge])
	err.Count("producers", h.IDMP.PIDs, c.iids[store.KindProducer])
	err.That(!h.Last.Less(h.LastEntry), "greatest ID %v is below the last entry %v", h.Last, h.LastEntry)
	err.Count("groups", h.GroupCount, uint64(len(c.groups)))
	c.checkRetries(&err)
	c.checkPartitioned(&err)
	c.sched.Finish(&err, h)
	err.Count("keys for compaction", h.Compaction.Keys, c.newest)
	pending := uint64(0)
	for gid, g := range c.groups {
		err.That(gid < h.NextGID, "group number %d is not below the next, %d", gid, h.NextGID)
		err.That(g.group != nil, "keys of group number %d without a group", gid)
		if err.First == nil {
			err.First = g.finish()
		}
		pending += uint64(len(g.pending))
	}
	err.Count("pending entries of all groups", h.Pending, pending)
	return err.First
}

// checkChunks verifies that each entry is in the one chunk that covers it.
func (c *valueCheck) checkChunks(err *keyspace.Findings) {
	h := c.head
	if h.Chunks > 0 {
		c.chunks = append(c.chunks, h.Tail)
	} else {
		err.That(h.Tail == store.Chunk{}, "there is a last chunk, but the count of chunks is 0")
	}
	err.Count("chunks", h.Chunks, uint64(len(c.chunks)))
	next, stop := iter.Pull(c.stored.live(h))
	defer stop()
	e, more := next()
	for i, n := range c.chunks {
		first, live := e.ID, 0
		for ; more && !n.Last.Less(e.ID); e, more = next() {
			live++
		}
		if h.IsCold(n.First) {
			c.cold.chunks = append(c.cold.chunks, n)
			err.That(n.Live > 0 && live == 0, "the cold chunk %v has %d live entries, and %d stored ones", n.First, n.Live, live)
		} else {
			err.That(live > 0 || h.DeadTail(), "chunk %v has no entries", n.First)
			err.Count("entries of a chunk", n.Live, uint64(live))
		}
		err.That(live == 0 || !first.Less(n.First), "entry before chunk %v", n.First)
		err.That(n.Live <= n.Total, "chunk %v has %d live entries of %d", n.First, n.Live, n.Total)
		err.That(i == 0 || c.chunks[i-1].Last.Less(n.First), "chunk %v overlaps the one before", n.First)
	}
	err.That(!more, "the entries from %v on are in no chunk", e.ID)
	if h.Policy != nil {
		size := uint64(0)
		for i := range c.chunks {
			size += h.SizeOf(&c.chunks[i])
		}
		err.Count("bytes", h.Policy.Sizes.Bytes, size)
	}
}

// finish verifies the group once all records of the value are added.
func (g *groupCheck) finish() error {
	gr := g.group
	err := keyspace.Findings{}
	all := gr.Pending + gr.LeftoverCount()
	err.Count("pending entries", all, uint64(len(g.pending)))
	err.Count("places in the order of claims", uint64(len(g.runs)), uint64(len(g.due)))
	g.checkLeftovers(&err)
	err.Count("consumers", gr.Consumers, uint64(len(g.members)))
	err.Count("names of consumers", gr.Consumers, uint64(len(g.names)))
	err.That(gr.Loose < keyspace.MaxLoose, "%d deletions since the bounds were exact", gr.Loose)
	for id, p := range g.pending {
		err.That(!id.Less(gr.MinPending) && !gr.MaxPending.Less(id), "%v is outside %v…%v", id, gr.MinPending, gr.MaxPending)
		err.That(p.CID != 0 || p.Time < gr.Released, "%v was released as number %d of %d", id, p.Time, gr.Released)
	}
	g.checkRuns(&err)
	g.checkOrder(&err)
	g.checkLimits(&err)
	for cid := range g.owns {
		_, left := gr.FindLeftover(cid)
		err.That(left || cid == 0 || g.members[cid] != nil, "consumer %d owns entries and does not exist", cid)
	}
	for cid, m := range g.members {
		err.That(m.CID == cid && g.names[string(m.Name)] == cid, "consumer %d is %d, or its name's %d", cid, m.CID, g.names[string(m.Name)])
		err.That(cid > 0 && cid < gr.NextCID, "consumer number %d is not below the next, %d", cid, gr.NextCID)
		err.Count("entries of a consumer", m.Pending, uint64(len(g.owns[cid])))
		err.That(m.Loose < keyspace.MaxLoose, "%[2]d deletions since the bound of consumer %[1]d was exact", cid, m.Loose)
		for id := range g.owns[cid] {
			err.That(!id.Less(m.MinOwned), "%v of consumer %d is below %v", id, cid, m.MinOwned)
		}
	}
	if err.First != nil {
		return fmt.Errorf("group %q: %w", gr.Name, err.First)
	}
	return nil
}

// checkRetries verifies that each group with a retry policy has a key, and no other.
func (c *valueCheck) checkRetries(err *keyspace.Findings) {
	var names []string
	for _, g := range c.groups {
		if g.group != nil && g.group.Retry != nil {
			names = append(names, string(g.group.Name))
		}
	}
	slices.Sort(names)
	err.That(slices.Equal(names, c.retries), "the groups %q have retry policies, and keys stand for %q", names, c.retries)
}

// checkTurn verifies the turn of the run at start.
func (g *groupCheck) checkTurn(err *keyspace.Findings, start streamid.ID, p store.PendingEntry) {
	retry := g.group.Retry
	if retry == nil {
		err.That(p.Turn == protocol.Turn{} || g.group.Hides(p), "run %v has a turn, and the group no policy", start)
		return
	}
	at := store.ClaimPlace{Due: p.Due(), ID: start}
	err.That(p.State != protocol.TurnRetry || !at.Less(retry.From), "run %v has the turn %d, before the first", start, p.At)
	err.That(!p.Final() || !at.Less(retry.FinalFrom), "run %v has the final turn %d, before the first", start, p.At)
	if !retry.Walking && !g.group.Hides(p) {
		err.That(retry.Renew(p) == p.Turn, "run %v has the turn %+v, not %+v", start, p.Turn, retry.Renew(p))
	}
}

// checkRuns verifies the bounds of the runs and their keys in both indexes.
func (g *groupCheck) checkRuns(err *keyspace.Findings) {
	for start, p := range g.runs {
		due, ok := g.due[start]
		err.That(!start.Less(g.group.MinPending), "run %v starts before %v", start, g.group.MinPending)
		err.That(ok && due == p.Due(), "run %v has place %#x in the order of claims, not %#x", start, due, p.Due())
		err.That(!g.group.ClaimedBefore(due, start), "run %v has place %#x, below %#x of %v", start, due, g.group.MinDue, g.group.MinDueID)
		g.checkTurn(err, start, p)
		err.That(g.owned[start] == p.CID, "run %v belongs to consumer %d, not %d", start, p.CID, g.owned[start])
		if m := g.members[p.CID]; m != nil {
			err.That(!start.Less(m.MinOwned), "run %v of consumer %d starts before %v", start, p.CID, m.MinOwned)
		}
	}
	for start := range g.owned {
		_, ok := g.runs[start]
		err.That(ok, "run %v has an owner and does not exist", start)
	}
}

// checkLeftovers verifies the entries that deleted consumers have left.
func (g *groupCheck) checkLeftovers(err *keyspace.Findings) {
	for _, l := range g.group.Leftovers {
		err.That(g.members[l.CID] == nil, "consumer %d has leftovers and exists", l.CID)
		err.That(l.Count > 0, "consumer %d has no leftovers", l.CID)
		err.Count("leftovers of a consumer", l.Count, uint64(len(g.owns[l.CID])))
		for id := range g.owns[l.CID] {
			err.That(!id.Less(l.From), "leftover %v of consumer %d is below %v", id, l.CID, l.From)
		}
	}
}

// entriesCheck collects the entries of one stream as they are stored.
type entriesCheck struct {
	// packed has the blocks in the order of their keys. A stream may have billions of entries, so a block is only its number
	// of entries, and for each the varints by which ms, seq and the deadline differ from those of the entry before.
	packed []byte
	last   store.EntryEnd // the last one in packed; AtMS is zero for an entry without a deadline
	holes  map[streamid.ID]store.Holes
}

// checkedBlock decodes an entry or a block, and checks the format of each entry. rest is its key after the kind.
func checkedBlock(rest, value []byte) (b store.Block, err error) {
	last, several, ok := store.ParseEntryKey(rest)
	switch {
	case !ok:
		err = fmt.Errorf("stream: %d bytes after the kind", len(rest))
	case several:
		err = b.Decode(last, value)
	default:
		b.Add(last, value)
	}
	for i := 0; err == nil && i < len(b.Values); i++ {
		_, err = protocol.EntryWords(b.Values[i])
	}
	return b, err
}

// CheckValueRecord implements keyspace.DataType.CheckRecord.
func CheckValueRecord(kind byte, rest, value []byte) (err error) {
	if kind == store.KindEntry {
		_, err = checkedBlock(rest, value)
	} else {
		_, err = PrintValueRecord(kind, rest, value)
	}
	return err
}

// addBlock takes an entry or a block. rest is its key after the kind.
func (c *entriesCheck) addBlock(rest, value []byte) error {
	b, err := checkedBlock(rest, value)
	if err != nil {
		return err
	}
	c.packed = binary.AppendUvarint(c.packed, uint64(len(b.IDs)))
	for i, id := range b.IDs {
		e := store.EntryEnd{AtMS: store.EndOf(b.Values[i]), ID: id}
		c.packed = binary.AppendVarint(c.packed, int64(e.ID.MS-c.last.ID.MS))
		c.packed = binary.AppendVarint(c.packed, int64(e.ID.Seq-c.last.ID.Seq))
		c.packed = binary.AppendVarint(c.packed, e.AtMS-c.last.AtMS)
		c.last = e
	}
	return nil
}

// blocks yields the entries of each block. They are valid until the next one.
func (c *entriesCheck) blocks(yield func([]store.EntryEnd) bool) {
	var b []store.EntryEnd
	var e store.EntryEnd
	for r := keyspace.NewReader(c.packed); len(r.Rest) > 0; b = b[:0] {
		for range r.Uvarint() {
			e.ID.MS += uint64(r.Varint())
			e.ID.Seq += uint64(r.Varint())
			e.AtMS += r.Varint()
			b = append(b, e)
		}
		if !yield(b) {
			return
		}
	}
}

// liveIn removes the entries of a block that are trimmed or deleted.
func (c *entriesCheck) liveIn(b []store.EntryEnd, h *store.Head) []store.EntryEnd {
	dead, live := c.holes[b[len(b)-1].ID], b[:0]
	for i, e := range b {
		if !e.ID.Less(h.First) && !dead.Has(i) {
			live = append(live, e)
		}
	}
	return live
}

// live returns the entries that are neither trimmed nor deleted.
func (c *entriesCheck) live(h *store.Head) iter.Seq[store.EntryEnd] {
	return func(yield func(store.EntryEnd) bool) {
		for b := range c.blocks {
			for _, e := range c.liveIn(b, h) {
				if !yield(e) {
					return
				}
			}
		}
	}
}

func (c *entriesCheck) addHoles(rest, value []byte) (err error) {
	if len(rest) != streamid.Size {
		return fmt.Errorf("stream: %d bytes after the kind", len(rest))
	}
	if c.holes == nil {
		c.holes = make(map[streamid.ID]store.Holes)
	}
	c.holes[store.IDOfKey(rest)], err = store.DecodeHoles(value)
	return err
}

// finish verifies the blocks and their holes against h.
func (c *entriesCheck) finish(err *keyspace.Findings, h *store.Head) {
	g, before, trimmed := h.Garbage, streamid.ID{}, uint64(0)
	for last := range c.holes {
		err.That(g.DueMS != 0 && g.MayHaveHoles(last), "the holes of %v are outside %+v", last, g)
		err.That(!h.Last.Less(last), "the holes of %v are beyond the greatest ID", last)
	}
	unused := maps.Clone(c.holes)
	for b := range c.blocks {
		first, last := b[0].ID, b[len(b)-1].ID
		err.That(before.IsZero() || before.Less(first), "the block %v overlaps the one before", last)
		err.That(!h.Last.Less(last), "the block %v is beyond the greatest ID", last)
		before = last
		delete(unused, last)
		if last.Less(h.First) {
			err.That(h.Trimmed.Count > 0 && !last.Less(h.Trimmed.From), "the trimmed entry %v is outside %+v", last, h.Trimmed)
			trimmed++
			continue
		}
		err.That(!h.Span.End(first).Less(last), "the block from %v to %v is wider than %+v", first, last, h.Span)
		live := len(c.liveIn(b, h))
		err.That(live > 0, "the block %v has no live entry", last)
		err.That(live == len(b) || g.DueMS != 0, "the block %v has deleted entries, and nothing is due", last)
	}
	for last := range unused {
		err.That(h.Length == 0 || last.Less(h.First), "the holes of %v have no block", last)
	}
	if h.Span.None() {
		err.Count("trimmed entries", h.Trimmed.Count, trimmed)
	}
}
