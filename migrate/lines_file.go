package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/stream/rdb"
)

// exportFile reads the keys of an export. The groups of a stream follow its entries, but are loaded before them. So one
// reader goes ahead through a whole key, and a second one follows with the entries or elements of a large key.
type exportFile struct {
	data     io.ReaderAt
	size     int64
	follower *recordReader // nil until a key is large

	match     Pattern
	databases [database.Count]bool // those in which check has found a key that matches
}

func (f *exportFile) reader() *recordReader {
	return newRecordReader(io.NewSectionReader(f.data, 0, f.size))
}

// keys calls visit with each key. Before that, it calls look with each line of the key, and with the reader that is at that line.
func (f *exportFile) keys(look func(*record, *recordReader) error, visit func(*fileKey) error) error {
	var key *keyBuilder
	for r := f.reader(); ; {
		rec, err := r.next()
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if key != nil && (rec == nil || !bytes.Equal(rec.Key, key.Name)) {
			k, err := key.finish()
			if err != nil {
				return err
			}
			f.attach(k)
			if err := visit(k); err != nil {
				return err
			}
			key = nil
		}
		switch {
		case rec == nil:
			return nil
		case key == nil:
			key, err = newKey(rec, r.line)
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
		if isElement(rec.Type) {
			name, _ := elementOf(rec)
			if err := names.add(xxh3.Hash128Seed(name, xxh3.Hash(rec.Key)|1), r.line); err != nil {
				return err
			}
		}
		return progress(r.offset)
	}, func(k *fileKey) error {
		last = k
		if db := database.Of(k.Name); db != 0 && f.match.has(string(k.Name)) {
			f.databases[db] = true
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

// attach gives k the functions that yield its entries or elements.
func (f *exportFile) attach(k *fileKey) {
	switch k.kind {
	case "element":
		k.Elements = f.listElements(k)
	case "stream":
		k.Chunks = func(yield func(*rdb.Chunk) bool) {
			if k.large {
				f.chunks(k, yield)
				return
			}
			for i := 0; i < len(k.Stream.Chunks) && yield(&k.Stream.Chunks[i]); i++ {
			}
		}
	case "field", "member", setMember:
		k.elements = func(yield func(name, value []byte) bool) {
			for _, member := range k.Set {
				if !yield(member, nil) {
					return
				}
			}
			for _, e := range k.Hash {
				if !yield(e.Name, e.Value) {
					return
				}
			}
			for _, e := range k.ZSet {
				if !yield(e.Name, e.Text) {
					return
				}
			}
			for rec := range f.again(k, k.kind, uint64(k.count)) {
				if !yield(elementOf(rec)) {
					return
				}
			}
		}
	}
}

// chunks yields the entries of a large stream in pages.
func (f *exportFile) chunks(k *fileKey, yield func(*rdb.Chunk) bool) {
	c := new(rdb.Chunk)
	for rec := range f.again(k, "entry", k.Stream.Length) {
		e, size := entryOf(rec)
		if c.Entries, c.Bytes = append(c.Entries, e), c.Bytes+size; len(c.Entries) < pageRows && c.Bytes < pageBytes {
			continue
		}
		if !yield(c) {
			return
		}
		c = new(rdb.Chunk)
	}
	if len(c.Entries) > 0 {
		yield(c)
	}
}

// again yields the count lines of one type that a large key has. It yields none for another key.
func (f *exportFile) again(k *fileKey, kind string, count uint64) iter.Seq[*record] {
	return func(yield func(*record) bool) {
		if !k.large {
			return
		}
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
