package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"millrace/admin"
	"millrace/internal/protocol/call"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// wholeStreamBytes is the memory up to which a stream of an export is loaded with one RESTORE. It is above wholeBytes,
// because other commands cannot set tickets, the counters of a retry policy, and the times of consumers.
const wholeStreamBytes = call.MaxBytes - 128<<10

// groupBuilder has the parts of a group that are converted when the key is whole.
type groupBuilder struct {
	index     int            // in Stream.Groups
	consumers map[string]int // indexes in Group.Consumers; rdb.Nobody for releasedTo, unless that is a real consumer
	retry     protocol.Retry
	retryLine int
}

func (streamType) checkLine(r *record) (needs string, has bool) {
	switch r.Type {
	case "stream", "partition":
		return "last_id, max_deleted_id and added", r.LastID != nil && r.MaxDeletedID != nil && r.Added != nil
	case "entry":
		return "an id, and fields as pairs of a name and a value", r.ID != nil && r.hasPairs()
	case "group":
		return "a group, a position, and entries_read from -1 on", r.Group != nil && r.Position != nil && r.EntriesRead != nil && *r.EntriesRead >= -1
	case "consumer":
		return "a group and a consumer, and no active_ms below -1", r.Group != nil && r.Consumer != nil && (r.ActiveMS == nil || *r.ActiveMS >= -1)
	case "pending":
		return "a group, a consumer, an id, deliveries and delivered_ms",
			r.Group != nil && r.Consumer != nil && r.ID != nil && r.Deliveries != nil && r.DeliveredMS != nil
	case "parked":
		return "a group and an id", r.Group != nil && r.ID != nil
	case "retry":
		return "a group and options", r.Group != nil && len(r.Options) > 0
	case "retention":
		return "options or inherited", len(r.Options)+len(r.Inherited) > 0
	case "scheduled":
		return "a ticket, and fields as pairs of a name and a value", r.Ticket != nil && r.hasPairs()
	case "idempotency":
		return "seconds, max_size and added", r.Seconds > 0 && r.MaxSize > 0 && r.Added != nil
	default: // idempotent
		return "a producer, an iid and an id", len(r.Producer) > 0 && len(r.IID) > 0 && r.ID != nil
	}
}

func (r *record) hasPairs() bool {
	return len(r.Fields) > 0 && !slices.ContainsFunc(r.Fields, func(pair []text) bool { return len(pair) != 2 })
}

// words returns the fields and their values in turn, and their bytes.
func (r *record) words() (words [][]byte, size int) {
	words = make([][]byte, 0, 2*len(r.Fields))
	for _, pair := range r.Fields {
		words, size = append(words, pair[0], pair[1]), size+len(pair[0])+len(pair[1])
	}
	return words, size
}

func (streamType) readLine(k *fileKey, r *record) error {
	if k.partitioning != nil {
		return k.readPartitioned(r)
	}
	err := k.readStream(r)
	if err == nil && r.Type == "stream" && r.By != nil {
		k.partitioning = partitioningOf(r)
	}
	return err
}

// readStream takes a line of a stream, or of a partition.
func (k *fileKey) readStream(r *record) error {
	switch {
	case k.Stream == nil:
		k.Stream = &rdb.Stream{Last: streamid.ID(*r.LastID), MaxDeleted: streamid.ID(*r.MaxDeletedID), Added: *r.Added, Fence: r.Fence, Tickets: r.Tickets, Partitions: int(r.Partitions)}
		k.Stream.Counts = rdb.Counts{Trimmed: r.Trimmed, TrimmedPending: r.TrimmedPending, Keyless: r.Keyless}
		k.Chunks, k.budget.Left = k.chunks, wholeStreamBytes
		k.groups, k.producers = make(map[string]*groupBuilder), make(map[string]int)
		if k.Stream.MaxDeleted.Compare(k.Stream.Last) > 0 {
			return errors.New("max_deleted_id is above last_id")
		}
	case r.Type == "entry":
		return k.entry(r)
	case r.Type == "group":
		return k.group(r)
	case r.Type == "consumer", r.Type == "pending", r.Type == "parked", r.Type == "retry":
		return k.addToGroup(r)
	case r.Type == "retention" && k.Stream.Policy == nil && k.Stream.Compact == nil && k.Stream.Inherited == nil:
		return cmp.Or(protocol.SetRetention(k.Stream, optionsOf(r.Options)), protocol.SetInherited(k.Stream, optionsOf(r.Inherited)))
	case r.Type == "scheduled":
		return k.scheduled(r)
	case r.Type == "idempotency" && k.Stream.IDMP == nil:
		k.Stream.IDMP = &rdb.IDMP{Seconds: r.Seconds, MaxSize: r.MaxSize, Added: *r.Added, Duplicates: r.Duplicates}
	case r.Type == "idempotent" && k.Stream.IDMP != nil:
		k.idempotent(r)
	default:
		return k.misfit(r)
	}
	return nil
}

