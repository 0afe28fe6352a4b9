package disk

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// walFS calls fail when an operation on a WAL fails.
//
// Pebble notices such failures as well, but late or badly. A commit that does not wait
// for its sync gets no error until the WAL is rotated. And if the rotation fails, Pebble
// panics, and a deferred call then unlocks an unlocked mutex. The runtime ends the
// process for that with exit code 2, and no recover can prevent it. walFS sees the
// failure first, while its class can still be told.
//
// walFS is armed between Open and Close. These two return their failures instead.
type walFS struct {
	vfs.FS
	armed *atomic.Bool
	fail  func(error)
	fill  bool         // Options.Synced
	fresh *atomic.Bool // while it is set, a WAL gets a new file, because a reused one keeps old writes behind its end
}

func isWAL(name string) bool { return strings.HasSuffix(name, ".log") }

// check hands err, if not nil, to fail while w is armed, and returns it otherwise.
func (w *walFS) check(op, name string, err error) error {
	if err != nil && w.armed.Load() {
		w.fail(fmt.Errorf("%s WAL %s: %w", op, name, err))
	}
	return err
}

func (w *walFS) wrap(op, name string, f vfs.File, err error) (vfs.File, error) {
	if !isWAL(name) {
		return f, err
	}
	if w.check(op, name, err) != nil {
		return nil, err
	}
	file := &walFile{File: f, fs: w, name: name, filled: math.MaxInt64}
	if w.fill {
		info, err := f.Stat()
		if w.check("stat", name, err) != nil {
			return nil, errors.Join(err, f.Close())
		}
		file.filled = info.Size()
	}
	return file, nil
}

func (w *walFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := w.FS.Create(name, c)
	return w.wrap("create", name, f, err)
}

func (w *walFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if w.fresh.Load() {
		if err := w.check("remove", from, w.FS.Remove(from)); err != nil {
			return nil, err
		}
		return w.Create(to, c)
	}
	f, err := w.FS.ReuseForWrite(from, to, c)
	return w.wrap("reuse", to, f, err)
}

func (w *walFS) Unwrap() vfs.FS { return w.FS }

type walFile struct {
	vfs.File
	fs   *walFS
	name string

	// Pebble writes from one goroutine, which owns these two.
	end    int64 // of the log in the file
	filled int64 // the file's size; MaxInt64 if the file is not filled
}

// fillBytes is the greatest number of zeros that a fill writes. It ends at a multiple of it.
const fillBytes = 256 << 10

var zeros [fillBytes]byte

// Write implements io.Writer.
func (f *walFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.end += int64(n)
	if err == nil && f.end > f.filled {
		f.fill()
	}
	return n, f.fs.check("write", f.name, err)
}

// fill writes zeros behind the log, up to the next multiple of fillBytes.
//
// After a write at the end of a file, a sync must also write the file's new size and the
// allocation of its blocks. After a write over zeros, it writes only the data, which takes
// about a quarter less time. Pebble reuses the files of old WALs, which have the same
// advantage, but a new database has none yet, and a restarted one begins anew. Replay takes
// the zeros for the end of the log.
func (f *walFile) fill() {
	f.filled = (f.end/fillBytes + 1) * fillBytes
	if _, err := f.WriteAt(zeros[:f.filled-f.end], f.end); err != nil {
		// The log does not need the zeros. On a full disk, it may still have the room that
		// Pebble has reserved for it. Otherwise its own next write fails.
		f.filled = math.MaxInt64
	}
}

func (f *walFile) Sync() error { return f.fs.check("sync", f.name, f.File.Sync()) }

func (f *walFile) SyncData() error { return f.fs.check("sync", f.name, f.File.SyncData()) }

func (f *walFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	return full, f.fs.check("sync", f.name, err)
}

func (f *walFile) Close() error { return f.fs.check("close", f.name, f.File.Close()) }
