package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// exportFile reads the keys of an export. The groups of a stream follow its entries, but are loaded before them. So one
// reader goes ahead through a whole key, and a second one follows with the entries or elements of a large key.
type exportFile struct {
	data     io.ReaderAt
	size     int64
	follower *recordReader // nil until a key is large
	marks    marks         // of the latest call of keys

	match     Pattern
	databases [database.Count]bool // those in which check has found a key that matches
	plan      loadPlan             // of the keys that match; check makes it
}

func (f *exportFile) reader() *recordReader {
	return newRecordReader(io.NewSectionReader(f.data, 0, f.size))
}

// keys calls visit with each key. Before that, it calls look with each line of the key, and with the reader that is at that line.
func (f *exportFile) keys(look func(*record, *recordReader) error, visit func(*fileKey) error) error {
	var key *fileKey
	f.marks = marks{}
	for r := f.reader(); ; {
		rec, err := r.next()
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := f.marks.take(rec, r.line); err != nil {
			return r.fault(r.line, err)
		}
		if key != nil && (rec == nil || rec.isMark() || !bytes.Equal(rec.Key, key.Name)) {
			if err := key.typ.finish(key); err != nil {
				return err
			}
			if err := visit(key); err != nil {
				return err
			}
			key = nil
		}
		switch {
		case rec == nil:
			return nil
		case rec.isMark():
		case key == nil:
			key, err = f.newKey(rec, r.line)
		default:
			err = key.add(rec, r.line)
		}
		if err != nil {
			return r.fault(r.line, err)
		}
		if err := look(rec, r); err != nil {
			return err
		}
	}
}

// check reads the whole file, and returns its first fault. last is its last key, or nil.
func (f *exportFile) check(progress func(offset int64) error) (last *fileKey, err error) {
	var names repeats
	defer names.close()
	err = f.keys(func(rec *record, r *recordReader) error {
		if rec.unique != nil {
			if err := names.add(xxh3.Hash128Seed(rec.unique, xxh3.Hash(rec.Key)|1), r.line); err != nil {
				return err
			}
		}
		return progress(r.offset)
	}, func(k *fileKey) error {
		last = k
		if db := database.Of(k.Name); db != 0 && f.match.has(string(k.Name)) {
			f.databases[db] = true
		}
		if k.Stream != nil && f.match.has(string(k.Name)) {
			f.plan.add(k)
		}
		return names.add(xxh3.Hash128(k.Name), k.first)
	})
	if err != nil {
		return nil, err
	}
	first, again, err := names.find()
	if again > 0 {
		err = fmt.Errorf("line %d: it repeats the key, the field or the member of line %d", again, first)
	}
	return last, err
}

// fileKey is a key of an export, or any other key that is all in memory.
type fileKey struct {
	*rdb.Key
	typ         *dataType
	file        *exportFile // nil unless it is from an export
	first, last int         // the numbers of its lines
	// large marks a value that one RESTORE does not make. Its entries or elements are not in memory: again reads them
	// from the file, and sets readErr if that fails.
	large    bool
	readErr  error
	count    uint64           // of its elements
	progress func(done int64) // gets the number of entries or elements that a build has read; nil unless it is being loaded
	budget   rdb.Budget       // for its lines

	// Only a stream has these.
	lastEntry streamid.ID
	groups    map[string]*groupBuilder
	producers map[string]int // indexes in IDMP.Producers

	// Only a partitioned stream has these; see partitioned_lines.go.
	partitioning *protocol.Partitioning
	partitions   []*fileKey // with the name of the stream, as their lines have it
}

// newKey begins a key with its first line.
func (f *exportFile) newKey(r *record, line int) (*fileKey, error) {
	typ := typeOfLine(r)
	if typ == nil || r.Type != typ.lines[0] {
		return nil, fmt.Errorf("the key %v begins with a line of the type %s: the lines of a key must follow each other, in the order of the export", admin.Text(r.Key), r.Type)
	}
	k := &fileKey{Key: &rdb.Key{Name: r.Key}, typ: typ, file: f, first: line, budget: rdb.Budget{Left: wholeBytes}}
	return k, k.add(r, line)
}

// add takes a line of the key.
func (k *fileKey) add(r *record, line int) error {
	k.last = line
	switch {
	case r.Type == "expiry" && k.ExpireAtMS == 0:
		k.ExpireAtMS = r.AtMS
		return nil
	case slices.Contains(k.typ.lines, r.Type):
		return k.typ.readLine(k, r)
	}
	return k.misfit(r)
}

func (k *fileKey) misfit(r *record) error {
	return fmt.Errorf("a line of the type %s does not fit the key %v, which begins as a %s in line %d", r.Type, admin.Text(k.Name), k.typ.lines[0], k.first)
}

// charge takes the result of a charge to the budget. When that is spent, the key is large, and its elements leave the memory.
func (k *fileKey) charge(overspent error) {
	if overspent != nil {
		k.large, k.Value = true, rdb.Value{Stream: k.Stream}
	}
}

// elementsOf yields the elements of a key that has one line for each. kept are those in memory.
func elementsOf[E any](k *fileKey, kept *[]E, parse func(*record) E) iter.Seq[E] {
	return func(yield func(E) bool) {
		for _, e := range *kept {
			if !yield(e) {
				return
			}
		}
		for r := range k.again(k.typ.lines[0], k.count) {
			if !yield(parse(r)) {
				return
			}
		}
	}
}

// again yields the count lines of one type that a large key has. It yields none for another key.
func (k *fileKey) again(kind string, count uint64) iter.Seq[*record] {
	return func(yield func(*record) bool) {
		if !k.large {
			return
		}
		f := k.file
		if f.follower == nil || f.follower.line >= k.first {
			f.follower = f.reader()
		}
		var err error
		for err == nil && f.follower.line < k.first-1 {
			err = f.follower.advance()
		}
		for left := count; err == nil && left > 0; {
			var rec *record
			switch rec, err = f.follower.next(); {
			case err != nil:
			case !bytes.Equal(rec.Key, k.Name):
				err = io.EOF
			case rec.Type != kind:
			case !yield(rec):
				return
			default:
				left--
			}
		}
		if errors.Is(err, io.EOF) {
			err = fmt.Errorf("the lines of the key %v have changed during the import", admin.Text(k.Name))
		}
		k.readErr = cmp.Or(k.readErr, err)
	}
}
