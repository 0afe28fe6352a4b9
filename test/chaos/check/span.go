package check

import "time"

// removals are the clients' knowledge about the entries that they took out of a stream by XDEL and XTRIM MINID.
type removals struct {
	deletedAt map[ID]time.Duration // when an XDEL of the entry was answered
	maybeCut  ID                   // the greatest MINID that was sent
	cut       ID                   // the MINID of the last XTRIM that was answered, at cutAt
	cutAt     time.Duration
}

// Deleted records that an XDEL of an entry was answered.
func (s *Stream) Deleted(id ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.removals.deletedAt == nil {
		s.removals.deletedAt = map[ID]time.Duration{}
	}
	s.removals.deletedAt[id] = s.book.Now()
}

// Cutting records that an exact XTRIM MINID is about to be sent.
func (s *Stream) Cutting(minID ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.removals.maybeCut.Less(minID) {
		s.removals.maybeCut = minID
	}
}

// Cut records that an exact XTRIM MINID was answered.
func (s *Stream) Cut(minID ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removals.cut, s.removals.cutAt = minID, s.book.Now()
}

// removedBefore reports whether the removal of an entry was answered before a time.
func (r *removals) removedBefore(id ID, t time.Duration) bool {
	at, deleted := r.deletedAt[id]
	return deleted && at < t || id.Less(r.cut) && r.cutAt < t
}

// Span is the reply of a linearizable read from the middle of a stream.
type Span struct {
	How      string        // names the command in a violation
	Began    time.Duration // when it was sent
	From, To ID            // the reply claims to have all entries between these, both included
	Items    []Item        // by rising ID
}

// CheckSpan checks that a read has no gap, no altered entry, and no entry whose removal was answered before it began.
func (s *Stream) CheckSpan(r Span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	got := make(map[ID]bool, len(r.Items))
	for i, it := range r.Items {
		got[it.ID] = true
		if it.ID.Less(r.From) || r.To.Less(it.ID) || i > 0 && !r.Items[i-1].ID.Less(it.ID) {
			s.book.Add("S6", "%s: %s from %v to %v returned %v out of order", s.Name, r.How, r.From, r.To, it.ID)
		}
		if s.see(r.How, it.ID, it.Payload) != nil && it.Filler != Filler(it.Payload) {
			s.book.Add("S4", "%s: %s: %v (%s) has a second value that is not the one that was sent", s.Name, r.How, it.ID, it.Payload)
		}
		if s.removals.removedBefore(it.ID, r.Began) {
			s.book.Add("B2", "%s: %s returned %v, whose removal was answered before it began", s.Name, r.How, it.ID)
		}
	}
	for i := range s.entries {
		e := &s.entries[i]
		inside := (e.state == acked || e.state == found) && !e.id.Less(r.From) && !r.To.Less(e.id)
		if inside && !got[e.id] && !e.gone && !e.id.Less(s.removals.maybeCut) {
			s.book.Add("B1", "%s: %s from %v to %v lacks %s (%v)", s.Name, r.How, r.From, r.To, s.payload(i), e.id)
			return
		}
	}
}
