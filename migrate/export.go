package migrate

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"

	"millrace/backup"
	"millrace/internal/format/database"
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
// The keys of a numbered database are in that database of an RDB file, and have their stored names in JSON lines.
func Export(ctx context.Context, r *backup.Repository, p *backup.Point, match Pattern, asRDB bool, w io.Writer) ([]Count, error) {
	var t Tally
	var file keyWriter = newLineWriter(w, &t)
	if asRDB {
		file = rdb.NewFileWriter(w)
	}
	wanted := func(name []byte) bool {
		return ctx.Err() == nil && match.has(string(name)) && !bytes.HasPrefix(database.Of(name).Name(name), []byte(positionPrefix))
	}
	err := r.VisitSettled(ctx, p, func(state kv.Reader, first, last uint16) error {
		return stream.ExportSome(state, first, last, p.Time.UnixMilli(), wanted, func(k *rdb.Key) error {
			t.Add("keys", string(k.Name))
			t.notePartitioned(k)
			if k.Stream != nil && k.Stream.Tiered {
				t.Add(withoutLocal, string(k.Name))
			}
			if k.Stream != nil && asRDB {
				t.rewindParked(k)
				adoptReleased(k.Stream)
				defer t.losses(k) // deadlines of entries show only while these are written
			}
			written := *k
			if db := database.Of(k.Name); asRDB {
				written.Database, written.Name = uint64(db), db.Name(k.Name)
			}
			return cmp.Or(file.Write(&written), ctx.Err())
		})
	})
	return t.Counts(), cmp.Or(err, ctx.Err(), file.Close())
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

// losses counts the properties of a stream that an RDB file cannot hold.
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
		"order of groups":            slices.ContainsFunc(s.Groups, isOrdered),
	} {
		if has {
			t.Add(LeftOut+"a stream's "+kind, string(k.Name))
		}
	}
}
