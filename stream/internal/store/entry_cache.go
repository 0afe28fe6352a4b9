package store

import (
	"slices"

	"millrace/stream/streamid"
)

// recent holds copies of the last entries that were added to a stream with groups. Most consumers are
// close behind the producers, so their XREADGROUPs find the new entries here and need no iterator.
//
// The copies are valid until the stream is modified in another way than by adding an entry. For example,
// after an XDEL reads use the stored entries, and the next XADD begins a new list. Copies and stored
// entries are equal, and reading them costs equally many units (keyspace/budget.go), so replicas may differ
// in what they hold here.
type recent struct {
	modified uint64      // value of Head.Modified after the last entry was added
	After    streamid.ID // the stream has no other live entries after this ID
	copies
}

// copies are the records of some entries in the order of their IDs.
type copies struct {
	IDs  []streamid.ID
	ends []int // ends[i] is the end of the record of IDs[i] in Buf
	Buf  []byte
}

// Add appends a copy of an entry, whose ID is above all others of c.
func (c *copies) Add(id streamid.ID, raw []byte) {
	c.IDs = append(c.IDs, id)
	c.Buf = append(c.Buf, raw...)
	c.ends = append(c.ends, len(c.Buf))
}

// Reset removes all copies and keeps their memory.
func (c *copies) Reset() { c.IDs, c.ends, c.Buf = c.IDs[:0], c.ends[:0], c.Buf[:0] }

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
	for h := range s.Heads {
		h.Recent = recent{}
	}
	s.withRecent = 0
}

// remember adds the record of an entry to h.Recent. modified and last are the values of h.Modified and
// h.LastEntry before the entry was added to h.
func (h *Head) remember(id streamid.ID, raw []byte, modified uint64, last streamid.ID) {
	if h.GroupCount == 0 {
		return
	}
	r := &h.Recent
	if r.modified != modified {
		r.After = last
		r.Reset()
	}
	r.modified = h.Modified
	r.makeRoom(len(raw))
	if len(raw) > maxRecentBytes {
		r.After = id
		return
	}
	r.Add(id, raw)
}

// makeRoom drops the oldest copies until there is room for one of size bytes, or none is left.
func (r *recent) makeRoom(size int) {
	n, start := 0, 0
	for n < len(r.IDs) && (len(r.IDs)-n == maxRecent || len(r.Buf)-start+size > maxRecentBytes) {
		r.After, start = r.IDs[n], r.ends[n]
		n++
	}
	if n == 0 {
		return
	}
	r.Buf = r.Buf[:copy(r.Buf, r.Buf[start:])]
	r.IDs = r.IDs[:copy(r.IDs, r.IDs[n:])]
	r.ends = r.ends[:copy(r.ends, r.ends[n:])]
	for i := range r.ends {
		r.ends[i] -= start
	}
}

// HasRecent reports whether h.Recent has all entries from from on.
func (h *Head) HasRecent(from streamid.ID) bool {
	return len(h.Recent.IDs) > 0 && h.Recent.modified == h.Modified && h.Recent.After.Less(from)
}

// Each calls f on the entries from from to to, both included, in order until f returns false or an error.
func (c *copies) Each(from, to streamid.ID, f func(id streamid.ID, raw []byte) (bool, error)) error {
	i, _ := slices.BinarySearchFunc(c.IDs, from, streamid.ID.Compare)
	for ; i < len(c.IDs) && !to.Less(c.IDs[i]); i++ {
		if more, err := f(c.IDs[i], c.record(i)); err != nil || !more {
			return err
		}
	}
	return nil
}

// record returns the record of IDs[i].
func (c *copies) record(i int) []byte {
	start := 0
	if i > 0 {
		start = c.ends[i-1]
	}
	return c.Buf[start:c.ends[i]]
}

// find returns the record of id, and whether there is one.
func (c *copies) find(id streamid.ID) (raw []byte, ok bool) {
	i, ok := slices.BinarySearchFunc(c.IDs, id, streamid.ID.Compare)
	if !ok {
		return nil, false
	}
	return c.record(i), true
}

// readAhead holds copies of the entries that come after those that an XREADGROUP has delivered, because the
// next XREADGROUP of the group reads them. So only one of several such reads needs an iterator.
//
// The copies are all live entries after the ID After and up to the last copy, and maybe some that were trimmed
// since then, which are before Head.First. Copies and stored entries are equal, and reading them costs equally
// many units, so replicas may differ in what they hold here.
type readAhead struct {
	After streamid.ID
	copies
	Used    bool // whether a read has found copies here
	Refused int  // reads that may still not replace the copies; see groups.mayReadAhead
}

const (
	// MaxAheadStreams bounds the streams of a State with copies. They take up to some 5 MiB. Other streams
	// have to wait for maxAheadRefused reads until all copies are dropped.
	MaxAheadStreams = 512
	maxAheadRefused = 4 * MaxAheadStreams
)

// Covers reports whether the copies have the first entry from from on.
func (a *readAhead) Covers(from streamid.ID) bool {
	n := len(a.IDs)
	return n > 0 && a.After.Less(from) && !a.IDs[n-1].Less(from)
}

// Forget removes all copies if id is among them, because that entry is deleted.
func (a *readAhead) Forget(id streamid.ID) {
	if a.Covers(id) {
		a.Reset()
	}
}

// boundAhead drops the copies of all streams once many others would need the room.
func (s *State) boundAhead() {
	if s.AheadRefused < maxAheadRefused {
		return
	}
	for h := range s.Heads {
		h.Next = readAhead{}
	}
	s.WithAhead, s.AheadRefused = 0, 0
}

// refusalsPerRoom is how many streams for each room must ask in vain before all rooms are cleared.
const refusalsPerRoom = 64

// frontRooms bounds the streams of a State that read far ahead. A stream keeps its room, even when it is deleted, until all are cleared.
type frontRooms struct{ Taken, Refused int }

// boundFronts clears all rooms once many other streams have needed one.
func (s *State) boundFronts() {
	if s.Fronts.Refused <= refusalsPerRoom*s.Fronts.Taken {
		return
	}
	for h := range s.Heads {
		if h.HasRoom {
			h.HasRoom = false
			h.Following = nil
			h.Ahead = nil
			h.Spared.Front = nil
		}
	}
	s.Fronts = frontRooms{}
}

// extendAhead notes the ID of an entry that is about to be added, if h.Ahead has all others. So a short stream never reads its IDs.
func (h *Head) extendAhead(id streamid.ID) {
	n := len(h.Ahead)
	hasAll := uint64(n)+1 == h.Length && h.unsettled == 0 && !h.HasCold()
	if hasAll && n < cap(h.Ahead) {
		h.Ahead = append(h.Ahead, id)
	}
}
