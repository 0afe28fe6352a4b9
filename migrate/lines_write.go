package migrate

import (
	"cmp"
	"encoding/json"
	"io"
	"slices"

	"millrace/admin"
	"millrace/stream"
	"millrace/stream/rdb"
)

// An export as JSON lines has a line for each part of a value, and the lines of a key follow each other.
// docs/reference/export.md lists the types and their fields. State that Redis has too keeps the lines of the first
// release with an export. Other state adds types and fields only where a key has it.

// lineWriter writes such a file.
type lineWriter struct {
	enc    *json.Encoder
	losses *Tally
	key    admin.Text // of the value that is being written
	err    error      // the first one
}

func newLineWriter(w io.Writer, losses *Tally) *lineWriter {
	return &lineWriter{enc: json.NewEncoder(w), losses: losses}
}

type object map[string]any

// with adds a number unless it is zero.
func (o object) with(name string, n uint64) object {
	if n != 0 {
		o[name] = n
	}
	return o
}

func (j *lineWriter) line(kind string, o object) {
	o["key"], o["type"] = j.key, kind
	if j.err == nil {
		j.err = j.enc.Encode(o)
	}
}

// Write adds the lines of a key.
func (j *lineWriter) Write(k *rdb.Key) error {
	j.key = admin.Text(k.Name)
	switch {
	case k.Elements != nil:
		for e := range k.Elements {
			j.line("element", object{"value": admin.Text(e)})
		}
	case k.Set != nil:
		for _, member := range k.Set {
			j.line(setMember, object{"member": admin.Text(member)})
		}
	case k.Hash != nil:
		for _, f := range k.Hash {
			j.line("field", object{"field": admin.Text(f.Name), "value": admin.Text(f.Value)})
		}
	case k.ZSet != nil:
		for _, m := range k.ZSet {
			j.line("member", object{"member": admin.Text(m.Name), "score": string(m.Text)})
		}
	case k.Stream != nil:
		j.stream(k)
	default:
		j.line("string", object{"value": admin.Text(k.String)})
	}
	if k.ExpireAtMS != 0 {
		j.line("expiry", object{"at_ms": k.ExpireAtMS})
	}
	return j.err
}

// Close does nothing, because the format has no end mark.
func (j *lineWriter) Close() error { return nil }

func (j *lineWriter) stream(k *rdb.Key) {
	s := k.Stream
	head := object{"last_id": s.Last.String(), "added": s.Added, "max_deleted_id": s.MaxDeleted.String()}
	j.line("stream", head.with("fence", s.Fence).with("tickets", s.Tickets).with("partitions", uint64(s.Partitions)))
	for c := range k.Chunks {
		for _, e := range c.Entries {
			j.line("entry", object{"id": e.ID.String(), "fields": pairsOf(e.Words)}.with("expires_ms", uint64(e.EndMS)))
		}
	}
	for i := range s.Groups {
		j.group(&s.Groups[i])
	}
	retention := stream.RetentionOf(s)
	if retention["compact"] != "" && retention["trim-refs"] == "ACKED" { // no stream can have both as its own
		delete(retention, "compact")
		j.losses.Add(LeftOut+"a stream's compaction, which a rule of stream-policies suspends", string(k.Name))
	}
	if len(retention) > 0 {
		j.line("retention", object{"options": textOptions(retention)})
	}
	for _, e := range s.Scheduled {
		j.scheduled(e)
	}
	j.producers(s.IDMP)
}

func pairsOf(words [][]byte) (pairs [][2]admin.Text) {
	for f := range slices.Chunk(words, 2) {
		pairs = append(pairs, [2]admin.Text{admin.Text(f[0]), admin.Text(f[1])})
	}
	return pairs
}

func textOptions(o stream.Options) map[string]admin.Text {
	out := make(map[string]admin.Text, len(o))
	for name, value := range o {
		out[name] = admin.Text(value)
	}
	return out
}

// group writes the pending entries without an owner as those of the consumer releasedTo, as an RDB file has them.
func (j *lineWriter) group(g *rdb.Group) {
	group, retry, released := admin.Text(g.Name), stream.RetryOf(g), releaseOrder(g)
	j.groupHead(g)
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
	order := make(map[rdb.ID]uint64) // stays empty if the entries were released in the order of their IDs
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
func (j *lineWriter) groupHead(g *rdb.Group) {
	o := object{"group": admin.Text(g.Name), "position": g.Delivered.String(), "entries_read": g.EntriesRead}
	var parked []rdb.ID
	if g.Order != nil {
		o["ordered"], parked = admin.Text(g.Order.Field), g.Order.Parked
	}
	j.line("group", o)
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
	s, err := stream.ScheduleOf(e.Record)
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
