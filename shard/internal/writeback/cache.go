package writeback

import (
	"fmt"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// maxDirty is the number of unwritten keys at which a commit writes them back. It is small, because clients wait meanwhile.
	maxDirty = 1024
	// maxBytes is the memory at which the end of a batch empties the cache.
	maxBytes = 1 << 20
	// entryBytes is the memory of an entry beside its key and its value.
	entryBytes = 128
)

// Config configures a Cache. All fields must be set.
type Config struct {
	DB *pebble.DB
	// Delay is the time after which the cache writes back and frees its memory.
	Delay time.Duration
	// Urgent reports whether a batch that writes key must reach Pebble with its commit.
	Urgent func(key []byte) bool
	// Written is called after each commit to Pebble, with its bytes and the time that its batches took to compute. It must not block.
	Written func(bytes int, work time.Duration)
	// Waiting is called before and after an open batch may wait for a write-back.
	Waiting func()
}

// Cache holds the keys that the batches of one shard have read or written lately. One goroutine at a time
// runs a [Batch]. Any goroutine may call WriteBack meanwhile.
type Cache struct {
	cfg Config

	// The open batch owns these. While none is open, mu guards them.
	batch   Batch
	entries map[string]*entry
	bytes   int // of entries
	bypass  bypass

	// committing is held during a write-back, which may wait for the disk, and by the commit of a small batch. It comes before mu.
	committing sync.Mutex

	mu    sync.Mutex  // never held while Pebble is called
	open  bool        // whether a batch is open; guarded by mu
	timer *time.Timer // runs expire; nil while the cache is empty; guarded by mu

	// Either mutex is enough to read these, and both are needed to change them.
	dirty []*entry      // those that Pebble lacks
	work  time.Duration // of the batches that made them
	err   error         // of a failed write-back; it ends the use of the cache
}

// entry is a key in the cache.
type entry struct {
	key string

	// committed is the key after the last committed batch. It means nothing if the key is new in the cache and
	// was written before it was read. Cache.committing guards it and the two fields below while dirty is set.
	committed version
	dirty     bool // whether it is in Cache.dirty
	absent    bool // whether Pebble is known to lack the key

	changed bool    // whether the open batch has written the key
	next    version // by that write
}

// version is a value, or the absence of one.
type version struct {
	value   []byte
	present bool
}

// latest returns the version that the open batch sees.
func (e *entry) latest() version {
	if e.changed {
		return e.next
	}
	return e.committed
}

// New returns an empty Cache. Its owner calls Release before it closes the database.
func New(cfg Config) *Cache {
	c := &Cache{cfg: cfg}
	c.batch.cache = c
	return c
}

// WriteBack returns once Pebble has all committed batches. It does not wait for the open one.
func (c *Cache) WriteBack() error {
	c.committing.Lock()
	defer c.committing.Unlock()
	return c.writeBack()
}

// Release writes back and empties the cache, after which others may change the shard's keys in Pebble. Only the
// goroutine that runs the batches may call it.
func (c *Cache) Release() error {
	err := c.WriteBack()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.emptyLocked()
	return err
}

func (c *Cache) emptyLocked() {
	if c.timer != nil {
		c.timer.Stop()
	}
	c.timer, c.entries, c.bytes = nil, nil, 0
}

// expire writes back and empties the cache. If a batch is open, it tries to empty it again later.
func (c *Cache) expire() {
	c.committing.Lock()
	defer c.committing.Unlock()
	_ = c.writeBack() // the next caller gets the error
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.open:
		c.emptyLocked()
	case c.timer != nil:
		c.timer.Reset(c.cfg.Delay)
	}
}

// writeBack is WriteBack for the holder of committing. The entries stay in c.dirty until Pebble has them, so a batch can read meanwhile.
func (c *Cache) writeBack() error {
	if c.err != nil || len(c.dirty) == 0 {
		return c.err
	}
	b := c.cfg.DB.NewBatch()
	defer b.Close()
	for _, e := range c.dirty {
		switch {
		case e.committed.present:
			op := b.SetDeferred(len(e.key), len(e.committed.value)) // a batch without an index needs no Finish
			copy(op.Key, e.key)
			copy(op.Value, e.committed.value)
		case !e.absent:
			copy(b.DeleteDeferred(len(e.key)).Key, e.key)
		}
		e.dirty, e.absent = false, !e.committed.present
	}
	err := c.commit(b, c.work)
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.dirty)
	c.dirty, c.work, c.err = c.dirty[:0], 0, err
	return err
}

// commit commits b to Pebble. It does not sync, because the log is synced, and is kept until the state is flushed.
func (c *Cache) commit(b *pebble.Batch, work time.Duration) error {
	bytes := b.Len()
	if err := b.Commit(pebble.NoSync); err != nil {
		return fmt.Errorf("write the state: %w", err)
	}
	c.cfg.Written(bytes, work)
	return nil
}

// add returns a new entry for key.
func (c *Cache) add(key []byte) *entry {
	if c.entries == nil {
		c.entries = make(map[string]*entry)
	}
	e := &entry{key: string(key)}
	c.entries[e.key] = e
	c.bytes += entryBytes + len(key)
	return e
}

// setCommitted copies v into e.
func (c *Cache) setCommitted(e *entry, v version) {
	before := cap(e.committed.value)
	e.committed = version{append(e.committed.value[:0], v.value...), v.present}
	c.bytes += cap(e.committed.value) - before
}
