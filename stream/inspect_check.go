package stream

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/kv"
)

// Check reads all keys of the slots first to last and returns the first disagreement
// among them, or nil. It verifies that every count is right, that every bound holds, that
// a pending entry has its key in each index and no index has other keys, and that deleted
// names and groups have left no keys.
//
// Check is for tests and for inspecting data directories. It keeps the records of one value
// and the heads of one slot in memory, and the manifests of the shard. It does not read cold entries.
func Check(r kv.Reader, first, last uint16) error {
	sys, err := loadSystem(r, first)
	if err != nil {
		return err
	}
	it, err := r.Iter(kv.SlotBounds(first, last))
	if err != nil {
		return err
	}
	c := shardCheck{first: first, tier: newTierCheck(), sections: make(map[uint16]*section), counted: make(map[uint16]*section), heads: make(map[uint64]*valueCheck), cleanups: make(map[string]bool), deadlines: newTimesCheck("deadline", first), agenda: newTimesCheck("time on the agenda", first)}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = c.add(it.Key(), it.Value())
	}
	if err == nil {
		err = c.finish(sys)
	}
	return firstError(err, it.Error(), it.Close())
}

// shardCheck collects the keys of a shard.
type shardCheck struct {
	value     *valueCheck            // the value of the latest record; nil before the first
	heads     map[uint64]*valueCheck // of the slot, by the numbers of their values, until these are verified
	names     uint64                 // names so far
	index     indexCheck
	deadlines timesCheck
	agenda    timesCheck
	tier      tierCheck
	scripts   scriptsCheck
	leases    leaseCheck
	highest   uint64          // greatest number of a modification in any head
	first     uint16          // slot of the shard
	cleanups  map[string]bool // the cleanup keys
	// sections are the records of the sections, and counted is what these should say; both by the slot of
	// their system keys.
	sections, counted map[uint16]*section
	unclean           [][]byte // the cleanup keys that there must be
	partitioned       bool     // whether there is a root or a partition
}

// add takes the next key of the shard.
func (c *shardCheck) add(key, value []byte) error {
	if len(key) < 5 {
		return fmt.Errorf("stream: key %x is too short", key)
	}
	n := int(binary.BigEndian.Uint16(key[2:]))
	if n > valueLen { // all records of the values of a slot come before
		if err := c.finishValues(); err != nil {
			return err
		}
	}
	if err := c.index.enter(binary.BigEndian.Uint16(key)); err != nil {
		return err
	}
	slot := binary.BigEndian.Uint16(key)
	switch {
	case n == kv.SystemLen && key[4] == kv.SystemExpiry:
		c.count(slot).deadlines.count++
		return c.deadlines.add(key)
	case n == kv.SystemLen && key[4] == kv.SystemAgenda:
		c.count(slot).agenda.count++
		return c.agenda.add(key)
	case n == kv.SystemLen && key[4] == kv.SystemCleanup:
		c.count(slot).cleanups++
		c.cleanups[string(key)] = true
		return nil
	case n == kv.SystemLen && key[4] == kv.SystemSection:
		s, err := decodeSection(slot, value)
		c.sections[slot] = s
		return err
	case n == kv.SystemLen && isIntentTag(key[4]):
		_, err := printIntentValue(key, value)
		return err
	case n == kv.SystemLen && isTierTag(key[4]):
		return c.tier.add(key, value)
	case n == kv.SystemLen && isScriptTag(key[4]):
		return c.scripts.add(c.first, key, value)
	case n == kv.SystemLen && isLeaseTag(key[4]):
		return c.leases.add(key, value, c.first, c.count(slot))
	case n == kv.SystemLen:
		return nil
	case n == indexLen:
		return c.index.add(key, value)
	case n == valueLen && len(key) > valuePrefixLen:
		return c.addRecord(key, value)
	case len(key) != 4+n || string(key) != string(headKey(key[4:])):
		return fmt.Errorf("stream: key %x is not of a head", key)
	}
	return c.addHead(key[4:], value)
}

