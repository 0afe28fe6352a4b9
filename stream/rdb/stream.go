package rdb

import (
	"bytes"
	"slices"
)

// A stream. Numbers are lengths (reader.go). An ID is two lengths, a raw ID sixteen bytes,
// big-endian, and a time an i64, little-endian. "from 19 on" means: in values of type 19 or
// above (payload.go).
//
//	chunks × { chunk (chunk.go) }
//	length, last ID
//	first ID, greatest deleted ID, added             from 19 on
//	groups × {
//	    name, delivered ID
//	    entries read                                 from 19 on
//	    pending × { raw ID, time, deliveries }
//	    consumers × {
//	        name, seen: time
//	        active: time                             from 21 on
//	        pending × { raw ID }
//	    }
//	    released × { raw ID }                        from 27 on
//	}
//	seconds, size,                                   from 26 on
//	producers × { name, iids × { iid, ID } }
//	iids added, duplicates
//
// Type 19 has no active times. When a consumer was last active at another time than it was
// last seen, Millrace adds a trailer to it:
//
//	'M' 'R' 'A', consumers of all groups × { active: time }
//
// Properties that no type has are in a second trailer, at the end of a value of any type:
//
//	'M' 'R' 'P', properties until the end × { name: u8, value }
//
// Redis ignores bytes after a value, so that it can still read the stream; see docs/design/keyspace.md.
// Millrace refuses a property that it does not know.

// The starts of Millrace's trailers.
const (
	activeTrailer   = "MRA"
	propertyTrailer = "MRP"
)

// The names of properties.
const (
	propertyFence       = 'F' // the value is a length
	propertyPolicy      = 'P' // a string
	propertyEnd         = 'E' // an ID and a time; there may be many
	propertyCompact     = 'C' // a string
	propertyTickets     = 'T' // a length
	propertyScheduled   = 'S' // an ID and a string; there may be many
	propertyGroup       = 'G' // the index of a group, and a string; one for each group at most
	propertyOrder       = 'O' // the index of a group, two strings, and a length with as many IDs; one for each group at most
	propertyCounts      = 'N' // two lengths: Counts.Trimmed and Counts.TrimmedPending
	propertyGroupCounts = 'M' // the index of a group, and two lengths; one for each group at most
)

// Stream is a stream in a payload.
type Stream struct {
	Chunks     []Chunk // in the order of their IDs
	Length     uint64  // number of entries that are not deleted
	Last       ID      // greatest ID ever
	MaxDeleted ID      // greatest deleted ID
	Added      uint64  // number of entries ever added
	Fence      uint64  // the least fence of its writers; zero: none
	Policy     []byte  // which entries it deletes by itself, as package stream encodes it; nil: none
	Ends       []End   // deadlines of entries, in the order of their IDs
	Compact    []byte  // the field by which it is compacted; empty: none
	Tickets    uint64  // number of entries ever scheduled
	Scheduled  []Scheduled
	Groups     []Group
	IDMP       *IDMP // nil: the stream has had no idempotent producer; never nil when an entry was released
	Counts     Counts
	// Partitions is the number of partitions that an export has merged into this stream; zero: it had none. No payload has it.
	Partitions int
	// Tiered says that an export has left out a local limit of the stream. No payload has it.
	Tiered bool
	// Inherited has the rules that an exported stream follows beside its Policy, in the same encoding; nil: none. No payload has it.
	Inherited []byte
}

// Counts are the counters in XINFO STREAM key POLICY.
type Counts struct {
	Trimmed        uint64 // entries that the Policy has deleted
	TrimmedPending uint64 // pending entries that were deleted with them
	Keyless        uint64 // entries of a partition that lacked its field. No payload has it.
}

// GroupCounts are the counters in XINFO GROUPS key POLICY that are no part of a retry policy.
type GroupCounts struct {
	Missed  uint64 // entries that the group has lost to limits
	Keyless uint64 // entries that lacked the field of its Order
}

// First returns the ID of the first entry, or 0-0 when there is none.
func (s *Stream) First() ID {
	if len(s.Chunks) == 0 {
		return ID{}
	}
	return s.Chunks[0].Entries[0].ID
}

// End is the deadline of an entry.
type End struct {
	ID   ID
	AtMS int64
}

// Scheduled is an entry that is added later.
type Scheduled struct {
	Ticket ID
	Record []byte // as package stream encodes it
}

