package streams

import (
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"

	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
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
// collects those for the whole shard, and compares them with the streams at the end (inspect_check_cold.go).
//
// The family has three more parts, which also only read:
//
//   - inspect_print.go describes each key and record in words, for the dump tool, for tests and for errors.
//   - inspect_size.go measures or estimates the bytes of a stream for MEMORY USAGE.
//   - inspect_census.go lists streams and groups for metrics, in steps of about censusStep records.
//
// The code relies on these invariants:
//
//   - Each kind of record has a case in valueCheck.Add, in printValueKey and in printValueRecord.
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

// AgendaMS returns the time at which k must be on the agenda, or zero.
func AgendaMS(k *keyspace.Key) int64 { return headOf(k).dueMS() }

// Add takes a system key with one of the tags of [Records].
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
		if g.group != nil && len(g.group.leftovers) > 0 {
			c.unclean = append(c.unclean, cleanupKey(kv.SectionSlot(c.firstSlot, kv.Slot(v.head.Name)), v.head.Name, g.group.name))
		}
	}
	if v.head.tier != nil {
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
			return fmt.Errorf("stream: %s is missing", printKey(key))
		}
	}
	return c.tier.finish(sys, c.firstSlot)
}

// valueCheck collects the records of one stream. It implements keyspace.Checker.
type valueCheck struct {
	head *Head

	stored entriesCheck
	cold   coldStream
	ends   map[entryEnd]bool      // the deadlines in the entries, and whether they have a key
	keys   []entryEnd             // the keys of deadlines
	chunks []chunk                // all but the last, which is in the head
	iids   map[byte]uint64        // number of records about idempotent IDs, by kind
	byPID  uint64                 // sum of the producers' counts of idempotent IDs
	groups map[uint64]*groupCheck // by number

	retries []string // names of the groups that have a key for a retry policy

	sched  schedCheck
	newest uint64            // keys for compaction
	layout *partition.Layout // nil: there was none
}

// groupCheck collects the keys of one group. They may come before the record of the group.
type groupCheck struct {
	group   *group                 // nil before its record
	members map[uint64]*consumer   // by number
	names   map[string]uint64      // number by name
	runs    map[ID]pendingEntry    // by their starts
	pending map[ID]pendingEntry    // all entries of the runs
	last    ID                     // the last of them
	owned   map[ID]uint64          // the owner of each run, from the index of owners
	due     map[ID]uint64          // the place of each run, from the order of claims
	owns    map[uint64]map[ID]bool // the entries of each owner
	order   orderCheck
}

func newValueCheck(h *Head) *valueCheck {
	return &valueCheck{head: h, cold: coldStream{head: h}, iids: make(map[byte]uint64), ends: make(map[entryEnd]bool), groups: make(map[uint64]*groupCheck)}
}

// of returns the groupCheck with this number, which it creates if necessary.
func (c *valueCheck) of(gid uint64) *groupCheck {
	g := c.groups[gid]
	if g == nil {
		g = &groupCheck{
			members: make(map[uint64]*consumer), names: make(map[string]uint64), runs: make(map[ID]pendingEntry), pending: make(map[ID]pendingEntry),
			owned: make(map[ID]uint64), due: make(map[ID]uint64), owns: make(map[uint64]map[ID]bool),
		}
		c.groups[gid] = g
	}
	return g
}

// groupKeyBytes is the number of bytes after the kind in the keys of a group's parts. They
// begin with the number of the group. A kindName key goes on with a name.
var groupKeyBytes = map[byte]int{
	kindName: 8, kindConsumer: 16, kindPending: 8 + idBytes, kindOwned: 16 + idBytes, kindDue: 16 + idBytes,
}

