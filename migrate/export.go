package migrate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"

	"millrace/admin"
	"millrace/backup"
	"millrace/kv"
	"millrace/stream"
	"millrace/stream/rdb"
)

// releasedTo is the consumer that gets released entries, because Redis before 8.8 has no pending entry without an owner.
const releasedTo = "(released)"

// defaultIDMP is the IDMP-DURATION and the IDMP-MAXSIZE of a stream that Redis loads from the file.
const defaultIDMP = 100

// keyWriter writes a file in one format.
type keyWriter interface {
	Write(*rdb.Key) error
	Close() error
}

// Export writes the keys of a point of a backup as an RDB file, or as JSON lines. It counts the keys, and the things that the file cannot hold.
func Export(ctx context.Context, r *backup.Repository, p *backup.Point, match Pattern, asRDB bool, w io.Writer) ([]Count, error) {
	var file keyWriter = &jsonLines{enc: json.NewEncoder(w)}
	if asRDB {
		file = rdb.NewFileWriter(w)
	}
	var t Tally
	err := r.Visit(ctx, p, func(state kv.Reader, first, last uint16) error {
		return stream.Export(state, first, last, p.Time.UnixMilli(), func(k *rdb.Key) error {
			if !match.has(string(k.Name)) || bytes.HasPrefix(k.Name, []byte(positionPrefix)) {
				return ctx.Err()
			}
			t.Add("keys", string(k.Name))
			if k.Stream != nil {
				adoptReleased(k.Stream)
				defer t.losses(k) // deadlines of entries show only while these are written
			}
			return cmp.Or(file.Write(k), ctx.Err())
		})
	})
	return t.Counts(), cmp.Or(err, file.Close())
}

// adoptReleased gives the pending entries without an owner to the consumer releasedTo.
func adoptReleased(s *rdb.Stream) {
	for i := range s.Groups {
		g := &s.Groups[i]
		owner := slices.IndexFunc(g.Consumers, func(c rdb.Consumer) bool { return string(c.Name) == releasedTo })
		for j := range g.Pending {
			if g.Pending[j].Owner != rdb.Nobody {
				continue
			}
			if owner < 0 {
				owner = len(g.Consumers)
				g.Consumers = append(g.Consumers, rdb.Consumer{Name: []byte(releasedTo)})
			}
			g.Pending[j].Owner = owner
		}
	}
}

// losses counts the properties of a stream that a file cannot hold.
func (t *Tally) losses(k *rdb.Key) {
	s := k.Stream
	for range s.Scheduled {
		t.Add(LeftOut+"delayed or repeating entries", string(k.Name))
	}
	for kind, has := range map[string]bool{
		"idempotent IDs":             s.IDMP != nil && len(s.IDMP.Producers) > 0,
		"limits for idempotent IDs":  s.IDMP != nil && (s.IDMP.Seconds != defaultIDMP || s.IDMP.MaxSize != defaultIDMP),
		"fence":                      s.Fence != 0,
		"retention":                  s.Policy != nil || s.Ends != nil || len(s.Compact) > 0,
		"retry policies and filters": slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Policy != nil }),
	} {
		if has {
			t.Add(LeftOut+"a stream's "+kind, string(k.Name))
		}
	}
}

// jsonLines writes a line for each part of a value. docs/how-to/migration.md has examples.
type jsonLines struct {
	enc *json.Encoder
	key admin.Text // of the value that is being written
	err error      // the first one
}

type object = map[string]any

func (j *jsonLines) line(kind string, o object) {
	o["key"], o["type"] = j.key, kind
	if j.err == nil {
		j.err = j.enc.Encode(o)
	}
}

// Write adds the lines of a key.
func (j *jsonLines) Write(k *rdb.Key) error {
	j.key = admin.Text(k.Name)
	switch {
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
func (j *jsonLines) Close() error { return nil }

func (j *jsonLines) stream(k *rdb.Key) {
	s := k.Stream
	j.line("stream", object{"last_id": s.Last.String(), "added": s.Added, "max_deleted_id": s.MaxDeleted.String()})
	for c := range k.Chunks {
		for _, e := range c.Entries {
			var fields [][2]admin.Text
			for f := range slices.Chunk(e.Words, 2) {
				fields = append(fields, [2]admin.Text{admin.Text(f[0]), admin.Text(f[1])})
			}
			j.line("entry", object{"id": e.ID.String(), "fields": fields})
		}
	}
	for _, g := range s.Groups {
		group := admin.Text(g.Name)
		j.line("group", object{"group": group, "position": g.Delivered.String(), "entries_read": g.EntriesRead})
		for _, c := range g.Consumers {
			j.line("consumer", object{"group": group, "consumer": admin.Text(c.Name), "seen_ms": c.SeenMS})
		}
		for _, p := range g.Pending {
			owner := admin.Text(g.Consumers[p.Owner].Name)
			j.line("pending", object{"group": group, "id": p.ID.String(), "consumer": owner, "deliveries": p.Deliveries, "delivered_ms": p.DeliveredMS})
		}
	}
}
