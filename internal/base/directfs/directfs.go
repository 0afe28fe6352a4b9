// Package directfs is the operating system's file system, with syncs that hold no thread.
//
// A goroutine that waits in fdatasync keeps its thread, and the runtime wakes another thread to
// run the other goroutines. While small writes of whole pages follow each other closely, a file of [Category]
// instead hands them to Linux AIO, and the goroutine waits in the runtime's poller, as it does for a socket. Such a
// WriteAt bypasses the page cache and is on disk when it returns, so the SyncData after it has nothing to do.
//
// Such a file keeps the promises of any vfs.File, and has no further methods. Wrappers that report
// slow disks or inject faults therefore go on top of [Default], and see every write and every sync.
// At other times, and where AIO or O_DIRECT is missing, the same calls become pwrite and fdatasync.
package directfs

import (
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// Category makes Create and ReuseForWrite return a file that uses AIO if it can.
	// Only one goroutine at a time may use that file.
	Category vfs.DiskWriteCategory = "direct"
	// PageBytes divides the offset and the length of a write that bypasses the page cache.
	PageBytes = 4096
	// MaxWriteBytes is the length of the longest such write.
	MaxWriteBytes = 64 << 10
)

// Default is vfs.Default, except for files of Category.
var Default vfs.FS = directFS{FS: vfs.Default}

// Eager is Default, except that it uses AIO however sparse the writes are. It is for tests of that path.
var Eager vfs.FS = directFS{FS: vfs.Default, eager: true}

type directFS struct {
	vfs.FS
	eager bool
}

func (fs directFS) Create(path string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(path, c)
	if err != nil || c != Category {
		return f, err
	}
	return fs.wrap(f, path), nil
}

func (fs directFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(from, to, c)
	if err != nil || c != Category {
		return f, err
	}
	return fs.wrap(f, to), nil
}

func (fs directFS) Unwrap() vfs.FS { return fs.FS }

func (fs directFS) wrap(f vfs.File, path string) vfs.File {
	return &file{File: f, eager: fs.eager, open: func() (device, error) { return openDevice(f, path) }, dirty: true}
}

// errRefused means that the system did not begin a request. Unlike a failed request, a refused one may be repeated.
var errRefused = errors.New("the request was refused")

// device writes to one file past the page cache.
type device interface {
	// write writes whole pages, and returns how many bytes are on disk when the disk has answered.
	write(pages []byte, offset int64) (int, error)
	close() error
}

// file sends each write either to the device or to the page cache.
type file struct {
	vfs.File
	traffic traffic
	eager   bool // all traffic counts as dense

	// The device is opened when it is first needed. Once a process has an AIO context, the kernel takes some 30 ms
	// longer to close its sockets after a kill, so other nodes notice its death later.
	open    func() (device, error)
	device  device
	refused bool // there is no device, or it has refused a write; the reason does not matter, because the file works without it

	dirty bool // the page cache may hold changes that no sync has covered
}

// WriteAt implements io.WriterAt. While the file is dirty, whole pages go to the page cache too,
// because the next sync has to write the cache anyway. So a direct write never meets a dirty page.
func (f *file) WriteAt(b []byte, offset int64) (int, error) {
	wholePages := len(b) > 0 && len(b) <= MaxWriteBytes && len(b)%PageBytes == 0 && offset%PageBytes == 0
	if wholePages {
		f.traffic.write(time.Now(), len(b))
	}
	if wholePages && (f.traffic.dense || f.eager) && !f.dirty && f.hasDevice() {
		n, err := f.device.write(b, offset)
		switch {
		case errors.Is(err, errRefused):
			f.refused = true
		case err != nil || n == len(b):
			return n, err
		}
		// A short write names no cause. If the cause lasts, the write below or its sync reports it.
	}
	f.dirty = true
	return f.File.WriteAt(b, offset)
}

func (f *file) hasDevice() bool {
	if f.device == nil && !f.refused {
		var err error
		f.device, err = f.open()
		f.refused = err != nil
	}
	return !f.refused
}

func (f *file) Write(b []byte) (int, error) {
	f.dirty = true
	return f.File.Write(b)
}

func (f *file) Preallocate(offset, length int64) error {
	f.dirty = true
	return f.File.Preallocate(offset, length)
}

func (f *file) SyncData() (err error) {
	if f.dirty {
		err = f.File.SyncData()
		f.dirty = err != nil
	}
	f.traffic.synced(time.Now())
	return err
}

func (f *file) Close() (err error) {
	if f.device != nil {
		err = f.device.close()
	}
	return errors.Join(err, f.File.Close())
}
