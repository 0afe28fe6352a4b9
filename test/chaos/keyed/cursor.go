package keyed

import "millrace/test/chaos/check"

// Cursor is a client that reads a stream from its start in the order of IDs, each time after the last ID that it has got.
type Cursor struct {
	s       *Stream
	last    check.ID
	seen    set
	checked int // so many of s.acked are in seen, or were reported
	due     int // so many of s.acked had their replies when the present read began
}

// NewCursor returns a cursor at the start of s.
func (s *Stream) NewCursor() *Cursor {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	c := &Cursor{s: s}
	s.cursors = append(s.cursors, c)
	return c
}

// Begin records that a read is about to be sent, and returns the ID after which it reads.
func (c *Cursor) Begin() check.ID {
	c.s.m.mu.Lock()
	defer c.s.m.mu.Unlock()
	c.due = len(c.s.acked)
	return c.last
}

// Read records the entries that the read returned. end says that it reached the end of the stream.
func (c *Cursor) Read(entries []Entry, end bool) {
	s := c.s
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	for _, e := range entries {
		if !c.last.Less(e.ID) {
			s.violated("K3", "a read returned %v after %v", e.ID, c.last)
		}
		c.last = e.ID
		if w := s.see(e); w != nil {
			c.seen.add(w)
		}
	}
	s.raiseHorizon(c.last)
	s.m.tally.Add(SawRead, len(entries))
	if end {
		s.m.tally.Add(SawEnd, 1)
	}
	for ; c.checked < len(s.acked); c.checked++ {
		switch w := s.acked[c.checked]; {
		case c.seen.has(w):
		case !c.last.Less(w.id):
			s.violated("K3", "a cursor has passed %v without reading it, and is at %v", w.id, c.last)
		case end && c.checked < c.due:
			s.violated("K3", "a read found the end at %v, though %v was acknowledged before it began", c.last, w.id)
		default:
			return
		}
	}
}

// Greatest records an ID that XREVRANGE or XINFO has returned as the last one. All writes that begin later must be above it.
func (s *Stream) Greatest(id check.ID) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	s.raiseHorizon(id)
}

func (s *Stream) raiseHorizon(id check.ID) {
	if s.horizon.Less(id) {
		s.horizon = id
	}
}

// checkPassed checks that c has read each of the stream's entries up to its position, also those without a reply.
func (c *Cursor) checkPassed(all []*Write) {
	for _, w := range all {
		if !c.last.Less(w.id) && !c.seen.has(w) {
			c.s.violated("K3", "%v lies behind a cursor at %v that has not read it", w.id, c.last)
			return
		}
	}
}
