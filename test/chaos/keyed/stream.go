package keyed

import (
	"hash/crc32"
	"slices"
	"strconv"

	"millrace/test/chaos/check"
)

// The sequence number of an ID in a partitioned stream is below maxSeq, and its remainder by stride is the partition.
const (
	stride = 1000
	maxSeq = 1_000_000_000
)

// Stream is a stream whose entries have keys. No entry is ever deleted.
type Stream struct {
	Name string
	m    *Model

	// sizes are the numbers of partitions that were asked for, the oldest first; nil for an ordinary stream.
	// They begin with 0 if it is converted.
	// The stream is known to have reached sizes[reached].
	sizes   []int
	reached int

	writes  []*Write            // by number
	acked   []*Write            // in the order of their replies
	floors  map[string]check.ID // the greatest acknowledged ID of each key
	horizon check.ID            // the greatest ID that a read in the order of IDs has returned
	cursors []*Cursor
	groups  []*Group
}

// Write is one XADD, with all its repetitions.
type Write struct {
	Stream *Stream
	Key    string
	number int

	id        check.ID // zero until a reply or a read shows it
	acked     bool
	refused   bool
	floor     check.ID // of its key, when it began
	horizon   check.ID // of its stream, when it began
	firstSize int      // the stream's reached, when it began
}

// Payload returns the value that tells w from the other writes of its stream.
func (w *Write) Payload() string { return strconv.Itoa(w.number) }

// Entry is an entry that a server returned.
type Entry struct {
	ID           check.ID
	Key, Payload string
}

// NewStream adds a stream with a number of partitions, which is 0 for an ordinary stream.
func (m *Model) NewStream(name string, partitions int) *Stream {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &Stream{Name: name, m: m, floors: map[string]check.ID{}}
	if partitions > 0 {
		s.sizes = []int{partitions}
	}
	m.streams = append(m.streams, s)
	return s
}

func (s *Stream) violated(invariant, format string, args ...any) {
	s.m.problems.Add(invariant, "%s: "+format, append([]any{s.Name}, args...)...)
}

// Scaling records that a SCALE, or the CONVERT of an ordinary stream, is about to be sent.
func (s *Stream) Scaling(partitions int) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if s.sizes == nil {
		s.sizes = []int{0}
	}
	s.sizes = append(s.sizes, partitions)
}

// Scaled records that the last SCALE or CONVERT has answered OK.
func (s *Stream) Scaled() {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	s.reached = len(s.sizes) - 1
	s.m.tally.Add(SawScale, 1)
	for _, g := range s.groups {
		g.countLag(s.sizes[s.reached])
	}
}

// Begin records that an XADD is about to be sent. Its outcome is unknown until [Write.Acked] or [Write.Refused].
func (s *Stream) Begin(key string) *Write {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	w := &Write{Stream: s, Key: key, number: len(s.writes), floor: s.floors[key], horizon: s.horizon, firstSize: s.reached}
	s.writes = append(s.writes, w)
	return w
}

// Acked records the reply of w. ahead is nil, or an acknowledged write of the same key that stood before w in a pipeline.
// Neither of the two may have been repeated, because a repetition can be done after the write behind it.
func (w *Write) Acked(id check.ID, ahead *Write) {
	s := w.Stream
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	w.found(id)
	w.acked, s.acked = true, append(s.acked, w)
	if s.floors[w.Key].Less(id) {
		s.floors[w.Key] = id
	}
	if ahead == nil {
		return
	}
	s.m.tally.Add(SawPipelined, 1)
	if !ahead.id.Less(id) {
		s.violated("K2", "key %s got %v, and then %v in the same pipeline", w.Key, ahead.id, id)
	}
}

// Refused records that w was certainly not done.
func (w *Write) Refused() {
	s := w.Stream
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	w.refused = true
	if w.hasID() {
		s.violated("K1", "write %d was refused, but exists as %v", w.number, w.id)
	}
}

func (w *Write) hasID() bool { return w.id != check.ID{} }

// found checks an ID that w has in a reply or a read.
func (w *Write) found(id check.ID) {
	s := w.Stream
	if w.hasID() {
		if id != w.id {
			s.violated("K1", "write %d of key %s exists twice, as %v and %v", w.number, w.Key, w.id, id)
		}
		return
	}
	w.id = id
	if w.refused {
		s.violated("K1", "write %d was refused, but exists as %v", w.number, id)
	}
	if !w.floor.Less(id) {
		s.violated("K2", "key %s got %v, though %v was acknowledged before the write began", w.Key, id, w.floor)
	} else if !w.horizon.Less(id) {
		s.violated("K3", "a write got %v, though a read had returned %v before it began", id, w.horizon)
	}
	if s.sizes == nil || s.sizes[w.firstSize] == 0 { // an ordinary stream may give any ID
		return
	}
	possible := s.sizes[w.firstSize:]
	if id.Seq >= maxSeq || !slices.ContainsFunc(possible, func(n int) bool { return partitionOf(w.Key, n) == id.Seq%stride }) {
		s.violated("K2", "%v is no ID for key %s with %v partitions", id, w.Key, possible)
	}
}

func partitionOf(key string, partitions int) uint64 {
	return uint64(crc32.ChecksumIEEE([]byte(key))) % uint64(partitions)
}

// writeOf returns the write of an entry. If there is none, it adds a violation and returns nil.
func (s *Stream) writeOf(e Entry) *Write {
	n, err := strconv.Atoi(e.Payload)
	if err != nil || n < 0 || n >= len(s.writes) || s.writes[n].Key != e.Key {
		s.violated("K1", "nobody sent the entry %+v", e)
		return nil
	}
	return s.writes[n]
}

// see is writeOf, and checks the entry's ID.
func (s *Stream) see(e Entry) *Write {
	w := s.writeOf(e)
	if w != nil {
		w.found(e.ID)
	}
	return w
}

// set is a set of writes of one stream.
type set []bool

func (s set) has(w *Write) bool { return w.number < len(s) && s[w.number] }

func (s *set) add(w *Write) {
	for len(*s) <= w.number {
		*s = append(*s, false)
	}
	(*s)[w.number] = true
}
