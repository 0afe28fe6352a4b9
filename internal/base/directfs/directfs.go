// Package directfs is the operating system's file system, with syncs that hold no thread.
//
// A goroutine that waits in fdatasync keeps its thread, and the runtime wakes another thread to
// run the other goroutines. A file of [Category] instead hands its requests to Linux AIO, and the
// goroutine waits in the runtime's poller, as it does for a socket. A small WriteAt of whole pages
// bypasses the page cache and is on disk when it returns, so the SyncData after it has nothing to do.
//
// Such a file keeps the promises of any vfs.File, and has no further methods. Wrappers that report
// slow disks or inject faults therefore go on top of [Default], and see every write and every sync.
// Where AIO or O_DIRECT is missing, the same calls become pwrite and fdatasync.
package directfs

import (
	"errors"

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
var Default vfs.FS = directFS{vfs.Default}

type directFS struct{ vfs.FS }

func (fs directFS) Create(path string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(path, c)
	if err != nil || c != Category {
		return f, err
	}
	return wrap(f, path), nil
}

func (fs directFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(from, to, c)
	if err != nil || c != Category {
		return f, err
	}
	return wrap(f, to), nil
}

func (fs directFS) Unwrap() vfs.FS { return fs.FS }

// wrap returns f itself if the system has no device for it. The reason does not matter, because f works without one.
func wrap(f vfs.File, path string) vfs.File {
	d, err := openDevice(f, path)
	if err != nil {
		return f
	}
	return &file{File: f, device: d, dirty: true}
}

// errRefused means that the system did not begin a request. Unlike a failed request, a refused one may be repeated.
var errRefused = errors.New("the request was refused")

// device makes the bytes of one file durable. Its methods return when the disk has answered.
type device interface {
	// write writes whole pages past the page cache, and returns how many bytes are on disk.
	write(pages []byte, offset int64) (int, error)
	// syncData is fdatasync.
	syncData() error
	close() error
}

// file sends each write either to the device or to the page cache.
type file struct {
	vfs.File
	device device

	dirty    bool // the page cache may hold changes that no sync has covered
	noWrites bool // the device has refused a write, and gets no further ones
	noSyncs  bool // likewise for syncs
}

// WriteAt implements io.WriterAt. While the file is dirty, whole pages go to the page cache too,
// because the next sync has to write the cache anyway. So a direct write never meets a dirty page.
func (f *file) WriteAt(b []byte, offset int64) (int, error) {
	wholePages := len(b) > 0 && len(b) <= MaxWriteBytes && len(b)%PageBytes == 0 && offset%PageBytes == 0
	if wholePages && !f.dirty && !f.noWrites {
		n, err := f.device.write(b, offset)
		switch {
		case errors.Is(err, errRefused):
			f.noWrites = true
		case err != nil || n == len(b):
			return n, err
		}
		// A short write names no cause. If the cause lasts, the write below or its sync reports it.
	}
	f.dirty = true
	return f.File.WriteAt(b, offset)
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
	if !f.dirty {
		return nil
	}
	if !f.noSyncs {
		err = f.device.syncData()
		f.noSyncs = errors.Is(err, errRefused)
	}
	if f.noSyncs {
		err = f.File.SyncData()
	}
	f.dirty = err != nil
	return err
}

func (f *file) Close() error { return errors.Join(f.device.close(), f.File.Close()) }
