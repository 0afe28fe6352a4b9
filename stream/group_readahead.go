package streams

import "slices"

// recent holds copies of the last entries that were added to a stream with groups. Most consumers are
// close behind the producers, so their XREADGROUPs find the new entries here and need no iterator.
//
// The copies are valid until the stream is modified in another way than by adding an entry. For example,
// after an XDEL reads use the stored entries, and the next XADD begins a new list. Copies and stored
// entries are equal, and reading them costs equally many units (keyspace/budget.go), so replicas may differ
// in what they hold here.
type recent struct {
	modified uint64 // value of Head.Modified after the last entry was added
	after    ID     // the stream has no other live entries after this ID
	copies
}

// copies are the records of some entries in the order of their IDs.
type copies struct {
	ids  []ID
	ends []int // ends[i] is the end of the record of ids[i] in buf
	buf  []byte
}

func (c *copies) add(id ID, raw []byte) {
	c.ids = append(c.ids, id)
	c.buf = append(c.buf, raw...)
	c.ends = append(c.ends, len(c.buf))
}

// reset removes all copies and keeps their memory.
func (c *copies) reset() { c.ids, c.ends, c.buf = c.ids[:0], c.ends[:0], c.buf[:0] }

// The bounds of the copies of one stream. When there is no room, the oldest are dropped.
const (
	maxRecent      = 16
	maxRecentBytes = 2048
)

// maxRecentStreams bounds the streams of a State with copies, which take up to some 3 MiB. When
// there are more, all copies are dropped at the end of the batch.
const maxRecentStreams = 1000

// boundRecent drops the copies of all streams if there are too many.
func (s *State) boundRecent() {
	if s.withRecent <= maxRecentStreams {
		return
	}
	for h := range s.heads {
		h.recent = recent{}
	}
	s.withRecent = 0
}

// remember adds the record of an entry to h.recent. modified and last are the values of h.Modified and
// h.LastEntry before the entry was added to h.
func (h *Head) remember(id ID, raw []byte, modified uint64, last ID) {
	if h.GroupCount == 0 {
		return
	}
	r := &h.recent
	if r.modified != modified {
		r.after = last
		r.reset()
	}
	r.modified = h.Modified
	r.makeRoom(len(raw))
	if len(raw) > maxRecentBytes {
		r.after = id
		return
	}
	r.add(id, raw)
}

// makeRoom drops the oldest copies until there is room for one of size bytes, or none is left.
func (r *recent) makeRoom(size int) {
	n, start := 0, 0
	for n < len(r.ids) && (len(r.ids)-n == maxRecent || len(r.buf)-start+size > maxRecentBytes) {
		r.after, start = r.ids[n], r.ends[n]
		n++
	}
	if n == 0 {
		return
	}
	r.buf = r.buf[:copy(r.buf, r.buf[start:])]
	r.ids = r.ids[:copy(r.ids, r.ids[n:])]
	r.ends = r.ends[:copy(r.ends, r.ends[n:])]
	for i := range r.ends {
		r.ends[i] -= start
	}
}

// hasRecent reports whether h.recent has all entries from from on.
func (h *Head) hasRecent(from ID) bool {
	return len(h.recent.ids) > 0 && h.recent.modified == h.Modified && h.recent.after.Less(from)
}

// each calls f on the entries from from to to, both included, in order until f returns false or an error.
func (c *copies) each(from, to ID, f func(id ID, raw []byte) (bool, error)) error {
	i, _ := slices.BinarySearchFunc(c.ids, from, ID.Compare)
	for ; i < len(c.ids) && !to.Less(c.ids[i]); i++ {
		if more, err := f(c.ids[i], c.record(i)); err != nil || !more {
			return err
		}
	}
	return nil
}

// record returns the record of ids[i].
func (c *copies) record(i int) []byte {
	start := 0
	if i > 0 {
		start = c.ends[i-1]
	}
	return c.buf[start:c.ends[i]]
}

// find returns the record of id, and whether there is one.
func (c *copies) find(id ID) (raw []byte, ok bool) {
	i, ok := slices.BinarySearchFunc(c.ids, id, ID.Compare)
	if !ok {
		return nil, false
	}
	return c.record(i), true
}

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
