package migrate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/internal/kv"
	"millrace/internal/lang/glob"
	machine "millrace/state"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/transfer/backup"
)

// fileFormat is the kind of file that an export writes.
type fileFormat int

// The formats. The two of RDB differ only for a few sizes of values; see [rdb.FileWriter].
const (
	formatLines    fileFormat = iota
	formatRDB                 // for Redis from 7.0 on, and Valkey before 9.1
	formatShortRDB            // for Valkey from 9.1 on, and the newest Redis
)

// onlyOlder is the kind of the Count of streams for which formatRDB and formatShortRDB differ.
const onlyOlder = "streams that Valkey 9.1 and the newest Redis load only with another --target"

// Export writes the keys of a point of a backup as an RDB file, or as JSON lines. It counts the keys, and the things that the file cannot hold.
// The keys of a numbered database are in that database of an RDB file, and have their stored names in JSON lines.
func Export(ctx context.Context, r *backup.Repository, p *backup.Point, match Pattern, asRDB bool, w io.Writer) ([]Count, error) {
	if asRDB {
		return exportAs(ctx, r, p, match, formatRDB, w)
	}
	return exportAs(ctx, r, p, match, formatLines, w)
}

// ExportShortRDB is Export to an RDB file for Valkey from 9.1 on, and for the newest Redis.
func ExportShortRDB(ctx context.Context, r *backup.Repository, p *backup.Point, match Pattern, w io.Writer) ([]Count, error) {
	return exportAs(ctx, r, p, match, formatShortRDB, w)
}

func exportAs(ctx context.Context, r *backup.Repository, p *backup.Point, match Pattern, format fileFormat, w io.Writer) ([]Count, error) {
	var t Tally
	var file io.Closer
	var write func(*rdb.Key, *protocol.Partitioning) error
	asRDB := format != formatLines
	nowMS := min(p.ByClocks().UnixMilli(), time.Now().UnixMilli()) // an older tool's backup may lie ahead without saying so
	if asRDB {
		snapshot := rdb.NewFileWriter(w)
		snapshot.ShortForm, file = format == formatShortRDB, snapshot
		write = func(k *rdb.Key, _ *protocol.Partitioning) error { return t.exportRDB(snapshot, k) }
	} else {
		lines := beginLines(w, &t)
		file = lines
		write = func(k *rdb.Key, parts *protocol.Partitioning) error { return t.exportLines(lines, k, parts) }
	}
	err := r.VisitKeys(ctx, p, match.selection(), func(view kv.Reader, shard *machine.State, name []byte) error {
		return shard.ExportKey(view, nowMS, name, !asRDB, write)
	})
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return t.Counts(), err // without the end mark, so that nobody takes the file for a whole one
	}
	return t.Counts(), file.Close()
}

// selection returns the keys that an export with p takes. A pattern without wildcards is one name, and a whole
// hash tag before the first wildcard is one slot. Unless p names a database, it holds for each.
func (p Pattern) selection() backup.Selection {
	sel := backup.Selection{Wanted: func(name []byte) bool {
		return p.has(string(name)) && !bytes.HasPrefix(database.Of(name).Name(name), []byte(positionPrefix))
	}}
	pattern := []byte(p)
	db, prefix := database.Of(pattern), glob.Prefix(pattern)
	sel.Most = string(db.Name(pattern)) == "*"
	starts := [][]byte{prefix}
	for n := database.Number(1); db == 0 && n < database.Count; n++ {
		starts = append(starts, n.Key(prefix))
	}
	_, afterBrace, _ := bytes.Cut(prefix, []byte("{"))
	hasTag := bytes.IndexByte(afterBrace, '}') > 0
	switch {
	case glob.IsLiteral(pattern):
		sel.Names = starts
	case hasTag:
		for _, start := range starts {
			if slot := kv.Slot(start); !slices.Contains(sel.Slots, slot) {
				sel.Slots = append(sel.Slots, slot)
			}
		}
	}
	return sel
}

// exportRDB writes a key to an RDB file, and counts it.
func (t *Tally) exportRDB(file *rdb.FileWriter, k *rdb.Key) error {
	t.Add("keys", string(k.Name))
	return typeOf(k).export(t, k, true, func() error {
		written, db := *k, database.Of(k.Name)
		written.Database, written.Name = uint64(db), db.Name(k.Name)
		err := file.Write(&written)
		if !file.ShortForm && file.FormMattered {
			t.Add(onlyOlder, string(k.Name))
		}
		return err
	})
}

// exportLines writes a key as JSON lines, and counts it. parts is nil unless k is the root of a partitioned stream.
func (t *Tally) exportLines(j *lineWriter, k *rdb.Key, parts *protocol.Partitioning) error {
	t.Add("keys", string(k.Name))
	if parts == nil {
		return typeOf(k).export(t, k, false, func() error { return j.Write(k) })
	}
	if k.Stream.Tiered {
		t.Add(withoutLocal, string(k.Name))
	}
	return j.writePartitioned(k, parts)
}

// An export as JSON lines has a line for each part of a value, and the lines of a key follow each other.
// docs/reference/export.md lists the types and their fields. State that Redis has too keeps the lines of the first
// release with an export. Other state adds types and fields only where a key has it.

// lineWriter writes such a file.
type lineWriter struct {
	enc    *json.Encoder
	losses *Tally
	key    admin.Text // of the value that is being written
	lines  uint64     // written since the first mark
	err    error      // the first one
}

func newLineWriter(w io.Writer, losses *Tally) *lineWriter {
	return &lineWriter{enc: json.NewEncoder(w), losses: losses}
}

// beginLines is newLineWriter, and writes the line that announces the end mark.
func beginLines(w io.Writer, losses *Tally) *lineWriter {
	j := newLineWriter(w, losses)
	j.line(beginMark, object{})
	j.lines = 0
	return j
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
	j.lines++
	if j.err == nil {
		j.err = j.enc.Encode(o)
	}
}

// Write adds the lines of a key.
func (j *lineWriter) Write(k *rdb.Key) error {
	j.key = admin.Text(k.Name)
	typeOf(k).writeLines(j, k)
	if k.ExpireAtMS != 0 {
		j.line("expiry", object{"at_ms": k.ExpireAtMS})
	}
	return j.err
}

// Close writes the end mark.
func (j *lineWriter) Close() error {
	j.key = ""
	j.line(endMark, object{"lines": j.lines})
	return j.err
}
