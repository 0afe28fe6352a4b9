package disk

import (
	"bufio"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableFS writes tables in large pieces. Pebble alone writes 4 KiB with each system call, and the kernel
// then allocates each page of its cache by itself. It also lets the kernel read ahead in tables and blob files.
type tableFS struct{ vfs.FS }

const tableSuffix = ".sst"

// tablePiece is the number of bytes of a table that are written together.
const tablePiece = 256 << 10

var tableBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, tablePiece) }}

func (t tableFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := t.FS.Create(name, c)
	if err != nil || !strings.HasSuffix(name, tableSuffix) {
		return f, err
	}
	return newTableFile(f), nil
}

// Open leaves out the advice that reads are random, which Pebble gives for each table and blob file. The kernel then notices
// when reads follow each other, also if they come from different iterators.
func (t tableFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	isRandom := func(o vfs.OpenOption) bool { return o == vfs.RandomReadsOption }
	return t.FS.Open(name, slices.DeleteFunc(slices.Clone(opts), isRandom)...)
}

func (t tableFS) Unwrap() vfs.FS { return t.FS }

// tableFile is a table or a blob file that is being written. Pebble only appends to it, syncs it and closes it. A failed write
// fails all later calls.
type tableFile struct {
	vfs.File
	buf *bufio.Writer // nil after Close
}

func newTableFile(f vfs.File) *tableFile {
	buf := tableBuffers.Get().(*bufio.Writer)
	buf.Reset(f)
	return &tableFile{File: f, buf: buf}
}

func (f *tableFile) Write(p []byte) (int, error) { return f.buf.Write(p) }

func (f *tableFile) Sync() error {
	if err := f.buf.Flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *tableFile) SyncData() error {
	if err := f.buf.Flush(); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f *tableFile) SyncTo(length int64) (bool, error) {
	if err := f.buf.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

func (f *tableFile) Close() error {
	var err error
	if f.buf != nil {
		err = f.buf.Flush()
		f.buf.Reset(nil)
		tableBuffers.Put(f.buf)
		f.buf = nil
	}
	return errors.Join(err, f.File.Close())
}
