package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// blobFS keeps the errors of blob files from Pebble, which mishandles them. After a failed read, Get and Iterator.Value
// return an empty value. Damage in a footer or in a file that is being rewritten ends in a panic, and so does a failure
// of the last write or of the sync. So blobFS checks each read itself, and calls fail first.
//
// A blob file is a sequence of blocks and a footer. Pebble reads exactly one of them at a time.
//
//	+------+-------------+-----+     +-----+------+
//	| data | compression | crc | ... | crc | rest |   The crc of a block covers the bytes before it,
//	| n B  | u8          | u32 |     | u32 | 34 B |   and that of the footer the bytes after it.
//	+------+-------------+-----+     +-----+------+
type blobFS struct {
	vfs.FS
	fail func(error)
	// report gets the error of a write. It returns only if the write may be repeated, as on a full disk.
	report func(error)
}

const (
	blobSuffix = ".blob"
	blobFooter = 38
	crcBytes   = 4
	// flushCategory is the name that Pebble gives the writes of a flush.
	flushCategory vfs.DiskWriteCategory = "pebble-memtable-flush"
	// writeAgain is the time after which a write is repeated.
	writeAgain = 10 * time.Millisecond
)

func (b *blobFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if !strings.HasSuffix(name, blobSuffix) {
		return b.FS.Open(name, opts...)
	}
	f, err := openBlob(b.FS, name, b.fail, opts...)
	if err != nil {
		// Pebble opens a file for a second time to read ahead, and does without if that fails.
		if !slices.Contains(opts, vfs.SequentialReadsOption) {
			b.fail(err)
		}
		return nil, err
	}
	return f, nil
}

func (b *blobFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := b.FS.Create(name, c)
	if err != nil || !strings.HasSuffix(name, blobSuffix) {
		return f, err
	}
	return newTableFile(blobWriter{File: f, path: name, fs: b, ofFlush: c == flushCategory}), nil
}

func (b *blobFS) Unwrap() vfs.FS { return b.FS }

// blobWriter is a blob file that is being written. Its methods return no error: a write waits for room, and other failures are fatal.
type blobWriter struct {
	vfs.File
	path    string
	fs      *blobFS
	ofFlush bool
}

func (w blobWriter) Write(p []byte) (int, error) {
	for rest := p; ; time.Sleep(writeAgain) {
		n, err := w.File.Write(rest)
		if err == nil {
			return len(p), nil
		}
		rest = rest[n:]
		err = blobError(w.path, err)
		if w.ofFlush {
			err = fmt.Errorf("%w: %w", errInFlush, err)
		}
		w.fs.report(err)
	}
}

func (w blobWriter) Sync() error     { return w.must(w.File.Sync()) }
func (w blobWriter) SyncData() error { return w.must(w.File.SyncData()) }
func (w blobWriter) Close() error    { return w.must(w.File.Close()) }

func (w blobWriter) SyncTo(length int64) (bool, error) {
	full, err := w.File.SyncTo(length)
	return full, w.must(err)
}

func (w blobWriter) must(err error) error {
	if err != nil {
		w.fs.fail(blobError(w.path, err))
	}
	return err
}

// blobReader is a blob file whose reads are checked.
type blobReader struct {
	vfs.File
	path string
	size int64
	fail func(error) // gets each error of ReadAt first
}

func openBlob(fs vfs.FS, path string, fail func(error), opts ...vfs.OpenOption) (*blobReader, error) {
	f, err := fs.Open(path, opts...)
	if err != nil {
		return nil, blobError(path, err)
	}
	info, err := f.Stat()
	if err == nil && info.Size() < blobFooter {
		err = io.EOF
	}
	if err != nil {
		return nil, errors.Join(blobError(path, err), f.Close())
	}
	return &blobReader{File: f, path: path, size: info.Size(), fail: fail}, nil
}

func (r *blobReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := r.File.ReadAt(p, off)
	if err == nil && !intact(p, off+int64(n) == r.size) {
		err = fmt.Errorf("%w: wrong checksum of the %d bytes from byte %d", ErrCorrupt, n, off)
	}
	if err != nil {
		err = blobError(r.path, err)
		r.fail(err)
	}
	return n, err
}

// intact reports whether p, a block or the footer, matches its checksum.
func intact(p []byte, footer bool) bool {
	switch {
	case len(p) < block.TrailerLen:
		return false
	case footer:
		return binary.LittleEndian.Uint32(p) == maskedCRC(p[crcBytes:])
	}
	end := len(p) - crcBytes
	return binary.LittleEndian.Uint32(p[end:]) == maskedCRC(p[:end])
}

// blobError adds the path to err. A file that is missing or too short is corruption.
func blobError(path string, err error) error {
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return fmt.Errorf("blob file %s: %w", path, err)
}