// chargeStream is charge for a stream. Of a large one, only the first entry stays in memory.
func (k *fileKey) chargeStream(overspent error) {
	if s := k.Stream; overspent != nil && !k.large && len(s.Chunks) > 0 {
		s.Chunks = []rdb.Chunk{{Entries: []rdb.Entry{s.Chunks[0].Entries[0]}}}
	}
	k.charge(overspent)
}

func optionsOf(options map[string]text) protocol.Options {
	o := make(protocol.Options, len(options))
	for name, value := range options {
		o[strings.ToLower(name)] = string(value)
	}
	return o
}

func entryOf(r *record) (e rdb.Entry, size int) {
	words, size := r.words()
	return rdb.Entry{ID: streamid.ID(*r.ID), Words: words, EndMS: int64(r.ExpiresMS)}, size
}

// The size of a chunk that Redis makes by default.
const (
	chunkEntries = 100
	chunkBytes   = 4096
)

func (k *fileKey) entry(r *record) error {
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
	k.chargeStream(k.budget.Entry(len(e.Words), size))
	if e.EndMS != 0 && (!k.large || s.Ends == nil) {
		s.Ends = append(s.Ends, rdb.End{ID: e.ID, AtMS: e.EndMS})
	}
	if !k.large || len(s.Chunks) == 0 {
		appendEntry(s, e, size)
	}
	return nil
}

// appendEntry adds an entry of some bytes to the last chunk of s, or to a new one.
func appendEntry(s *rdb.Stream, e rdb.Entry, size int) {
	n := len(s.Chunks)
	if n == 0 || len(s.Chunks[n-1].Entries) == chunkEntries || s.Chunks[n-1].Bytes >= chunkBytes {
		s.Chunks, n = append(s.Chunks, rdb.Chunk{ID: e.ID}), n+1
	}
	c := &s.Chunks[n-1]
	c.Entries, c.Bytes = append(c.Entries, e), c.Bytes+size
}

func (k *fileKey) group(r *record) error {
	if k.groups[string(r.Group)] != nil {
		return fmt.Errorf("the group %v comes twice", admin.Text(r.Group))
	}
	k.groups[string(r.Group)] = &groupBuilder{index: len(k.Stream.Groups), consumers: make(map[string]int), retry: protocol.Retry{Turns: make(map[streamid.ID]protocol.NamedTurn)}}
	order, err := orderOf(r)
	k.Stream.Groups = append(k.Stream.Groups, rdb.Group{
		Name: r.Group, Delivered: streamid.ID(*r.Position), EntriesRead: *r.EntriesRead, Order: order, Counts: rdb.GroupCounts{Missed: r.Missed, Keyless: r.Keyless},
	})
	k.chargeStream(k.budget.Group(r.Group))
	return err
}