// Group is a consumer group.
type Group struct {
	Name        []byte
	Delivered   ID
	EntriesRead int64     // -1: not known
	Pending     []Pending // in the order of their IDs
	Consumers   []Consumer
	Policy      []byte // its retry policy, as package stream encodes it; nil: none
	Order       *Order // nil: the group is not ordered
	Counts      GroupCounts
}

// Order is the state of a group that has at most one pending entry for each value of a field.
type Order struct {
	Field  []byte
	Keys   []byte // for each pending entry, a hash of its value, as package stream encodes it
	Parked []ID   // entries up to Group.Delivered that are still to be delivered, in rising order
	// ParkedKeys is Keys for the parked entries. No payload has it, because it follows from the entries.
	ParkedKeys []byte
}

// Consumer is a member of a group. Times are in milliseconds since the Unix epoch.
type Consumer struct {
	Name     []byte
	SeenMS   int64
	ActiveMS int64 // -1: never
}

// Nobody is the owner of a released entry.
const Nobody = -1

// Pending is an entry that was delivered and is not acknowledged.
type Pending struct {
	ID          ID
	DeliveredMS int64 // zero when it was released
	Deliveries  uint64
	Owner       int    // index of its consumer, or Nobody
	Place       uint64 // of a released entry: its number in the order of release, from 0
}

// IDMP holds the settings, counts and idempotent IDs of a stream's producers.
type IDMP struct {
	Seconds, MaxSize  uint64 // how long and how many IDs of each producer are remembered
	Added, Duplicates uint64 // idempotent IDs ever added, and XADDs that repeated one
	Producers         []Producer
}

// Producer is an idempotent producer.
type Producer struct {
	Name []byte
	IIDs []IID // the oldest first
}

// IID is an idempotent ID and the entry that it became.
type IID struct {
	Text  []byte
	Entry ID
	// Number counts the idempotent IDs of the stream from 1, and the age of this one counts from RecordedMS. No payload has them.
	Number     uint64
	RecordedMS int64
}

func (r *reader) stream(kind byte) *Stream {
	s := &Stream{}
	var after, floor ID // the greatest ID of the chunk before, and the ID that the next key must exceed
	for n := r.length(); n > 0 && r.err == nil; n-- {
		chunk := r.chunk(floor)
		// Before 7.0, Redis lets XSETID go back below a deleted entry, so that a chunk may begin below one.
		r.recode = r.recode || !after.Less(chunk.ID)
		switch {
		case !r.inFile:
			floor = chunk.Last
		case len(chunk.Entries) > 0:
			floor = chunk.end()
		}
		// In Redis, XTRIM MINID can leave a chunk whose entries are all deleted.
		if after = chunk.Last; r.err == nil && len(chunk.Entries) > 0 {
			if r.inFile && len(s.Chunks) == 2 { // the checks below need only the first and the last
				s.Chunks = s.Chunks[:1]
			}
			s.Chunks = append(s.Chunks, chunk)
			s.Length += uint64(len(chunk.Entries))
		}
	}
	counted := r.length()
	if counted != s.Length {
		r.miscounted("stream of %d entries counts %d", s.Length, counted)
	}
	s.Last = r.id()
	if n := len(s.Chunks); n > 0 && s.Last.Less(after) {
		if end := s.Chunks[n-1].end(); s.Last.Less(end) {
			r.fail("greatest ID %v is below the entry %v", s.Last, end)
		}
		s.Chunks[n-1].Last = s.Last
	}
	s.Added = s.Length
	if kind >= typeStream2 {
		r.id() // the first ID, which the chunks show as well
		s.MaxDeleted, s.Added = r.id(), r.signed("entries added")
	}
	if counted < s.Length { // the number of added entries may be short by as many
		s.Added = max(s.Added, s.Length)
	}
	if s.Added < s.Length || s.Last.Less(s.MaxDeleted) {
		r.fail("stream of %d entries up to %v says it had %d up to %v", s.Length, s.Last, s.Added, s.MaxDeleted)
	}
	names := make(map[string]bool)
	for n := r.length(); n > 0 && r.err == nil; n-- {
		g := r.group(kind, s)
		if names[string(g.Name)] {
			r.fail("two groups %q", g.Name)
		}
		names[string(g.Name)] = true
		s.Groups = append(s.Groups, g)
	}
	if kind >= typeStream4 {
		s.IDMP = r.idmp()
	}
	if r.inFile {
		return s
	}
	if kind == typeStream2 && bytes.HasPrefix(r.b, []byte(activeTrailer)) {
		r.active(s)
	}
	if r.err == nil && len(r.b) > 0 {
		r.properties(s)
	}
	return s
}