// Add takes one record: the kind in its key, the rest of the key, and the value.
func (c *valueCheck) Add(kind byte, rest, value []byte) (err error) {
	if fixed, ok := groupKeyBytes[kind]; ok {
		if len(rest) < fixed || len(rest) > fixed && kind != kindName {
			return fmt.Errorf("stream: %d bytes after the kind", len(rest))
		}
		return c.of(binary.BigEndian.Uint64(rest)).add(kind, rest[8:], value)
	}
	switch kind {
	case kindEntry:
		err = c.stored.addBlock(rest, value)
	case kindHoles:
		err = c.stored.addHoles(rest, value)
	case kindGaps:
		err = c.addGaps(rest, value)
	case kindEnd:
		e, ok := endOfKey(rest)
		if !ok {
			return fmt.Errorf("stream: %d bytes after the kind", len(rest))
		}
		c.keys = append(c.keys, e)
	case kindChunk:
		if len(rest) != idBytes {
			return fmt.Errorf("stream: %d bytes after the kind", len(rest))
		}
		var n chunk
		n, err = decodeChunk(idOfKey(rest), value)
		c.chunks = append(c.chunks, n)
	case kindIID, kindIIDOrder, kindIIDAge, kindProducer:
		c.iids[kind]++
		if _, err = printIDMPRecord(c.head, kind, value); err == nil && kind == kindProducer {
			var p producer
			p, err = decodeProducer(c.head, value)
			c.byPID += p.count
		}
	case kindScheduled, kindRepeating:
		err = c.sched.add(kind, rest, value)
	case kindNewest:
		c.newest++
		_, err = storedID(value)
	case kindOrder:
		err = c.addOrder(rest, value)
	case kindLayout:
		c.layout, err = partition.DecodeLayout(value)
	case kindRetry:
		c.retries = append(c.retries, string(rest))
	case kindGroup:
		var g *group
		if g, err = decodeGroup(rest, value); err == nil {
			c.of(g.gid).group = g
		}
	}
	return err
}

// add takes one key of the group: its kind, the rest after the group's number, and the
// value.
func (g *groupCheck) add(kind byte, rest, value []byte) (err error) {
	switch kind {
	case kindName:
		if len(value) != 8 {
			return fmt.Errorf("stream: %d bytes as the number of a consumer", len(value))
		}
		g.names[string(rest)] = binary.BigEndian.Uint64(value)
	case kindConsumer:
		var m *consumer
		if m, err = decodeConsumer(value); err == nil {
			g.members[binary.BigEndian.Uint64(rest)] = m
		}
	case kindPending:
		err = g.addRun(idOfKey(rest), value)
	case kindOwned:
		start := idOfKey(rest)
		if _, twice := g.owned[start]; twice {
			return fmt.Errorf("stream: the run has two owners")
		}
		g.owned[start] = binary.BigEndian.Uint64(rest)
	case kindDue:
		start := idOfKey(rest)
		if _, twice := g.due[start]; twice {
			return fmt.Errorf("stream: the run has two places in the order of claims")
		}
		g.due[start] = dueOfKey(rest)
	}
	return err
}

// addRun takes the run that starts at start. All runs before have been added.
func (g *groupCheck) addRun(start ID, value []byte) error {
	var r run
	if err := r.decode(start, value); err != nil {
		return err
	}
	if len(g.pending) > 0 && !g.last.Less(start) {
		return fmt.Errorf("stream: the run before has an entry at %v", g.last)
	}
	g.runs[start] = r.pendingEntry
	for _, id := range r.ids {
		g.pending[id] = r.pendingEntry
		g.last = id
	}
	if g.owns[r.cid] == nil {
		g.owns[r.cid] = make(map[ID]bool)
	}
	for _, id := range r.ids {
		g.owns[r.cid][id] = true
	}
	return nil
}

