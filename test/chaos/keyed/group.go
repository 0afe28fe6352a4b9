package keyed

import (
	"time"

	"millrace/test/chaos/check"
)

// Group is a consumer group that reads a stream from its start. Any number of workers share an ordered group.
// A plain group has one worker and no retry policy, so that the order of its first deliveries is known.
type Group struct {
	Name    string
	Stream  *Stream
	Ordered bool

	handled   map[*Write]*handling
	lastFresh map[string]check.ID // of a plain group: the last first delivery of each key
}

// handling is what the workers of a group know about one entry. Its times are those of the run; zero: not yet.
type handling struct {
	delivered time.Duration // the first reply with the entry had arrived
	acking    time.Duration // the first XACK was about to be sent
	acked     time.Duration // the first XACK had its reply
}

// NewGroup adds a group to s.
func (s *Stream) NewGroup(name string, ordered bool) *Group {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	g := &Group{Name: name, Stream: s, Ordered: ordered, handled: map[*Write]*handling{}, lastFresh: map[string]check.ID{}}
	s.groups = append(s.groups, g)
	return g
}

// Delivered records the entries in the reply of a call that began at a time of the run, and returns their writes.
// fresh says that the call was XREADGROUP with the ID >, and not a claim.
func (g *Group) Delivered(entries []Entry, began time.Duration, fresh bool) (writes []*Write) {
	s := g.Stream
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	for _, e := range entries {
		w := s.see(e)
		if w == nil {
			continue
		}
		writes = append(writes, w)
		switch h := g.handled[w]; {
		case h == nil:
			g.handled[w] = &handling{delivered: s.m.problems.Now()}
		case h.acked != 0 && h.acked < began:
			s.violated("G3", "group %s delivered %v after its XACK had answered", g.Name, e.ID)
		case g.Ordered:
			s.m.tally.Add(SawRedelivery, 1)
		}
		if fresh && !g.Ordered {
			s.m.tally.Add(SawPlain, 1)
			if last := g.lastFresh[w.Key]; !last.Less(e.ID) {
				s.violated("K5", "group %s first delivered %v of key %s after %v", g.Name, e.ID, w.Key, last)
			}
			g.lastFresh[w.Key] = e.ID
		}
	}
	return writes
}

// Acking records that an XACK of delivered entries is about to be sent.
func (g *Group) Acking(writes []*Write) {
	g.stamp(writes, func(h *handling) *time.Duration { return &h.acking })
}

// Acked records that the XACK has answered.
func (g *Group) Acked(writes []*Write) {
	g.stamp(writes, func(h *handling) *time.Duration { return &h.acked })
}

// stamp sets one of the times of each write to the present, unless it is set.
func (g *Group) stamp(writes []*Write, field func(*handling) *time.Duration) {
	m := g.Stream.m
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, w := range writes {
		if at := field(g.handled[w]); *at == 0 {
			*at = m.problems.Now()
		}
	}
}

// countLag counts the entries that a plain group must still deliver before it may read the new partition of their key.
func (g *Group) countLag(partitions int) {
	for _, w := range g.Stream.acked {
		if !g.Ordered && g.handled[w] == nil && w.id.Seq%stride != partitionOf(w.Key, partitions) {
			g.Stream.m.tally.Add(SawLag, 1)
		}
	}
}

// checkDrained checks a group that has nothing left to deliver. all are the entries of its stream, by rising ID.
//
// In an ordered group, an entry stays pending until somebody sends its XACK. So the next entry of its key must not have
// arrived before that. This one rule excludes both a wrong order and two pending entries.
func (g *Group) checkDrained(all []*Write) {
	s, sight := g.Stream, SawOrdered
	if s.sizes != nil {
		sight = SawOrderedParts
	}
	previous := map[string]*Write{}
	for _, w := range all {
		h, before := g.handled[w], previous[w.Key]
		previous[w.Key] = w
		if h == nil && w.acked { // a write without a reply may have been done after the group was drained
			s.violated("G1", "group %s never delivered %v", g.Name, w.id)
		}
		if h == nil || before == nil || !g.Ordered {
			continue
		}
		s.m.tally.Add(sight, 1)
		if b := g.handled[before]; b == nil || b.acking == 0 || h.delivered < b.acking {
			s.violated("K4", "group %s delivered %v of key %s at %v, before anybody acknowledged %v", g.Name, w.id, w.Key, h.delivered, before.id)
		}
	}
}
