package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
)

// VerifyTables reads every block of every table and blob file, and compares it with its checksum.
// Reading all keys would not be enough, because an iterator skips the blocks of deleted
// keys, which a later compaction reads. It returns the first damage.
func (db *DB) VerifyTables() error {
	if err := db.verifyNewest(math.MaxInt64); err != nil {
		return fmt.Errorf("%s database: %w", db.name, err)
	}
	return nil
}

// verifyNewest verifies tables and blob files, the newest first, and skips those that would bring their sum above bytes.
func (db *DB) verifyNewest(bytes int64) error {
	if bytes == 0 {
		return nil
	}
	return db.withLayout(func(l *layout) error {
		for _, name := range l.newestFirst() {
			info, err := db.files.Stat(db.files.PathJoin(db.dir, name))
			if err != nil {
				return err
			}
			if info.Size() > bytes {
				continue
			}
			if bytes -= info.Size(); strings.HasSuffix(name, blobSuffix) {
				err = db.verifyBlobFile(name)
			} else {
				err = db.readTable(name, (*sstable.Reader).ValidateBlockChecksums)
			}
			if err != nil {
				return openError(err, true)
			}
		}
		return nil
	})
}

// newestFirst returns the names of the tables and blob files by falling number.
func (l *layout) newestFirst() (names []string) {
	for _, level := range l.levels {
		for i := range level {
			names = append(names, level[i].name)
		}
	}
	for _, b := range l.blobs {
		names = append(names, b.name)
	}
	digits := func(name string) int { return strings.IndexByte(name, '.') }
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(digits(b)-digits(a), strings.Compare(b, a)) })
	return slices.Compact(names) // virtual tables may share one file
}

// readTable calls read with a reader of the table file with this name, which does not use the caches.
func (db *DB) readTable(name string, read func(*sstable.Reader) error) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("table %s: %w", name, err)
		}
	}()
	f, err := db.files.Open(db.files.PathJoin(db.dir, name))
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(context.Background(), readable, pebble.DefaultOptions().MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	return errors.Join(read(r), r.Close())
}

// The index of a blob file is a columnar block. One of its columns has the offset of each block, and of the end of the last.
const (
	blobIndexHeader  = 4
	blobIndexOffsets = 1
)

func (db *DB) verifyBlobFile(name string) (err error) {
	f, err := openBlob(db.files, db.files.PathJoin(db.dir, name), func(error) {})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return err
	}
	ctx := context.Background()
	r, err := blob.NewFileReader(ctx, readable, blob.FileReaderOptions{})
	if err != nil {
		return err
	}
	index, err := r.ReadIndexBlock(ctx, block.NoReadEnv, nil)
	if err != nil {
		return err
	}
	defer index.Release()
	d := colblk.DecodeBlock(index.BlockData(), blobIndexHeader)
	offsets := colblk.DecodeColumn(&d, blobIndexOffsets, d.Rows()+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	for i := range d.Rows() {
		h := block.Handle{Offset: offsets.At(i), Length: offsets.At(i+1) - offsets.At(i) - block.TrailerLen}
		values, err := r.ReadValueBlock(ctx, block.NoReadEnv, nil, h)
		if err != nil {
			return err
		}
		values.Release()
	}
	return nil
}
