package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/call"
	"millrace/stream"
	"millrace/stream/rdb"
)

// wholeStreamBytes is the memory up to which a stream of an export is loaded with one RESTORE. It is above wholeBytes,
// because other commands cannot set tickets, the counters of a retry policy, and the times of consumers.
const wholeStreamBytes = call.MaxBytes - 128<<10

// fileKey is a key of an export.
type fileKey struct {
	*rdb.Key
	kind        string // the type of its first line
	first, last int    // the numbers of its lines
	// large marks a value that one RESTORE does not make. Its entries or elements are not in memory: Chunks and
	// elements read them from the file again, and set readErr if that fails.
	large    bool
	elements iter.Seq2[[]byte, []byte] // the names of a hash, a set or a sorted set, with their values or scores
	count    int64                     // of these
	readErr  error

	lastEntry rdb.ID // of a stream
}

// keyBuilder checks the lines of a key, and puts its value together.
type keyBuilder struct {
	fileKey
	budget    rdb.Budget
	groups    map[string]*groupBuilder
	producers map[string]int // indexes in IDMP.Producers
}

// groupBuilder has the parts of a group that are converted when the key is whole.
type groupBuilder struct {
	index     int            // in Stream.Groups
	consumers map[string]int // indexes in Group.Consumers; rdb.Nobody for releasedTo, unless that is a real consumer
	retry     stream.Retry
	retryLine int
}

// newKey begins a key with its first line.
func newKey(r *record, line int) (*keyBuilder, error) {
	k := &keyBuilder{fileKey: fileKey{Key: &rdb.Key{Name: r.Key}, kind: r.Type, first: line, last: line}, budget: rdb.Budget{Left: wholeBytes}}
	switch r.Type {
	case "string":
		k.String, k.large = r.Value, len(r.Value) > wholeStreamBytes
	case "element":
		k.listElement(r)
	case "field", "member", setMember:
		return k, k.add(r, line)
	case "stream":
		k.Stream = &rdb.Stream{Last: rdb.ID(*r.LastID), MaxDeleted: rdb.ID(*r.MaxDeletedID), Added: *r.Added, Fence: r.Fence, Tickets: r.Tickets, Partitions: int(r.Partitions)}
		k.budget.Left, k.groups, k.producers = wholeStreamBytes, make(map[string]*groupBuilder), make(map[string]int)
		if k.Stream.MaxDeleted.Compare(k.Stream.Last) > 0 {
			return nil, errors.New("max_deleted_id is above last_id")
		}
	default:
		return nil, fmt.Errorf("the key %v begins with a line of the type %s: the lines of a key must follow each other, in the order of the export", admin.Text(r.Key), r.Type)
	}
	return k, nil
}

// add takes a further line of the key.
func (k *keyBuilder) add(r *record, line int) error {
	k.last = line
	switch {
	case r.Type == "expiry" && k.ExpireAtMS == 0:
		k.ExpireAtMS = r.AtMS
		return nil
	case r.Type == k.kind && r.Type == "element":
		k.listElement(r)
		return nil
	case r.Type == k.kind && isElement(r.Type):
		return k.element(r)
	case k.Stream == nil:
	case r.Type == "entry":
		return k.entry(r)
	case r.Type == "group":
		return k.group(r)
	case r.Type == "consumer", r.Type == "pending", r.Type == "parked", r.Type == "retry":
		return k.addToGroup(r)
	case r.Type == "retention" && k.Stream.Policy == nil && k.Stream.Compact == nil:
		return stream.SetRetention(k.Stream, optionsOf(r))
	case r.Type == "scheduled":
		return k.scheduled(r)
	case r.Type == "idempotency" && k.Stream.IDMP == nil:
		k.Stream.IDMP = &rdb.IDMP{Seconds: r.Seconds, MaxSize: r.MaxSize, Added: *r.Added, Duplicates: r.Duplicates}
		return nil
	case r.Type == "idempotent" && k.Stream.IDMP != nil:
		k.idempotent(r)
		return nil
	}
	return fmt.Errorf("a line of the type %s does not fit the key %v, which begins as a %s in line %d", r.Type, admin.Text(k.Name), k.kind, k.first)
}

// charge takes the result of a charge to the budget. When that is spent, the key is large, and only its first entry stays in memory.
func (k *keyBuilder) charge(overspent error) {
	if overspent == nil || k.large {
		return
	}
	k.large, k.Value = true, rdb.Value{Stream: k.Stream}
	if s := k.Stream; s != nil && len(s.Chunks) > 0 {
		s.Chunks = []rdb.Chunk{{Entries: []rdb.Entry{s.Chunks[0].Entries[0]}}}
	}
}

