package streams

// readAhead holds copies of the entries that come after those that an XREADGROUP has delivered, because the
// next XREADGROUP of the group reads them. So only one of several such reads needs an iterator.
//
// The copies are all live entries after the ID after and up to the last copy, and maybe some that were trimmed
// since then, which are before Head.First. Copies and stored entries are equal, and reading them costs equally
// many units, so replicas may differ in what they hold here.
type readAhead struct {
	after ID
	copies
	used    bool // whether a read has found copies here
	refused int  // reads that may still not replace the copies; see maysReadAhead
}

const (
	// aheadTimes is the number of copies for each entry that an XREADGROUP delivers.
	aheadTimes = 8
	// maxAheadReads is the number of delivered entries up to which reading ahead pays.
	maxAheadReads = 100
	// maxAheadBytes bounds the copies of a stream.
	maxAheadBytes = 8 << 10
	// maxAheadStreams bounds the streams of a State with copies. They take up to some 5 MiB. Other streams
	// have to wait for maxAheadRefused reads until all copies are dropped.
	maxAheadStreams = 512
	maxAheadRefused = 4 * maxAheadStreams
)

// covers reports whether the copies have the first entry from from on.
func (a *readAhead) covers(from ID) bool {
	n := len(a.ids)
	return n > 0 && a.after.Less(from) && !a.ids[n-1].Less(from)
}

// forget removes all copies if id is among them, because that entry is deleted.
func (a *readAhead) forget(id ID) {
	if a.covers(id) {
		a.reset()
	}
}

// eachNew is Tx.eachEntry for the entries of h from from on. When f has ended the walk, it reads ahead.
func (tx *Tx) eachNew(h *Head, from ID, f func(id ID, raw []byte) (bool, error)) error {
	more, taken := true, 0
	take := func(id ID, raw []byte) (_ bool, err error) {
		if more, err = f(id, raw); err == nil && more {
			err = tx.Step(1)
		}
		taken++
		return more, err
	}
	if from.Less(h.First) {
		from = h.First
	}
	if h.coldFrom(from) { // no copies, because all replicas must miss the same blocks
		return tx.walkEntries(h, from, MaxID, false, take)
	}
	if h.next.covers(from) {
		h.next.used = true
		last := h.next.ids[len(h.next.ids)-1]
		err := h.next.each(from, MaxID, take)
		if err != nil || !more {
			return err
		}
		if from, err = last.Succ(); err != nil {
			return nil
		}
	}
	if h.hasRecent(from) || !tx.state.maysReadAhead(h) {
		return tx.walkEntries(h, from, MaxID, false, take)
	}
	return tx.walkEntries(h, from, MaxID, false, func(id ID, raw []byte) (bool, error) {
		if more {
			_, err := take(id, raw)
			h.next.after = id
			h.next.reset()
			h.next.used = false
			return more || taken <= maxAheadReads, err
		}
		if len(h.next.buf)+len(raw) > maxAheadBytes {
			return false, nil
		}
		h.next.add(id, raw)
		return len(h.next.ids) < aheadTimes*taken, nil
	})
}

// maysReadAhead reports whether a read of h may read ahead: there is room, and copies that no read has used yet
// stay for a while. Otherwise two groups that read different parts of a stream would replace each other's copies.
func (s *State) maysReadAhead(h *Head) bool {
	a := &h.next
	switch {
	case a.refused > 0:
		a.refused--
		return false
	case len(a.ids) > 0 && !a.used:
		a.refused = aheadTimes
		return false
	case a.ids != nil:
		return true
	}
	if s.withAhead >= maxAheadStreams {
		s.aheadRefused++
		return false
	}
	s.withAhead++
	h.next.ids = make([]ID, 0, 2*aheadTimes)
	return true
}

// boundAhead drops the copies of all streams once many others would need the room.
func (s *State) boundAhead() {
	if s.aheadRefused < maxAheadRefused {
		return
	}
	for h := range s.heads {
		h.next = readAhead{}
	}
	s.withAhead, s.aheadRefused = 0, 0
}