// addHead takes the head of a name. Its value has no records so far: those of a slot come after
// all its heads.
func (c *shardCheck) addHead(name, value []byte) error {
	h, err := decodeHead(name, value)
	switch {
	case err != nil:
		return err
	case c.heads[h.Number] != nil:
		return fmt.Errorf("stream: %q and %q have the same value", name, c.heads[h.Number].head.Name)
	case h.ExpireAtMS != 0:
		c.deadlines.heads[string(h.Name)] = h.ExpireAtMS
	}
	if h.dueMS() != 0 {
		c.agenda.heads[string(h.Name)] = h.dueMS()
	}
	c.count(kv.SectionSlot(c.first, kv.Slot(name))).names++
	if database.Of(name) != 0 {
		c.count(kv.SectionSlot(c.first, kv.Slot(name))).database.Keys++
	}
	if h.isPartition() {
		c.count(kv.SectionSlot(c.first, kv.Slot(name))).partitions++
	}
	c.partitioned = c.partitioned || h.part != nil
	c.highest = max(c.highest, h.Number, h.Modified)
	c.heads[h.Number] = newValueCheck(h)
	c.index.names[string(name)] = true
	c.names++
	return nil
}

// addRecord takes a record of a value.
func (c *shardCheck) addRecord(key, value []byte) error {
	number := binary.BigEndian.Uint64(key[4:])
	if c.value == nil || c.value.head.Number != number {
		if err := c.finishValue(c.value); err != nil {
			return err
		}
		if c.value = c.heads[number]; c.value == nil {
			return fmt.Errorf("%s: a key without a head", PrintKey(key))
		}
	}
	if err := c.value.add(key[valuePrefixLen], key[valuePrefixLen+1:], value); err != nil {
		return fmt.Errorf("%s: %w", PrintKey(key), err)
	}
	return nil
}

// finishValue verifies a value whose records have all been added.
func (c *shardCheck) finishValue(v *valueCheck) error {
	if v == nil {
		return nil
	}
	delete(c.heads, v.head.Number)
	for _, g := range v.groups {
		if g.group != nil && len(g.group.leftovers) > 0 {
			c.unclean = append(c.unclean, cleanupKey(kv.SectionSlot(c.first, kv.Slot(v.head.Name)), v.head.Name, g.group.name))
		}
	}
	err := v.finish()
	if v.head.tier != nil {
		c.tier.streams = append(c.tier.streams, v.cold)
	}
	return err
}

// finishValues verifies the last values of a slot: that of the latest record, and those without
// records.
func (c *shardCheck) finishValues() error {
	err := c.finishValue(c.value)
	c.value = nil
	for _, v := range c.heads {
		err = firstError(err, c.finishValue(v))
	}
	return err
}

// finish verifies the last slot and the counts of the shard.
func (c *shardCheck) finish(sys *system) error {
	if err := c.finishValues(); err != nil {
		return err
	}
	if c.highest > sys.modified {
		return fmt.Errorf("stream: the shard counts %d modifications, but a head has number %d", sys.modified, c.highest)
	}
	if err := firstError(c.deadlines.finish(&sys.deadlines), c.agenda.finish(&sys.agenda)); err != nil {
		return err
	}
	if err := c.index.finish(); err != nil {
		return err
	}
	if uint64(len(c.cleanups)) != sys.cleanups {
		return fmt.Errorf("stream: the shard counts %d cleanups and has %d", sys.cleanups, len(c.cleanups))
	}
	for _, key := range c.unclean {
		if !c.cleanups[string(key)] {
			return fmt.Errorf("stream: %s is missing", PrintKey(key))
		}
	}
	if c.names != sys.keys {
		return fmt.Errorf("stream: the shard counts %d names and has %d", sys.keys, c.names)
	}
	return firstError(c.checkPartitionCounts(sys), c.finishSections(), c.tier.finish(sys, c.first), c.scripts.finish(), c.leases.finish(sys))
}

