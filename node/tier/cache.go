package tier

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"millrace/internal/format/cold"
)

// sizedLRU maps blocks to values whose sizes add up to at most a limit. It is safe for concurrent use.
type sizedLRU[V any] struct {
	limit int64

	mu    sync.Mutex
	items *simplelru.LRU[cold.Ref, sized[V]] // guarded by mu
	bytes int64                              // guarded by mu
}

type sized[V any] struct {
	value V
	bytes int64
}

func newSizedLRU[V any](limit int64) *sizedLRU[V] {
	items, _ := simplelru.NewLRU[cold.Ref, sized[V]](math.MaxInt, nil) // fails only without a size
	return &sizedLRU[V]{limit: limit, items: items}
}

func (c *sizedLRU[V]) get(ref cold.Ref) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	item, ok := c.items.Get(ref)
	return item.value, ok
}

// add adds or replaces a value, and returns the values that had to go: the least recently used, or value itself if it is too large.
func (c *sizedLRU[V]) add(ref cold.Ref, value V, bytes int64) (dropped []V) {
	if bytes > c.limit {
		return []V{value}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, ok := c.items.Peek(ref); ok {
		c.bytes, dropped = c.bytes-old.bytes, append(dropped, old.value)
	}
	c.items.Add(ref, sized[V]{value, bytes})
	for c.bytes += bytes; c.bytes > c.limit; {
		_, old, _ := c.items.RemoveOldest()
		c.bytes, dropped = c.bytes-old.bytes, append(dropped, old.value)
	}
	return dropped
}

func (c *sizedLRU[V]) remove(ref cold.Ref) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old, ok := c.items.Peek(ref)
	c.items.Remove(ref)
	c.bytes -= old.bytes
	return old.value, ok
}

func (c *sizedLRU[V]) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.items.Purge()
	c.bytes = 0
}

func (c *sizedLRU[V]) size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

const (
	cacheSuffix = ".block"
	// minFileBytes is the least that a file counts for. It bounds the files, and the memory of their index, to 65,536 for each GiB.
	minFileBytes = 16 << 10
)

// diskCache keeps stored blocks in one file each. They are not encrypted, like the rest of a data directory. Files are not synced,
// because no later process reads them. A failure of the disk only makes the cache miss.
type diskCache struct {
	dir, prefix string // the prefix tells the files of this process from older ones
	files       *sizedLRU[string]
	written     atomic.Uint64 // numbers the files
}

func newDiskCache(dir string, limit int64) *diskCache {
	return &diskCache{dir: dir, prefix: rand.Text()[:8] + "-", files: newSizedLRU[string](limit)}
}

// removeOld deletes the files of earlier processes, until stop reports true.
func (c *diskCache) removeOld(stop func() bool) {
	entries, _ := os.ReadDir(c.dir) // the next start tries again
	for _, e := range entries {
		if name := e.Name(); strings.HasSuffix(name, cacheSuffix) && !strings.HasPrefix(name, c.prefix) && !stop() {
			_ = os.Remove(filepath.Join(c.dir, name))
		}
	}
}

// empty deletes all files, also those of earlier processes. If it deletes one that is being put, get finds that out.
func (c *diskCache) empty(ctx context.Context) error {
	c.files.clear()
	entries, err := os.ReadDir(c.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := ctx.Err(); err != nil {
			return err
		}
		if !strings.HasSuffix(e.Name(), cacheSuffix) {
			continue
		}
		if err := os.Remove(filepath.Join(c.dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// get returns a verified block, or nil. It uses the memory of room, which is empty, if that is large enough.
func (c *diskCache) get(ref cold.Ref, room []byte) []byte {
	path, ok := c.files.get(ref)
	if !ok {
		return nil
	}
	stored := slices.Grow(room, int(ref.Size))[:ref.Size]
	if readFull(path, stored) == nil && ref.Verify(stored) == nil {
		return stored
	}
	if path, ok := c.files.remove(ref); ok {
		_ = os.Remove(path)
	}
	return nil
}

// readFull fills b from the start of a file.
func readFull(path string, b []byte) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.ReadFull(f, b)
	return err
}

// put reports whether the cache has taken the block.
func (c *diskCache) put(ref cold.Ref, stored []byte) bool {
	bytes := max(int64(len(stored)), minFileBytes)
	if bytes > c.files.limit {
		return false
	}
	path := filepath.Join(c.dir, c.prefix+strconv.FormatUint(c.written.Add(1), 10)+cacheSuffix)
	if os.WriteFile(path, stored, 0o600) != nil {
		_ = os.Remove(path)
		return false
	}
	for _, old := range c.files.add(ref, path, bytes) {
		_ = os.Remove(old)
	}
	return true
}