// miscounted handles a count that disagrees with the entries of a stream. Redis loads such a stream and serves its
// entries, so in a file they are trusted.
func (r *reader) miscounted(format string, args ...any) {
	if r.recode = true; !r.inFile {
		r.fail(format, args...)
	}
}

func (r *reader) group(kind byte, s *Stream) Group {
	g := Group{Name: r.string(), Delivered: r.id()}
	r.stop(r.budget.Group(g.Name))
	if kind >= typeStream2 {
		if g.EntriesRead = int64(r.length()); g.EntriesRead < -1 {
			r.fail("group that has read %d entries", g.EntriesRead)
		}
	} else {
		g.EntriesRead = s.readUpTo(g.Delivered)
	}
	last := ID{}
	for n := r.length(); n > 0 && r.err == nil; n-- {
		p := Pending{ID: r.rawID(), DeliveredMS: r.time(0), Deliveries: r.signed("deliveries"), Owner: Nobody}
		r.stop(r.budget.Pending())
		if !last.Less(p.ID) {
			r.fail("pending entry %v is not after %v", p.ID, last)
		}
		last = p.ID
		g.Pending = append(g.Pending, p)
	}
	owned := 0
	names := make(map[string]bool)
	for n := r.length(); n > 0 && r.err == nil; n-- {
		c := Consumer{Name: r.string(), SeenMS: r.time(0)}
		c.ActiveMS = c.SeenMS
		if kind >= typeStream3 {
			c.ActiveMS = r.time(-1)
		}
		r.stop(r.budget.Consumer(c.Name))
		if names[string(c.Name)] {
			r.fail("two consumers %q", c.Name)
		}
		names[string(c.Name)] = true
		owned += r.owned(&g, len(g.Consumers))
		g.Consumers = append(g.Consumers, c)
	}
	released := 0
	if kind >= typeStream5 {
		released = r.released(&g)
	}
	if owned+released != len(g.Pending) {
		r.fail("group of %d pending entries, of which %d have an owner and %d were released", len(g.Pending), owned, released)
	}
	return g
}

// owned reads the IDs that a consumer owns, sets the owner of these pending entries, and
// returns their number.
func (r *reader) owned(g *Group, owner int) int {
	count, last := 0, ID{}
	for n := r.length(); n > 0 && r.err == nil; n-- {
		id := r.rawID()
		p := g.find(id)
		switch {
		case p == nil:
			r.fail("consumer owns %v, which is not pending", id)
		case p.Owner != Nobody:
			r.fail("pending entry %v has two owners", id)
		case !last.Less(id):
			r.fail("consumer owns %v after %v", id, last)
		default:
			p.Owner = owner
			count++
		}
		last = id
	}
	return count
}

// released reads the IDs of the released entries, sets their places, and returns their
// number.
func (r *reader) released(g *Group) int {
	place := make(map[ID]uint64)
	for n := r.length(); n > 0 && r.err == nil; n-- {
		id := r.rawID()
		p := g.find(id)
		if _, twice := place[id]; twice || p == nil || p.Owner != Nobody {
			r.fail("released entry %v is not pending, has an owner, or comes twice", id)
			break
		}
		p.Place = uint64(len(place))
		place[id] = p.Place
	}
	return len(place)
}

// find returns the pending entry with this ID, or nil.
func (g *Group) find(id ID) *Pending {
	i, ok := slices.BinarySearchFunc(g.Pending, id, func(p Pending, id ID) int { return p.ID.Compare(id) })
	if !ok {
		return nil
	}
	return &g.Pending[i]
}

// readUpTo estimates the number of entries that a group has read when id was the last one,
// or returns -1. It is for payloads of before Redis 7.0, which have neither this number nor
// the greatest deleted ID. The rule is Redis's: streamEstimateDistanceFromFirstEverEntry in
// redis src/t_stream.c.
func (s *Stream) readUpTo(id ID) int64 {
	switch first := s.First(); {
	case s.Length == 0:
		return 0
	case id == s.Last:
		return int64(s.Added)
	case id.Less(first):
		return 0
	case id == first:
		return 1
	}
	return -1
}