// addToGroup takes a consumer, a pending or parked entry, or a retry policy.
func (k *fileKey) addToGroup(r *record) error {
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
		b.retry.Options, b.retryLine = optionsOf(r.Options), k.last
		b.retry.Redeliveries, b.retry.DeadLetters, b.retry.DeadRun = r.Redeliveries, r.DeadLetters, r.DeadRun
	case r.Type == "parked":
		k.chargeStream(k.budget.Pending())
		return addParked(g, streamid.ID(*r.ID))
	case r.Type == "pending" && !known:
		return fmt.Errorf("no line before it has the consumer %v", admin.Text(r.Consumer))
	case r.Type == "pending":
		k.chargeStream(k.budget.Pending())
		return b.pending(g, r)
	case known:
		return fmt.Errorf("the consumer %v comes twice", admin.Text(r.Consumer))
	case string(r.Consumer) == releasedTo && r.SeenMS == 0: // the export has made it up
		b.consumers[releasedTo] = rdb.Nobody
	default:
		seenMS := int64(r.SeenMS)
		b.consumers[string(r.Consumer)] = len(g.Consumers)
		g.Consumers = append(g.Consumers, rdb.Consumer{Name: r.Consumer, SeenMS: seenMS, ActiveMS: *cmp.Or(r.ActiveMS, &seenMS)})
		k.chargeStream(k.budget.Consumer(r.Consumer))
	}
	return nil
}

func (b *groupBuilder) pending(g *rdb.Group, r *record) error {
	p := rdb.Pending{ID: streamid.ID(*r.ID), DeliveredMS: int64(*r.DeliveredMS), Deliveries: *r.Deliveries, Owner: b.consumers[string(r.Consumer)], Place: r.ReleaseOrder}
	var before streamid.ID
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
		b.retry.Turns[p.ID] = protocol.NamedTurn{State: r.Turn, AtMS: r.TurnMS, LastOwner: owner}
	}
	g.Pending = append(g.Pending, p)
	return addKeyHash(g, r.KeyHash)
}

func (k *fileKey) scheduled(r *record) error {
	words, size := r.words()
	s := protocol.Schedule{Words: words, TTLMS: r.TTLMS, EndMS: r.ExpiresMS, Name: r.Name, EveryMS: r.EveryMS, Times: r.Times, UntilMS: r.UntilMS}
	record, err := s.Record()
	if err == nil && (r.Ticket.Seq == 0 || r.Ticket.Seq > k.Stream.Tickets) {
		err = fmt.Errorf("the number of its ticket is not from 1 to the %d tickets of line %d", k.Stream.Tickets, k.first)
	}
	k.Stream.Scheduled = append(k.Stream.Scheduled, rdb.Scheduled{Ticket: streamid.ID(*r.Ticket), Record: record})
	k.chargeStream(k.budget.Entry(len(words), size+len(r.Name)+len(r.Times)))
	return err
}

func (k *fileKey) idempotent(r *record) {
	m := k.Stream.IDMP
	i, known := k.producers[string(r.Producer)]
	if !known {
		i, k.producers[string(r.Producer)] = len(m.Producers), len(m.Producers)
		m.Producers = append(m.Producers, rdb.Producer{Name: r.Producer})
	}
	m.Producers[i].IIDs = append(m.Producers[i].IIDs, rdb.IID{Text: r.IID, Entry: streamid.ID(*r.ID)})
	k.chargeStream(k.budget.IID(r.Producer, r.IID))
}

func (streamType) finish(k *fileKey) error {
	s := k.Stream
	for i := range s.Groups {
		g := &s.Groups[i]
		if s.IDMP == nil && !k.large && len(releaseOrder(g)) > 0 { // the payload for released entries has these limits too
			s.IDMP = &rdb.IDMP{Seconds: defaultIDMP, MaxSize: defaultIDMP}
		}
		if b := k.groups[string(g.Name)]; b.retryLine != 0 {
			if err := protocol.SetRetry(k.Name, g, b.retry); err != nil {
				return fmt.Errorf("line %d: %w", b.retryLine, err)
			}
		}
	}
	slices.SortFunc(s.Groups, func(a, b rdb.Group) int { return bytes.Compare(a.Name, b.Name) })
	if k.partitioning != nil {
		return k.finishPartitioned()
	}
	return nil
}