// Finish verifies the value once all its records are added.
func (c *valueCheck) Finish() error {
	h := c.head
	err := keyspace.Findings{}
	c.stored.finish(&err, h)
	length, first, last := uint64(0), ID{}, ID{}
	for e := range c.stored.live(h) {
		if length == 0 {
			first = e.id
		}
		if e.atMS != 0 {
			c.ends[e] = false
		}
		length, last = length+1, e.id
	}
	if h.hasCold() { // coldStream.checkRows verifies the ends that are cold
		if length == 0 {
			last = minID(h.LastEntry, h.tier.last)
		}
		length, first = length+h.tier.entries, minID(h.First, h.tier.last)
	}
	err.Count("entries", h.Length, length)
	err.That(h.First == first, "first entry %v, not %v", h.First, first)
	err.That(h.LastEntry == last, "last entry %v, not %v", h.LastEntry, last)
	c.checkChunks(&err)
	c.checkCold(&err)
	c.checkSpared(&err)
	err.Count("deadlines of entries", h.ends.count, uint64(len(c.keys)))
	for _, e := range c.keys {
		err.That(h.ends.first.atMS < e.atMS || h.ends.first.atMS == e.atMS && !e.id.Less(h.ends.first.id), "a deadline is before the first, %v", h.ends.first)
		c.ends[e] = true
	}
	for e, found := range c.ends {
		err.That(found, "the deadline %v has no key", e)
	}
	err.Count("idempotent IDs", h.IDMP.IIDs, c.iids[kindIID])
	err.Count("idempotent IDs of producers", h.IDMP.IIDs, c.byPID)
	err.Count("idempotent IDs in order", h.IDMP.IIDs, c.iids[kindIIDOrder])
	err.Count("idempotent IDs by age", h.IDMP.IIDs, c.iids[kindIIDAge])
	err.Count("producers", h.IDMP.PIDs, c.iids[kindProducer])
	err.That(!h.Last.Less(h.LastEntry), "greatest ID %v is below the last entry %v", h.Last, h.LastEntry)
	err.Count("groups", h.GroupCount, uint64(len(c.groups)))
	c.checkRetries(&err)
	c.checkPartitioned(&err)
	c.sched.finish(&err, h)
	err.Count("keys for compaction", h.compaction.keys, c.newest)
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
		err.That(h.Tail == chunk{}, "there is a last chunk, but the count of chunks is 0")
	}
	err.Count("chunks", h.Chunks, uint64(len(c.chunks)))
	next, stop := iter.Pull(c.stored.live(h))
	defer stop()
	e, more := next()
	for i, n := range c.chunks {
		first, live := e.id, 0
		for ; more && !n.Last.Less(e.id); e, more = next() {
			live++
		}
		if h.isCold(n.First) {
			c.cold.chunks = append(c.cold.chunks, n)
			err.That(n.Live > 0 && live == 0, "the cold chunk %v has %d live entries, and %d stored ones", n.First, n.Live, live)
		} else {
			err.That(live > 0 || h.deadTail(), "chunk %v has no entries", n.First)
			err.Count("entries of a chunk", n.Live, uint64(live))
		}
		err.That(live == 0 || !first.Less(n.First), "entry before chunk %v", n.First)
		err.That(n.Live <= n.Total, "chunk %v has %d live entries of %d", n.First, n.Live, n.Total)
		err.That(i == 0 || c.chunks[i-1].Last.Less(n.First), "chunk %v overlaps the one before", n.First)
	}
	err.That(!more, "the entries from %v on are in no chunk", e.id)
	if h.policy != nil {
		size := uint64(0)
		for i := range c.chunks {
			size += h.sizeOf(&c.chunks[i])
		}
		err.Count("bytes", h.policy.sizes.bytes, size)
	}
}

// finish verifies the group once all records of the value are added.
func (g *groupCheck) finish() error {
	gr := g.group
	err := keyspace.Findings{}
	all := gr.pending + gr.leftoverCount()
	err.Count("pending entries", all, uint64(len(g.pending)))
	err.Count("places in the order of claims", uint64(len(g.runs)), uint64(len(g.due)))
	g.checkLeftovers(&err)
	err.Count("consumers", gr.consumers, uint64(len(g.members)))
	err.Count("names of consumers", gr.consumers, uint64(len(g.names)))
	err.That(gr.loose < keyspace.MaxLoose, "%d deletions since the bounds were exact", gr.loose)
	for id, p := range g.pending {
		err.That(!id.Less(gr.minPending) && !gr.maxPending.Less(id), "%v is outside %v…%v", id, gr.minPending, gr.maxPending)
		err.That(p.cid != 0 || p.time < gr.released, "%v was released as number %d of %d", id, p.time, gr.released)
	}
	g.checkRuns(&err)
	g.checkOrder(&err)
	g.checkLimits(&err)
	for cid := range g.owns {
		_, left := gr.findLeftover(cid)
		err.That(left || cid == 0 || g.members[cid] != nil, "consumer %d owns entries and does not exist", cid)
	}
	for cid, m := range g.members {
		err.That(m.cid == cid && g.names[string(m.name)] == cid, "consumer %d is %d, or its name's %d", cid, m.cid, g.names[string(m.name)])
		err.That(cid > 0 && cid < gr.nextCID, "consumer number %d is not below the next, %d", cid, gr.nextCID)
		err.Count("entries of a consumer", m.pending, uint64(len(g.owns[cid])))
		err.That(m.loose < keyspace.MaxLoose, "%[2]d deletions since the bound of consumer %[1]d was exact", cid, m.loose)
		for id := range g.owns[cid] {
			err.That(!id.Less(m.minOwned), "%v of consumer %d is below %v", id, cid, m.minOwned)
		}
	}
	if err.First != nil {
		return fmt.Errorf("group %q: %w", gr.name, err.First)
	}
	return nil
}