func (r *reader) idmp() *IDMP {
	m := &IDMP{Seconds: r.length(), MaxSize: r.length()}
	names := make(map[string]bool)
	for n := r.length(); n > 0 && r.err == nil; n-- {
		p := Producer{Name: r.string()}
		if names[string(p.Name)] {
			r.fail("two producers %q", p.Name)
		}
		names[string(p.Name)] = true
		r.stop(r.budget.Producer(p.Name))
		iids := make(map[string]bool)
		for n := r.length(); n > 0 && r.err == nil; n-- {
			iid := IID{Text: r.string(), Entry: r.id()}
			r.stop(r.budget.IID(p.Name, iid.Text))
			if iids[string(iid.Text)] {
				r.fail("two idempotent IDs %q", iid.Text)
			}
			iids[string(iid.Text)] = true
			p.IIDs = append(p.IIDs, iid)
		}
		m.Producers = append(m.Producers, p)
	}
	m.Added, m.Duplicates = r.signed("idempotent IDs"), r.signed("duplicates")
	return m
}

// active reads the trailer with the active times of all consumers.
func (r *reader) active(s *Stream) {
	r.next(uint64(len(activeTrailer)))
	for _, g := range s.Groups {
		for i := range g.Consumers {
			g.Consumers[i].ActiveMS = r.time(-1)
		}
	}
}

// properties reads the trailer with properties.
func (r *reader) properties(s *Stream) {
	if mark := r.next(uint64(len(propertyTrailer))); string(mark) != propertyTrailer {
		r.fail("a stream is followed by %q", mark)
	}
	for r.err == nil && len(r.b) > 0 {
		name := r.u8()
		switch {
		case name == propertyFence && s.Fence == 0:
			if s.Fence = r.signed("the fence"); s.Fence == 0 {
				r.fail("the fence is zero")
			}
		case name == propertyPolicy && s.Policy == nil:
			s.Policy = append([]byte{}, r.string()...)
		case name == propertyEnd && uint64(len(s.Ends)) < s.Length:
			s.Ends = append(s.Ends, End{r.id(), r.time(1)})
		case name == propertyCompact && s.Compact == nil:
			s.Compact = r.string()
		case name == propertyTickets && s.Tickets == 0:
			s.Tickets = r.signed("tickets")
		case name == propertyScheduled:
			s.Scheduled = append(s.Scheduled, Scheduled{r.id(), r.string()})
			r.stop(r.budget.Entry(0, len(s.Scheduled[len(s.Scheduled)-1].Record)))
		case name == propertyGroup:
			if i := r.length(); i < uint64(len(s.Groups)) && s.Groups[i].Policy == nil {
				s.Groups[i].Policy = append([]byte{}, r.string()...)
			} else {
				r.fail("group %d does not exist, or has two policies", i)
			}
		case name == propertyOrder:
			r.order(s)
		case name == propertyCounts && s.Counts == Counts{}:
			if s.Counts = (Counts{Trimmed: r.signed("a count"), TrimmedPending: r.signed("a count")}); s.Counts == (Counts{}) {
				r.fail("the counts are zero")
			}
		case name == propertyGroupCounts:
			r.groupCounts(s)
		default:
			r.fail("property %q is not known, or comes too often", name)
		}
	}
}

// groupCounts reads the property with the counters of a group.
func (r *reader) groupCounts(s *Stream) {
	i, counts := r.length(), GroupCounts{Missed: r.signed("a count"), Keyless: r.signed("a count")}
	if i >= uint64(len(s.Groups)) || s.Groups[i].Counts != (GroupCounts{}) || counts == (GroupCounts{}) {
		r.fail("group %d does not exist, or its counts are zero or come twice", i)
		return
	}
	s.Groups[i].Counts = counts
}

// order reads the property of an ordered group.
func (r *reader) order(s *Stream) {
	i := r.length()
	if i >= uint64(len(s.Groups)) || s.Groups[i].Order != nil {
		r.fail("group %d does not exist, or has two orders", i)
		return
	}
	o := &Order{Field: r.string(), Keys: r.string()}
	for n := r.length(); n > 0 && r.err == nil; n-- {
		o.Parked = append(o.Parked, r.id())
		r.stop(r.budget.Pending())
	}
	s.Groups[i].Order = o
}
