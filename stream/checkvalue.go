package stream

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// valueCheck collects the records of one value.
type valueCheck struct {
	head *Head

	value  []byte // of a string; nil: there was no value
	stored entriesCheck
	ids    []ID                   // of the live entries, once all records are added
	ends   map[entryEnd]bool      // the deadlines in the entries, and whether they have a key
	keys   []entryEnd             // the keys of deadlines
	chunks []chunk                // all but the last, which is in the head
	iids   map[byte]uint64        // number of records about idempotent IDs, by kind
	byPID  uint64                 // sum of the producers' counts of idempotent IDs
	groups map[uint64]*groupCheck // by number

	retries []string // names of the groups that have a key for a retry policy

	sched  schedCheck
	newest uint64 // keys for compaction

	elements elementCheck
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
}

func newValueCheck(h *Head) *valueCheck {
	return &valueCheck{head: h, iids: make(map[byte]uint64), ends: make(map[entryEnd]bool), groups: make(map[uint64]*groupCheck)}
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
	err.count("entries", h.Length, uint64(len(c.ids)))
	var first, last ID
	if n := len(c.ids); n > 0 {
		first, last = c.ids[0], c.ids[n-1]
	}
	err.that(h.First == first, "first entry %v, not %v", h.First, first)
	err.that(h.LastEntry == last, "last entry %v, not %v", h.LastEntry, last)
	c.checkChunks(&err)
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
		err.that(live > 0 || h.deadTail(), "chunk %v has no entries", n.First)
		err.count("entries of a chunk", n.Live, uint64(live))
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