// chunks yields the entries of a stream. Those of a large one come from the file, in pages.
func (k *fileKey) chunks(yield func(*rdb.Chunk) bool) {
	for i := 0; !k.large && i < len(k.Stream.Chunks) && yield(&k.Stream.Chunks[i]); i++ {
	}
	c, done := new(rdb.Chunk), uint64(0)
	for rec := range k.again("entry", k.Stream.Length) {
		e, size := entryOf(rec)
		c.Entries, c.Bytes, done = append(c.Entries, e), c.Bytes+size, done+1
		if len(c.Entries) < pageRows && c.Bytes < pageBytes && done < k.Stream.Length {
			continue
		}
		if k.progress != nil {
			k.progress(int64(done))
		}
		if !yield(c) {
			return
		}
		c = new(rdb.Chunk)
	}
}

func (streamType) writeLines(j *lineWriter, k *rdb.Key) {
	j.line("stream", headOf(k.Stream))
	j.streamParts(k, nil)
}

// headOf returns the fields of the first line of a stream or a partition.
func headOf(s *rdb.Stream) object {
	head := object{"last_id": s.Last.String(), "added": s.Added, "max_deleted_id": s.MaxDeleted.String()}
	head.with("trimmed", s.Counts.Trimmed).with("trimmed_pending", s.Counts.TrimmedPending).with("keyless", s.Counts.Keyless)
	return head.with("fence", s.Fence).with("tickets", s.Tickets).with("partitions", uint64(s.Partitions))
}

// streamParts writes the other lines. waiting names the groups of a partition that wait for its parent.
func (j *lineWriter) streamParts(k *rdb.Key, waiting []string) {
	s := k.Stream
	for c := range k.Chunks {
		for _, e := range c.Entries {
			j.line("entry", object{"id": e.ID.String(), "fields": pairsOf(e.Words)}.with("expires_ms", uint64(e.EndMS)))
		}
	}
	for i := range s.Groups {
		j.groupHead(&s.Groups[i], slices.Contains(waiting, string(s.Groups[i].Name)))
		j.group(&s.Groups[i])
	}
	j.retention(k)
	for _, e := range s.Scheduled {
		j.scheduled(e)
	}
	j.producers(s.IDMP)
}

// retention writes the options of a stream, if it has any.
func (j *lineWriter) retention(k *rdb.Key) {
	own, inherited := protocol.RetentionOf(k.Stream), protocol.InheritedBy(k.Stream)
	if own["compact"] != "" && cmp.Or(own["trim-refs"], inherited["trim-refs"]) == "ACKED" { // no stream can be created with both
		delete(own, "compact")
		j.losses.Add(LeftOut+"a stream's compaction, which a rule of stream-policies suspends", string(k.Name))
	}
	o := object{"options": textOptions(own)}
	if len(inherited) > 0 {
		o["inherited"] = textOptions(inherited)
	}
	if len(own)+len(inherited) > 0 {
		j.line("retention", o)
	}
}

func pairsOf(words [][]byte) (pairs [][2]admin.Text) {
	for f := range slices.Chunk(words, 2) {
		pairs = append(pairs, [2]admin.Text{admin.Text(f[0]), admin.Text(f[1])})
	}
	return pairs
}

func textOptions(o protocol.Options) map[string]admin.Text {
	out := make(map[string]admin.Text, len(o))
	for name, value := range o {
		out[name] = admin.Text(value)
	}
	return out
}