func (k *keyBuilder) element(r *record) error {
	name, value := elementOf(r)
	var score float64
	if r.Type == "member" {
		var err error
		if score, err = strconv.ParseFloat(*r.Score, 64); err != nil || math.IsNaN(score) {
			return fmt.Errorf("the score %.40q is not a number", *r.Score)
		}
	}
	k.count++
	switch k.charge(k.budget.Element(name, len(value))); {
	case k.large:
	case r.Type == setMember:
		k.Set = append(k.Set, name)
	case r.Type == "member":
		k.ZSet = append(k.ZSet, rdb.Member{Name: name, Score: score, Text: value})
	default:
		k.Hash = append(k.Hash, rdb.Field{Name: name, Value: value})
	}
	return nil
}

// setMember is the type of the line of a member of a set. That of a sorted set has the type "member".
const setMember = "set_member"

// isElement reports whether a line of a type is an element of a hash, a set or a sorted set.
func isElement(lineType string) bool {
	return lineType == "field" || lineType == "member" || lineType == setMember
}

// elementOf returns the name and the value of a field, or the name of a member and its score, if it has one.
func elementOf(r *record) (name, value []byte) {
	switch r.Type {
	case setMember:
		return r.Member, nil
	case "member":
		return r.Member, []byte(*r.Score)
	}
	return r.Field, r.Value
}

func optionsOf(r *record) stream.Options {
	o := make(stream.Options, len(r.Options))
	for name, value := range r.Options {
		o[strings.ToLower(name)] = string(value)
	}
	return o
}

func entryOf(r *record) (e rdb.Entry, size int) {
	words, size := r.words()
	return rdb.Entry{ID: rdb.ID(*r.ID), Words: words, EndMS: int64(r.ExpiresMS)}, size
}

// The size of a chunk that Redis makes by default.
const (
	chunkEntries = 100
	chunkBytes   = 4096
)

func (k *keyBuilder) entry(r *record) error {
	s := k.Stream
	e, size := entryOf(r)
	switch {
	case e.ID.Compare(k.lastEntry) <= 0:
		return fmt.Errorf("the entry %v is not after %v", e.ID, k.lastEntry)
	case e.ID.Compare(s.Last) > 0:
		return fmt.Errorf("the entry %v is above the last_id of its stream, %v", e.ID, s.Last)
	case s.Length == s.Added:
		return fmt.Errorf("the stream has more entries than the %d that line %d says were added", s.Added, k.first)
	}
	k.lastEntry = e.ID
	s.Length++
	k.charge(k.budget.Entry(len(e.Words), size))
	if e.EndMS != 0 && (!k.large || s.Ends == nil) {
		s.Ends = append(s.Ends, rdb.End{ID: e.ID, AtMS: e.EndMS})
	}
	n := len(s.Chunks)
	if k.large && n > 0 {
		return nil
	}
	if n == 0 || len(s.Chunks[n-1].Entries) == chunkEntries || s.Chunks[n-1].Bytes >= chunkBytes {
		s.Chunks, n = append(s.Chunks, rdb.Chunk{ID: e.ID}), n+1
	}
	c := &s.Chunks[n-1]
	c.Entries, c.Bytes = append(c.Entries, e), c.Bytes+size
	return nil
}

func (k *keyBuilder) group(r *record) error {
	if k.groups[string(r.Group)] != nil {
		return fmt.Errorf("the group %v comes twice", admin.Text(r.Group))
	}
	k.groups[string(r.Group)] = &groupBuilder{index: len(k.Stream.Groups), consumers: make(map[string]int), retry: stream.Retry{Turns: make(map[rdb.ID]stream.Turn)}}
	order, err := orderOf(r)
	k.Stream.Groups = append(k.Stream.Groups, rdb.Group{Name: r.Group, Delivered: rdb.ID(*r.Position), EntriesRead: *r.EntriesRead, Order: order})
	k.charge(k.budget.Group(r.Group))
	return err
}

// addToGroup takes a consumer, a pending or parked entry, or a retry policy.
func (k *keyBuilder) addToGroup(r *record) error {
	b := k.groups[string(r.Group)]
	if b == nil {
		return fmt.Errorf("no line before it has the group %v", admin.Text(r.Group))
	}
	g := &k.Stream.Groups[b.index]
	_, known := b.consumers[string(r.Consumer)]
	switch {
	case r.Type == "retry" && b.retryLine != 0:
		return fmt.Errorf("the group has a retry policy in line %d already", b.retryLine)
	case r.Type == "retry":
		b.retry.Options, b.retryLine = optionsOf(r), k.last
		b.retry.Redeliveries, b.retry.DeadLetters, b.retry.DeadRun = r.Redeliveries, r.DeadLetters, r.DeadRun
	case r.Type == "parked":
		k.charge(k.budget.Pending())
		return addParked(g, rdb.ID(*r.ID))
	case r.Type == "pending" && !known:
		return fmt.Errorf("no line before it has the consumer %v", admin.Text(r.Consumer))
	case r.Type == "pending":
		k.charge(k.budget.Pending())
		return b.pending(g, r)
	case known:
		return fmt.Errorf("the consumer %v comes twice", admin.Text(r.Consumer))
	case string(r.Consumer) == releasedTo && r.SeenMS == 0: // the export has made it up
		b.consumers[releasedTo] = rdb.Nobody
	default:
		seenMS := int64(r.SeenMS)
		b.consumers[string(r.Consumer)] = len(g.Consumers)
		g.Consumers = append(g.Consumers, rdb.Consumer{Name: r.Consumer, SeenMS: seenMS, ActiveMS: *cmp.Or(r.ActiveMS, &seenMS)})
		k.charge(k.budget.Consumer(r.Consumer))
	}
	return nil
}