// count returns the counts of the section whose system keys stand under slot.
func (c *shardCheck) count(slot uint16) *section {
	if c.counted[slot] == nil {
		c.counted[slot] = &section{slot: slot}
	}
	return c.counted[slot]
}

// finishSections compares the records of the sections with what was counted.
func (c *shardCheck) finishSections() error {
	err := disagreement{}
	err.count("sections", uint64(len(c.sections)), uint64(len(c.counted)))
	for slot, want := range c.counted {
		got := c.sections[slot]
		if got == nil {
			return fmt.Errorf("stream: the section of slot %d has no record", slot)
		}
		err.count(fmt.Sprintf("names of the section of slot %d", slot), got.names, want.names)
		err.count(fmt.Sprintf("partitions of the section of slot %d", slot), got.partitions, want.partitions)
		err.that(got.database.Keys <= want.database.Keys, // names from below level 3 are not counted
			"the section of slot %d counts %d names of a numbered database, and has %d", slot, got.database.Keys, want.database.Keys)
		err.count(fmt.Sprintf("deadlines of the section of slot %d", slot), got.deadlines.count, want.deadlines.count)
		err.count(fmt.Sprintf("streams on the agenda of the section of slot %d", slot), got.agenda.count, want.agenda.count)
		err.count(fmt.Sprintf("cleanups of the section of slot %d", slot), got.cleanups, want.cleanups)
		err.leases(fmt.Sprintf("the section of slot %d", slot), &got.leases, &want.leases)
		err.that((got.deadlines.firstMS == 0) == (got.deadlines.count == 0), "the section of slot %d has %d deadlines, the first at %d", slot, got.deadlines.count, got.deadlines.firstMS)
		err.that((got.agenda.firstMS == 0) == (got.agenda.count == 0), "the section of slot %d has %d streams on the agenda, the first at %d", slot, got.agenda.count, got.agenda.firstMS)
	}
	return err.first
}

// indexCheck holds the names of one slot that have not been found in the slot's index.
// All names of a slot come before its index.
type indexCheck struct {
	slot  uint16
	names map[string]bool
}

// enter tells the slot of the next key. At a new slot it verifies the slot before.
func (c *indexCheck) enter(slot uint16) error {
	if c.names != nil && slot == c.slot {
		return nil
	}
	err := c.finish()
	c.slot, c.names = slot, make(map[string]bool)
	return err
}

func (c *indexCheck) add(key, value []byte) error {
	_, name, ok := parseIndexKey(key)
	switch {
	case !ok || string(key) != string(indexKey(name)) || len(value) != 0:
		return fmt.Errorf("%s: not an index key", PrintKey(key))
	case !c.names[string(name)]:
		return fmt.Errorf("stream: the index of slot %d has %q, which does not exist", c.slot, name)
	}
	delete(c.names, string(name))
	return nil
}

func (c *indexCheck) finish() error {
	for name := range c.names {
		return fmt.Errorf("stream: %q is not in the index of slot %d", name, c.slot)
	}
	return nil
}

// timesCheck collects the times of names in a timetable, from its keys and from the heads.
type timesCheck struct {
	what        string // a time of a name
	keys, heads map[string]int64
	first       int64 // the earliest of keys
	shard       uint16
}

func newTimesCheck(what string, shard uint16) timesCheck {
	return timesCheck{what: what, keys: make(map[string]int64), heads: make(map[string]int64), first: math.MaxInt64, shard: shard}
}

func (d *timesCheck) add(key []byte) error {
	if len(key) < timeHead {
		return fmt.Errorf("stream: the key %x is too short for a %s", key, d.what)
	}
	atMS, name := timeOfKey(key)
	if slot := kv.SectionSlot(d.shard, kv.Slot(name)); slot != binary.BigEndian.Uint16(key) {
		return fmt.Errorf("%s: the name belongs to the section of slot %d", PrintKey(key), slot)
	}
	if _, twice := d.keys[string(name)]; twice {
		return fmt.Errorf("stream: %q has two keys with a %s", name, d.what)
	}
	d.keys[string(name)] = atMS
	d.first = min(d.first, atMS)
	return nil
}

