package inspect

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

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

	sched  schedCheck
	newest uint64            // keys for compaction
	layout *partition.Layout // nil: there was none
}

// NewValueCheck returns the consistency check of the stream h. [Check.AddValue] takes it when it is finished.
func NewValueCheck(h *store.Head) keyspace.Checker {
	return &valueCheck{
		head: h, cold: coldStream{head: h},
		iids: make(map[byte]uint64), ends: make(map[store.EntryEnd]bool), groups: make(map[uint64]*groupCheck),
	}
}

// of returns the groupCheck with this number, which it creates if necessary.
func (c *valueCheck) of(gid uint64) *groupCheck {
	g := c.groups[gid]
	if g == nil {
		g = &groupCheck{
			members: make(map[uint64]*store.Consumer), names: make(map[string]uint64),
			runs: make(map[streamid.ID]store.PendingEntry), pending: make(map[streamid.ID]store.PendingEntry),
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
		if _, err = store.PrintIDMPRecord(c.head, kind, value); err == nil && kind == store.KindProducer {
			var p store.Producer
			p, err = store.DecodeProducer(c.head, value)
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
	if p := h.Policy; p != nil && p.EmptySinceMS != 0 {
		err.That(h.Length == 0, "it has entries, and counts as empty since %d", p.EmptySinceMS)
		err.That(h.AgendaMS != 0 || !retention.IsUnused(h), "DELETE-EMPTY applies to it, and it is not on the agenda")
	}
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

// checkSpared verifies the number of spared entries, and the bounds of the pending ones.
func (c *valueCheck) checkSpared(err *keyspace.Findings) {
	h, s := c.head, &c.head.Spared
	if s.None() {
		return
	}
	count := uint64(0)
	for _, n := range c.cold.chunks {
		if s.Has(n.Last) {
			count += n.Live
		}
	}
	for e := range c.stored.live(h) {
		if !s.Has(e.ID) {
			break
		}
		count++
	}
	err.Count("spared entries", s.Count, count)
	for _, g := range c.groups {
		if g.group == nil || h.Length == 0 {
			continue
		}
		bound := s.HeldFrom
		if g.group.Retry.On() {
			bound = s.RetryFrom
		}
		for id, p := range g.pending {
			isOverlooked := !id.Less(h.UnsparedFrom()) && id.Less(bound) && !g.group.Hides(p)
			err.That(!isOverlooked, "%v is pending, and trims look only from %v on", id, bound)
		}
	}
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
