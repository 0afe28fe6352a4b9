package seglog

import (
	"bytes"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// cachedFS shows one file from the page cache, in which all pages count as clean. Only new writes reach the device.
type cachedFS struct {
	vfs.FS
	device []byte
}

func (c *cachedFS) OpenReadWrite(name string, cat vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := c.FS.OpenReadWrite(name, cat, opts...)
	if !strings.HasSuffix(name, suffix) {
		return f, err
	}
	return cachedFile{f, c.device}, err
}

type cachedFile struct {
	vfs.File
	device []byte
}

func (f cachedFile) WriteAt(b []byte, offset int64) (int, error) {
	copy(f.device[offset:], b)
	return f.File.WriteAt(b, offset)
}

// TestStartAfterFailedSync starts a log whose last record is only in the page cache, and then drops the cache.
func TestStartAfterFailedSync(t *testing.T) {
	mem := vfs.NewCrashableMem()
	l := mustOpen(t, mem)
	first, second := record(0, 1, 0, 100), record(0, 2, 0, 100)
	l.add(0, 1, first)
	l.Sync()
	l.add(0, 2, second)
	l.Sync()
	path := l.files.path(l.active.Load().number)
	cache := readFile(t, mem, path)
	fs := mem.CrashClone(vfs.CrashCloneCfg{})
	check(t, l.close())

	clear(cache[bytes.Index(cache, second)+len(second):]) // a failed sync has no receipt
	writeFile(t, fs, path, cache)
	cached := &cachedFS{FS: fs, device: bytes.Clone(cache)}
	clear(cached.device[bytes.Index(cache, first)+len(first):])
	check(t, mustOpen(t, cached).close())

	writeFile(t, fs, path, cached.device)
	l = mustOpen(t, fs)
	if got, err := l.Read(0, 2); err != nil || !bytes.Equal(got, second) {
		t.Errorf("the record that the start has accepted: %q, %v", got, err)
	}
	check(t, l.close())
}