// finish compares the keys with the heads and with the record of the shard.
func (d *timesCheck) finish(t *timetable) error {
	err := disagreement{}
	for name, atMS := range d.heads {
		err.that(d.keys[name] == atMS, "%q has the %s %d, but its key says %d", name, d.what, atMS, d.keys[name])
	}
	err.that(len(d.keys) == len(d.heads), "%d keys with a %s have no name", len(d.keys)-len(d.heads), d.what)
	err.count("names with a "+d.what, t.count, uint64(len(d.keys)))
	err.that((t.firstMS == 0) == (len(d.keys) == 0) && t.firstMS <= d.first, "the first %s is %d, but the shard says %d", d.what, d.first, t.firstMS)
	return err.first
}

// valueCheck collects the records of one value.
type valueCheck struct {
	head *Head

	value  []byte // of a string; nil: there was no value
	stored entriesCheck
	cold   coldStream
	ids    []ID                   // of the live entries that are not cold, once all records are added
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

	elements elementCheck
	list     listCheck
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

// add takes one record: the kind in its key, the rest of the key, and the value.
func (c *valueCheck) add(kind byte, rest, value []byte) (err error) {
	if fixed, ok := groupKeyBytes[kind]; ok {
		if len(rest) < fixed || len(rest) > fixed && kind != kindName {
			return fmt.Errorf("stream: %d bytes after the kind", len(rest))
		}
		return c.of(binary.BigEndian.Uint64(rest)).add(kind, rest[8:], value)
	}
	switch kind {
	case kindValue:
		c.value = append([]byte{}, value...)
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
	case kindField, kindMember, kindScore:
		err = c.elements.add(c.head, kind, rest, value)
	case kindListElement:
		err = c.list.add(c.head, rest, value)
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

// finish verifies the value once all its records are added.
func (c *valueCheck) finish() error {
	h := c.head
	if h.Type != TypeStream && len(c.stored.blocks)+len(c.stored.holes) > 0 {
		return fmt.Errorf("%v %q has entries", h.Type, h.Name)
	}
	if h.hasElements() {
		return c.finishElements()
	}
	if h.Type == TypeList {
		return c.finishList()
	}
	if h.Type == TypeString {
		return c.finishString()
	}
	err := disagreement{}
	err.that(c.value == nil, "it has the value of a string")
	err.that(c.elements.empty(), "it has elements of a hash or a sorted set")
	for _, e := range c.stored.finish(&err, h) {
		if c.ids = append(c.ids, e.id); e.atMS != 0 {
			c.ends[e] = false
		}
	}
	length, first, last := uint64(len(c.ids)), ID{}, ID{}
	if h.hasCold() { // coldStream.checkRows verifies the ends that are cold
		length, first, last = length+h.tier.entries, minID(h.First, h.tier.last), minID(h.LastEntry, h.tier.last)
	} else if length > 0 {
		first = c.ids[0]
	}
	if n := len(c.ids); n > 0 {
		last = c.ids[n-1]
	}
	err.count("entries", h.Length, length)
	err.that(h.First == first, "first entry %v, not %v", h.First, first)
	err.that(h.LastEntry == last, "last entry %v, not %v", h.LastEntry, last)
	c.checkChunks(&err)
	c.checkCold(&err)
	err.count("deadlines of entries", h.ends.count, uint64(len(c.keys)))
	for _, e := range c.keys {
		err.that(h.ends.first.atMS < e.atMS || h.ends.first.atMS == e.atMS && !e.id.Less(h.ends.first.id), "a deadline is before the first, %v", h.ends.first)
		c.ends[e] = true
	}
	for e, found := range c.ends {
		err.that(found, "the deadline %v has no key", e)
	}
	err.count("idempotent IDs", h.IDMP.IIDs, c.iids[kindIID])
	err.count("idempotent IDs of producers", h.IDMP.IIDs, c.byPID)
	err.count("idempotent IDs in order", h.IDMP.IIDs, c.iids[kindIIDOrder])
	err.count("idempotent IDs by age", h.IDMP.IIDs, c.iids[kindIIDAge])
	err.count("producers", h.IDMP.PIDs, c.iids[kindProducer])
	err.that(!h.Last.Less(h.LastEntry), "greatest ID %v is below the last entry %v", h.Last, h.LastEntry)
	err.count("groups", h.GroupCount, uint64(len(c.groups)))
	c.checkRetries(&err)
	c.checkPartitioned(&err)
	c.sched.finish(&err, h)
	err.count("keys for compaction", h.compaction.keys, c.newest)
	pending := uint64(0)
	for gid, g := range c.groups {
		err.that(gid < h.NextGID, "group number %d is not below the next, %d", gid, h.NextGID)
		err.that(g.group != nil, "keys of group number %d without a group", gid)
		if err.first == nil {
			err.first = g.finish()
		}
		pending += uint64(len(g.pending))
	}
	err.count("pending entries of all groups", h.Pending, pending)
	if err.first != nil {
		return fmt.Errorf("stream %q: %w", h.Name, err.first)
	}
	return nil
}

// finishElements is finish for a hash or a sorted set.
func (c *valueCheck) finishElements() error {
	if c.value != nil || len(c.chunks)+len(c.iids)+len(c.groups) > 0 {
		return fmt.Errorf("%v %q has keys of a string or a stream", c.head.Type, c.head.Name)
	}
	return c.elements.finish(c.head)
}

// finishString is finish for a string, which has a head, a value and no other key.
func (c *valueCheck) finishString() error {
	err := disagreement{}
	err.that(c.value != nil, "there is no value")
	err.count("bytes", c.head.Length, uint64(len(c.value)))
	err.that(len(c.chunks)+len(c.iids)+len(c.groups) == 0 && c.elements.empty(), "it has keys of a stream or of elements")
	if err.first != nil {
		return fmt.Errorf("string %q: %w", c.head.Name, err.first)
	}
	return nil
}

// checkChunks verifies that each entry is in the one chunk that covers it.
func (c *valueCheck) checkChunks(err *disagreement) {
	h := c.head
	if h.Chunks > 0 {
		c.chunks = append(c.chunks, h.Tail)
	} else {
		err.that(h.Tail == chunk{}, "there is a last chunk, but the count of chunks is 0")
	}
	err.count("chunks", h.Chunks, uint64(len(c.chunks)))
	ids := c.ids
	for i, n := range c.chunks {
		live := 0
		for live < len(ids) && !n.Last.Less(ids[live]) {
			live++
		}
		if h.isCold(n.First) {
			c.cold.chunks = append(c.cold.chunks, n)
			err.that(n.Live > 0 && live == 0, "the cold chunk %v has %d live entries, and %d stored ones", n.First, n.Live, live)
		} else {
			err.that(live > 0 || h.deadTail(), "chunk %v has no entries", n.First)
			err.count("entries of a chunk", n.Live, uint64(live))
		}
		err.that(live == 0 || !ids[0].Less(n.First), "entry before chunk %v", n.First)
		err.that(n.Live <= n.Total, "chunk %v has %d live entries of %d", n.First, n.Live, n.Total)
		err.that(i == 0 || c.chunks[i-1].Last.Less(n.First), "chunk %v overlaps the one before", n.First)
		ids = ids[live:]
	}
	err.that(len(ids) == 0, "%d entries are in no chunk", len(ids))
	if h.policy != nil {
		size := uint64(0)
		for i := range c.chunks {
			size += h.sizeOf(&c.chunks[i])
		}
		err.count("bytes", h.policy.sizes.bytes, size)
	}
}

// finish verifies the group once all records of the value are added.
func (g *groupCheck) finish() error {
	gr := g.group
	err := disagreement{}
	all := gr.pending + gr.leftoverCount()
	err.count("pending entries", all, uint64(len(g.pending)))
	err.count("places in the order of claims", uint64(len(g.runs)), uint64(len(g.due)))
	g.checkLeftovers(&err)
	err.count("consumers", gr.consumers, uint64(len(g.members)))
	err.count("names of consumers", gr.consumers, uint64(len(g.names)))
	err.that(gr.loose < maxLoose, "%d deletions since the bounds were exact", gr.loose)
	for id, p := range g.pending {
		err.that(!id.Less(gr.minPending) && !gr.maxPending.Less(id), "%v is outside %v…%v", id, gr.minPending, gr.maxPending)
		err.that(p.cid != 0 || p.time < gr.released, "%v was released as number %d of %d", id, p.time, gr.released)
	}
	g.checkRuns(&err)
	g.checkOrder(&err)
	for cid := range g.owns {
		_, left := gr.findLeftover(cid)
		err.that(left || cid == 0 || g.members[cid] != nil, "consumer %d owns entries and does not exist", cid)
	}
	for cid, m := range g.members {
		err.that(m.cid == cid && g.names[string(m.name)] == cid, "consumer %d is %d, or its name's %d", cid, m.cid, g.names[string(m.name)])
		err.that(cid > 0 && cid < gr.nextCID, "consumer number %d is not below the next, %d", cid, gr.nextCID)
		err.count("entries of a consumer", m.pending, uint64(len(g.owns[cid])))
		err.that(m.loose < maxLoose, "%[2]d deletions since the bound of consumer %[1]d was exact", cid, m.loose)
		for id := range g.owns[cid] {
			err.that(!id.Less(m.minOwned), "%v of consumer %d is below %v", id, cid, m.minOwned)
		}
	}
	if err.first != nil {
		return fmt.Errorf("group %q: %w", gr.name, err.first)
	}
	return nil
}

// checkRetries verifies that each group with a retry policy has a key, and no other.
func (c *valueCheck) checkRetries(err *disagreement) {
	var names []string
	for _, g := range c.groups {
		if g.group != nil && g.group.retry != nil {
			names = append(names, string(g.group.name))
		}
	}
	slices.Sort(names)
	err.that(slices.Equal(names, c.retries), "the groups %q have retry policies, and keys stand for %q", names, c.retries)
}

// checkTurn verifies the turn of the run at start.
func (g *groupCheck) checkTurn(err *disagreement, start ID, p pendingEntry) {
	retry := g.group.retry
	if retry == nil {
		err.that(p.turn == turn{} || g.group.hides(p), "run %v has a turn, and the group no policy", start)
		return
	}
	at := claimPlace{p.due(), start}
	err.that(p.state != turnRetry || !at.less(retry.from), "run %v has the turn %d, before the first", start, p.at)
	err.that(!p.final() || !at.less(retry.finalFrom), "run %v has the final turn %d, before the first", start, p.at)
	if !retry.walking && !g.group.hides(p) {
		err.that(retry.renew(p) == p.turn, "run %v has the turn %+v, not %+v", start, p.turn, retry.renew(p))
	}
}

// checkRuns verifies the bounds of the runs and their keys in both indexes.
func (g *groupCheck) checkRuns(err *disagreement) {
	for start, p := range g.runs {
		due, ok := g.due[start]
		err.that(!start.Less(g.group.minPending), "run %v starts before %v", start, g.group.minPending)
		err.that(ok && due == p.due(), "run %v has place %#x in the order of claims, not %#x", start, due, p.due())
		err.that(!g.group.claimedBefore(due, start), "run %v has place %#x, below %#x of %v", start, due, g.group.minDue, g.group.minDueID)
		g.checkTurn(err, start, p)
		err.that(g.owned[start] == p.cid, "run %v belongs to consumer %d, not %d", start, p.cid, g.owned[start])
		if m := g.members[p.cid]; m != nil {
			err.that(!start.Less(m.minOwned), "run %v of consumer %d starts before %v", start, p.cid, m.minOwned)
		}
	}
	for start := range g.owned {
		_, ok := g.runs[start]
		err.that(ok, "run %v has an owner and does not exist", start)
	}
}

// checkLeftovers verifies the entries that deleted consumers have left.
func (g *groupCheck) checkLeftovers(err *disagreement) {
	for _, l := range g.group.leftovers {
		err.that(g.members[l.cid] == nil, "consumer %d has leftovers and exists", l.cid)
		err.that(l.count > 0, "consumer %d has no leftovers", l.cid)
		err.count("leftovers of a consumer", l.count, uint64(len(g.owns[l.cid])))
		for id := range g.owns[l.cid] {
			err.that(!id.Less(l.from), "leftover %v of consumer %d is below %v", id, l.cid, l.from)
		}
	}
}

// disagreement keeps the error of the first failed check.
type disagreement struct{ first error }

func (d *disagreement) that(ok bool, format string, args ...any) {
	if !ok && d.first == nil {
		d.first = fmt.Errorf(format, args...)
	}
}

func (d *disagreement) count(what string, counted, found uint64) {
	d.that(counted == found, "the count of %[2]s is %[1]d, but there are %[3]d", counted, what, found)
}

// entriesCheck collects the entries of one stream as they are stored.
type entriesCheck struct {
	blocks [][]entryEnd // in the order of their keys; atMS is zero for an entry without a deadline
	holes  map[ID]holes
}

// addBlock takes an entry or a block. rest is its key after the kind.
func (c *entriesCheck) addBlock(rest, value []byte) error {
	last, several, ok := parseEntryKey(rest)
	b := block{[]ID{last}, [][]byte{value}}
	if !ok {
		return fmt.Errorf("stream: %d bytes after the kind", len(rest))
	}
	if several {
		if err := b.decode(last, value); err != nil {
			return err
		}
	}
	entries := make([]entryEnd, len(b.ids))
	for i, id := range b.ids {
		if _, err := entryWords(b.values[i]); err != nil {
			return err
		}
		entries[i] = entryEnd{endOf(b.values[i]), id}
	}
	c.blocks = append(c.blocks, entries)
	return nil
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

// finish verifies the blocks and their holes against h, and returns the live entries.
func (c *entriesCheck) finish(err *disagreement, h *Head) (live []entryEnd) {
	g, before, trimmed := h.garbage, ID{}, uint64(0)
	for last := range c.holes {
		err.that(g.dueMS != 0 && g.mayHaveHoles(last), "the holes of %v are outside %+v", last, g)
		err.that(!h.Last.Less(last), "the holes of %v are beyond the greatest ID", last)
	}
	for _, b := range c.blocks {
		first, last := b[0].id, b[len(b)-1].id
		err.that(before.IsZero() || before.Less(first), "the block %v overlaps the one before", last)
		err.that(!h.Last.Less(last), "the block %v is beyond the greatest ID", last)
		before = last
		dead, n := c.holes[last], len(live)
		delete(c.holes, last)
		if last.Less(h.First) {
			err.that(h.trimmed.count > 0 && !last.Less(h.trimmed.from), "the trimmed entry %v is outside %+v", last, h.trimmed)
			trimmed++
			continue
		}
		err.that(!h.span.end(first).Less(last), "the block from %v to %v is wider than %+v", first, last, h.span)
		for i, e := range b {
			if !e.id.Less(h.First) && !dead.has(i) {
				live = append(live, e)
			}
		}
		err.that(len(live) > n, "the block %v has no live entry", last)
		err.that(len(live)-n == len(b) || g.dueMS != 0, "the block %v has deleted entries, and nothing is due", last)
	}
	for last := range c.holes {
		err.that(h.Length == 0 || last.Less(h.First), "the holes of %v have no block", last)
	}
	if h.span.none() {
		err.count("trimmed entries", h.trimmed.count, trimmed)
	}
	return live
}