// group writes the lines that follow groupHead. It writes the pending entries without an owner as those of the consumer releasedTo, as an RDB file has them.
func (j *lineWriter) group(g *rdb.Group) {
	group, retry, released := admin.Text(g.Name), protocol.RetryOf(g), releaseOrder(g)
	for _, c := range g.Consumers {
		o := object{"group": group, "consumer": admin.Text(c.Name), "seen_ms": c.SeenMS}
		if c.ActiveMS != c.SeenMS {
			o["active_ms"] = c.ActiveMS
		}
		j.line("consumer", o)
	}
	if len(released) > 0 && !slices.ContainsFunc(g.Consumers, func(c rdb.Consumer) bool { return string(c.Name) == releasedTo }) {
		j.line("consumer", object{"group": group, "consumer": releasedTo, "seen_ms": 0})
	}
	order := make(map[streamid.ID]uint64) // stays empty if the entries were released in the order of their IDs
	if !slices.IsSortedFunc(released, func(a, b rdb.Pending) int { return a.ID.Compare(b.ID) }) {
		for i, p := range released {
			order[p.ID] = uint64(i + 1)
		}
	}
	for i, p := range g.Pending {
		o := object{"group": group, "id": p.ID.String(), "consumer": releasedTo, "deliveries": p.Deliveries, "delivered_ms": p.DeliveredMS}
		if p.Owner != rdb.Nobody {
			o["consumer"] = admin.Text(g.Consumers[p.Owner].Name)
		}
		if t, has := retry.Turns[p.ID]; has && len(retry.Options) > 0 {
			if o["turn"], o["turn_ms"] = t.State, t.AtMS; t.LastOwner != rdb.Nobody {
				o["last_consumer"] = admin.Text(g.Consumers[t.LastOwner].Name)
			}
		}
		if g.Order != nil {
			o["key_hash"] = g.Order.Keys[i*keyHashBytes:][:keyHashBytes]
		}
		j.line("pending", o.with("release_order", order[p.ID]))
	}
	if len(retry.Options) > 0 {
		o := object{"group": group, "options": textOptions(retry.Options)}
		j.line("retry", o.with("redeliveries", retry.Redeliveries).with("dead_letters", retry.DeadLetters).with("dead_run", retry.DeadRun))
	}
}

// groupHead writes the first line of a group, and its parked entries.
func (j *lineWriter) groupHead(g *rdb.Group, waits bool) {
	o := object{"group": admin.Text(g.Name), "position": g.Delivered.String(), "entries_read": g.EntriesRead}
	if waits {
		o["waits"] = true
	}
	var parked []streamid.ID
	if g.Order != nil {
		o["ordered"], parked = admin.Text(g.Order.Field), g.Order.Parked
	}
	j.line("group", o.with("missed", g.Counts.Missed).with("keyless", g.Counts.Keyless))
	for _, id := range parked {
		j.line("parked", object{"group": admin.Text(g.Name), "id": id.String()})
	}
}

// releaseOrder returns the pending entries of g that have no owner, in the order in which they were released.
func releaseOrder(g *rdb.Group) (released []rdb.Pending) {
	for _, p := range g.Pending {
		if p.Owner == rdb.Nobody {
			released = append(released, p)
		}
	}
	slices.SortStableFunc(released, func(a, b rdb.Pending) int { return cmp.Compare(a.Place, b.Place) })
	return released
}

func (j *lineWriter) scheduled(e rdb.Scheduled) {
	s, err := protocol.ScheduleOf(e.Record)
	j.err = cmp.Or(j.err, err)
	o := object{"ticket": e.Ticket.String(), "fields": pairsOf(s.Words)}
	if len(s.Name) > 0 {
		o["name"] = admin.Text(s.Name)
	}
	if len(s.Times) > 0 {
		o["times"] = s.Times
	}
	j.line("scheduled", o.with("ttl_ms", s.TTLMS).with("expires_ms", s.EndMS).with("every_ms", s.EveryMS).with("until_ms", s.UntilMS))
}

func (j *lineWriter) producers(m *rdb.IDMP) {
	if m == nil || len(m.Producers) == 0 && m.Added+m.Duplicates == 0 && m.Seconds == defaultIDMP && m.MaxSize == defaultIDMP {
		return
	}
	j.line("idempotency", object{"seconds": m.Seconds, "max_size": m.MaxSize, "added": m.Added}.with("duplicates", m.Duplicates))
	for _, p := range m.Producers {
		for _, iid := range p.IIDs {
			j.line("idempotent", object{"producer": admin.Text(p.Name), "iid": admin.Text(iid.Text), "id": iid.Entry.String()})
		}
	}
}