// checkRetries verifies that each group with a retry policy has a key, and no other.
func (c *valueCheck) checkRetries(err *keyspace.Findings) {
	var names []string
	for _, g := range c.groups {
		if g.group != nil && g.group.retry != nil {
			names = append(names, string(g.group.name))
		}
	}
	slices.Sort(names)
	err.That(slices.Equal(names, c.retries), "the groups %q have retry policies, and keys stand for %q", names, c.retries)
}

// checkTurn verifies the turn of the run at start.
func (g *groupCheck) checkTurn(err *keyspace.Findings, start ID, p pendingEntry) {
	retry := g.group.retry
	if retry == nil {
		err.That(p.turn == turn{} || g.group.hides(p), "run %v has a turn, and the group no policy", start)
		return
	}
	at := claimPlace{p.due(), start}
	err.That(p.state != turnRetry || !at.less(retry.from), "run %v has the turn %d, before the first", start, p.at)
	err.That(!p.final() || !at.less(retry.finalFrom), "run %v has the final turn %d, before the first", start, p.at)
	if !retry.walking && !g.group.hides(p) {
		err.That(retry.renew(p) == p.turn, "run %v has the turn %+v, not %+v", start, p.turn, retry.renew(p))
	}
}

// checkRuns verifies the bounds of the runs and their keys in both indexes.
func (g *groupCheck) checkRuns(err *keyspace.Findings) {
	for start, p := range g.runs {
		due, ok := g.due[start]
		err.That(!start.Less(g.group.minPending), "run %v starts before %v", start, g.group.minPending)
		err.That(ok && due == p.due(), "run %v has place %#x in the order of claims, not %#x", start, due, p.due())
		err.That(!g.group.claimedBefore(due, start), "run %v has place %#x, below %#x of %v", start, due, g.group.minDue, g.group.minDueID)
		g.checkTurn(err, start, p)
		err.That(g.owned[start] == p.cid, "run %v belongs to consumer %d, not %d", start, p.cid, g.owned[start])
		if m := g.members[p.cid]; m != nil {
			err.That(!start.Less(m.minOwned), "run %v of consumer %d starts before %v", start, p.cid, m.minOwned)
		}
	}
	for start := range g.owned {
		_, ok := g.runs[start]
		err.That(ok, "run %v has an owner and does not exist", start)
	}
}

// checkLeftovers verifies the entries that deleted consumers have left.
func (g *groupCheck) checkLeftovers(err *keyspace.Findings) {
	for _, l := range g.group.leftovers {
		err.That(g.members[l.cid] == nil, "consumer %d has leftovers and exists", l.cid)
		err.That(l.count > 0, "consumer %d has no leftovers", l.cid)
		err.Count("leftovers of a consumer", l.count, uint64(len(g.owns[l.cid])))
		for id := range g.owns[l.cid] {
			err.That(!id.Less(l.from), "leftover %v of consumer %d is below %v", id, l.cid, l.from)
		}
	}
}

// entriesCheck collects the entries of one stream as they are stored.
type entriesCheck struct {
	// packed has the blocks in the order of their keys. A stream may have billions of entries, so a block is only its number
	// of entries, and for each the varints by which ms, seq and the deadline differ from those of the entry before.
	packed []byte
	last   entryEnd // the last one in packed; atMS is zero for an entry without a deadline
	holes  map[ID]holes
}

// checkedBlock decodes an entry or a block, and checks the format of each entry. rest is its key after the kind.
func checkedBlock(rest, value []byte) (b block, err error) {
	last, several, ok := parseEntryKey(rest)
	switch {
	case !ok:
		err = fmt.Errorf("stream: %d bytes after the kind", len(rest))
	case several:
		err = b.decode(last, value)
	default:
		b.add(last, value)
	}
	for i := 0; err == nil && i < len(b.values); i++ {
		_, err = entryWords(b.values[i])
	}
	return b, err
}