func (b *groupBuilder) pending(g *rdb.Group, r *record) error {
	p := rdb.Pending{ID: rdb.ID(*r.ID), DeliveredMS: int64(*r.DeliveredMS), Deliveries: *r.Deliveries, Owner: b.consumers[string(r.Consumer)], Place: r.ReleaseOrder}
	var before rdb.ID
	if n := len(g.Pending); n > 0 {
		before = g.Pending[n-1].ID
	}
	if p.ID.Compare(before) <= 0 {
		return fmt.Errorf("the pending entry %v is not after %v", p.ID, before)
	}
	if string(r.Consumer) == releasedTo && p.DeliveredMS == 0 {
		p.Owner = rdb.Nobody
	}
	if p.Owner == rdb.Nobody && r.Turn != "" {
		owner, known := b.consumers[string(r.LastConsumer)]
		if !known || r.LastConsumer == nil {
			owner = rdb.Nobody
		}
		b.retry.Turns[p.ID] = stream.Turn{State: r.Turn, AtMS: r.TurnMS, LastOwner: owner}
	}
	g.Pending = append(g.Pending, p)
	return addKeyHash(g, r.KeyHash)
}

func (k *keyBuilder) scheduled(r *record) error {
	words, size := r.words()
	s := stream.Schedule{Words: words, TTLMS: r.TTLMS, EndMS: r.ExpiresMS, Name: r.Name, EveryMS: r.EveryMS, Times: r.Times, UntilMS: r.UntilMS}
	record, err := s.Record()
	if err == nil && (r.Ticket.Seq == 0 || r.Ticket.Seq > k.Stream.Tickets) {
		err = fmt.Errorf("the number of its ticket is not from 1 to the %d tickets of line %d", k.Stream.Tickets, k.first)
	}
	k.Stream.Scheduled = append(k.Stream.Scheduled, rdb.Scheduled{Ticket: rdb.ID(*r.Ticket), Record: record})
	k.charge(k.budget.Entry(len(words), size+len(r.Name)+len(r.Times)))
	return err
}

func (k *keyBuilder) idempotent(r *record) {
	m := k.Stream.IDMP
	i, known := k.producers[string(r.Producer)]
	if !known {
		i, k.producers[string(r.Producer)] = len(m.Producers), len(m.Producers)
		m.Producers = append(m.Producers, rdb.Producer{Name: r.Producer})
	}
	m.Producers[i].IIDs = append(m.Producers[i].IIDs, rdb.IID{Text: r.IID, Entry: rdb.ID(*r.ID)})
	k.charge(k.budget.IID(r.Producer, r.IID))
}

// finish returns the key after its last line. An error names its line.
func (k *keyBuilder) finish() (*fileKey, error) {
	s := k.Stream
	if s == nil {
		return &k.fileKey, nil
	}
	for i := range s.Groups {
		g := &s.Groups[i]
		if s.IDMP == nil && !k.large && len(releaseOrder(g)) > 0 { // the payload for released entries has these limits too
			s.IDMP = &rdb.IDMP{Seconds: defaultIDMP, MaxSize: defaultIDMP}
		}
		if b := k.groups[string(g.Name)]; b.retryLine != 0 {
			if err := stream.SetRetry(k.Name, g, b.retry); err != nil {
				return nil, fmt.Errorf("line %d: %w", b.retryLine, err)
			}
		}
	}
	slices.SortFunc(s.Groups, func(a, b rdb.Group) int { return bytes.Compare(a.Name, b.Name) })
	return &k.fileKey, nil
}

// payload returns the value of a key that is not large, for RESTORE.
func (k *fileKey) payload() []byte {
	switch {
	case k.Stream != nil:
		return rdb.EncodeStream(k.Stream)
	case k.List != nil:
		return rdb.EncodeList(k.List)
	case k.Set != nil:
		return rdb.EncodeSet(k.Set, false)
	case k.Hash != nil:
		return rdb.EncodeHash(k.Hash, false)
	case k.ZSet != nil:
		return rdb.EncodeZSet(k.ZSet, false)
	}
	return rdb.EncodeString(k.String)
}