// checkValueRecord implements keyspace.DataType.CheckRecord.
func checkValueRecord(kind byte, rest, value []byte) (err error) {
	if kind == kindEntry {
		_, err = checkedBlock(rest, value)
	} else {
		_, err = printValueRecord(kind, rest, value)
	}
	return err
}

// addBlock takes an entry or a block. rest is its key after the kind.
func (c *entriesCheck) addBlock(rest, value []byte) error {
	b, err := checkedBlock(rest, value)
	if err != nil {
		return err
	}
	c.packed = binary.AppendUvarint(c.packed, uint64(len(b.ids)))
	for i, id := range b.ids {
		e := entryEnd{endOf(b.values[i]), id}
		c.packed = binary.AppendVarint(c.packed, int64(e.id.MS-c.last.id.MS))
		c.packed = binary.AppendVarint(c.packed, int64(e.id.Seq-c.last.id.Seq))
		c.packed = binary.AppendVarint(c.packed, e.atMS-c.last.atMS)
		c.last = e
	}
	return nil
}

// blocks yields the entries of each block. They are valid until the next one.
func (c *entriesCheck) blocks(yield func([]entryEnd) bool) {
	var b []entryEnd
	var e entryEnd
	for r := keyspace.NewReader(c.packed); len(r.Rest) > 0; b = b[:0] {
		for range r.Uvarint() {
			e.id.MS += uint64(r.Varint())
			e.id.Seq += uint64(r.Varint())
			e.atMS += r.Varint()
			b = append(b, e)
		}
		if !yield(b) {
			return
		}
	}
}

// liveIn removes the entries of a block that are trimmed or deleted.
func (c *entriesCheck) liveIn(b []entryEnd, h *Head) []entryEnd {
	dead, live := c.holes[b[len(b)-1].id], b[:0]
	for i, e := range b {
		if !e.id.Less(h.First) && !dead.has(i) {
			live = append(live, e)
		}
	}
	return live
}

// live returns the entries that are neither trimmed nor deleted.
func (c *entriesCheck) live(h *Head) iter.Seq[entryEnd] {
	return func(yield func(entryEnd) bool) {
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
	if len(rest) != idBytes {
		return fmt.Errorf("stream: %d bytes after the kind", len(rest))
	}
	if c.holes == nil {
		c.holes = make(map[ID]holes)
	}
	c.holes[idOfKey(rest)], err = decodeHoles(value)
	return err
}

// finish verifies the blocks and their holes against h.
func (c *entriesCheck) finish(err *keyspace.Findings, h *Head) {
	g, before, trimmed := h.garbage, ID{}, uint64(0)
	for last := range c.holes {
		err.That(g.dueMS != 0 && g.mayHaveHoles(last), "the holes of %v are outside %+v", last, g)
		err.That(!h.Last.Less(last), "the holes of %v are beyond the greatest ID", last)
	}
	unused := maps.Clone(c.holes)
	for b := range c.blocks {
		first, last := b[0].id, b[len(b)-1].id
		err.That(before.IsZero() || before.Less(first), "the block %v overlaps the one before", last)
		err.That(!h.Last.Less(last), "the block %v is beyond the greatest ID", last)
		before = last
		delete(unused, last)
		if last.Less(h.First) {
			err.That(h.trimmed.count > 0 && !last.Less(h.trimmed.from), "the trimmed entry %v is outside %+v", last, h.trimmed)
			trimmed++
			continue
		}
		err.That(!h.span.end(first).Less(last), "the block from %v to %v is wider than %+v", first, last, h.span)
		live := len(c.liveIn(b, h))
		err.That(live > 0, "the block %v has no live entry", last)
		err.That(live == len(b) || g.dueMS != 0, "the block %v has deleted entries, and nothing is due", last)
	}
	for last := range unused {
		err.That(h.Length == 0 || last.Less(h.First), "the holes of %v have no block", last)
	}
	if h.span.none() {
		err.Count("trimmed entries", h.trimmed.count, trimmed)
	}
}
