package writeback

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// entryBytes is the memory of an entry beside its key and its value.
const entryBytes = 160

// The lists of unwritten keys. The records of values have one of their own, so that iterators over other keys need not search them.
const (
	ofOthers = iota
	ofValues
	dirtyLists
)

// maxDirty has the length of each list at which a commit writes all back. It is small, because clients wait meanwhile.
var maxDirty = [dirtyLists]int{ofOthers: 1024, ofValues: 4096}

// maxDeleted is the same for range deletions.
const maxDeleted = 64

// Config configures a Cache. All fields must be set.
type Config struct {
	DB *pebble.DB
	// MaxBytes returns the memory at which the end of a batch empties the cache. It is called when the batch begins.
	MaxBytes func() int
	// Delay is the time after which the cache writes back. It frees its memory if no batch has run for that long.
	Delay time.Duration
	// Urgent reports whether a batch that writes key must reach Pebble with its commit. For a deletion, value is the
	// deleted one, or empty if the cache does not have it.
	Urgent func(key, value []byte) bool
	// Written is called after each commit to Pebble, with its bytes, its range deletions, and the time that its batches took
	// to compute. It must not block.
	Written func(bytes, ranges int, work time.Duration)
	// Waiting is called before and after an open batch may wait for a write-back.
	Waiting func()
}

// Cache holds the keys that the batches of one shard have read or written lately. One goroutine at a time
// runs a [Batch]. Any goroutine may call WriteBack meanwhile.
type Cache struct {
	cfg  Config
	gaps gapIndex

	// The open batch owns these. While none is open, mu guards them.
	batch    Batch
	entries  map[string]*entry
	values   map[prefix]*value
	bytes    int // of entries and values
	maxBytes int
	// The lengths of the maps before they were last emptied. The next ones begin with that room.
	lastEntries, lastValues int
	bypass                  bypass

	// committing is held during a write-back, which may wait for the disk, and by the commit of a small batch. It comes before mu.
	committing sync.Mutex

	mu    sync.Mutex  // never held while Pebble is called
	open  bool        // whether a batch is open; guarded by mu
	used  bool        // whether one was opened since the last expire; guarded by mu
	timer *time.Timer // runs expire; nil while the cache is empty; guarded by mu

	// Either mutex is enough to read these, and both are needed to change them.
	dirty   [dirtyLists][]*entry // those that Pebble lacks
	deleted []span               // the range deletions that Pebble lacks; they precede the writes of dirty
	work    time.Duration        // of the batches that made them
	err     error                // of a failed write-back; it ends the use of the cache
}

// entry is a key in the cache.
type entry struct {
	key string
	of  *value // nil unless it is a record of a value

	// committed is the key after the last committed batch. It means nothing if the key is new in the cache and
	// was written before it was read. Cache.committing guards it and the two fields below while dirty is set.
	committed version
	dirty     bool // whether it is in Cache.dirty
	absent    bool // whether Pebble is known to lack the key, at the latest after Cache.deleted

	listed  bool    // whether it is in value.written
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

// needsWrite reports whether a write-back of e would change Pebble.
func (e *entry) needsWrite() bool { return e.committed.present || !e.absent }

// list returns the index of e in Cache.dirty.
func (e *entry) list() int {
	if e.of != nil {
		return ofValues
	}
	return ofOthers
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
	c.timer, c.lastEntries, c.lastValues = nil, len(c.entries), len(c.values)
	c.entries, c.values, c.bytes = nil, nil, 0
}

// expire writes back, and empties the cache unless it is in use and has room for more reads.
func (c *Cache) expire() {
	c.committing.Lock()
	defer c.committing.Unlock()
	_ = c.writeBack() // the next caller gets the error
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.open && (!c.used || c.isNearlyFull()):
		c.emptyLocked()
	case c.timer != nil:
		c.timer.Reset(c.cfg.Delay)
	}
	c.used = false
}

// isNearlyFull reports whether reads must leave the rest of the memory to writes. Otherwise one long search would empty the cache in each batch.
func (c *Cache) isNearlyFull() bool { return c.bytes >= c.maxBytes/4*3 }

// hasTooManyDirty reports whether it is time for a write-back. It first takes out the keys that have come and gone. The caller holds both mutexes.
func (c *Cache) hasTooManyDirty() bool {
	for i, list := range c.dirty {
		if len(list) < maxDirty[i] {
			continue
		}
		c.dirty[i] = slices.DeleteFunc(list, func(e *entry) bool {
			e.dirty = e.needsWrite()
			return !e.dirty
		})
		if len(c.dirty[i]) >= maxDirty[i]/4*3 {
			return true
		}
	}
	return len(c.deleted) >= maxDeleted
}

// writeBack is WriteBack for the holder of committing. The entries stay in c.dirty until Pebble has them, so a batch can read meanwhile.
func (c *Cache) writeBack() error {
	if c.err != nil || len(c.dirty[ofOthers])+len(c.dirty[ofValues])+len(c.deleted) == 0 {
		return c.err
	}
	b := c.cfg.DB.NewBatch()
	defer b.Close()
	for _, s := range c.deleted {
		op := b.DeleteRangeDeferred(len(s.lo), len(s.hi)) // a batch without an index needs no Finish
		copy(op.Key, s.lo)
		copy(op.Value, s.hi)
	}
	for _, list := range c.dirty {
		// The memtable finds the place of a key faster beside the one before. A batch may be reading the list, hence the copy.
		list = slices.Clone(list)
		slices.SortFunc(list, func(x, y *entry) int { return strings.Compare(x.key, y.key) })
		for _, e := range list {
			e.writeTo(b)
		}
	}
	err := c.commit(b, len(c.deleted), c.work)
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, list := range c.dirty {
		clear(list)
		c.dirty[i] = list[:0]
	}
	c.deleted, c.work, c.err = nil, 0, err
	return err
}

// writeTo adds e to the batch of a write-back.
func (e *entry) writeTo(b *pebble.Batch) {
	switch {
	case e.committed.present:
		op := b.SetDeferred(len(e.key), len(e.committed.value))
		copy(op.Key, e.key)
		copy(op.Value, e.committed.value)
	case !e.absent:
		copy(b.DeleteDeferred(len(e.key)).Key, e.key)
	}
	e.dirty, e.absent = false, !e.committed.present
}

// commit commits b to Pebble. It does not sync, because the log is synced, and is kept until the state is flushed.
func (c *Cache) commit(b *pebble.Batch, ranges int, work time.Duration) error {
	bytes := b.Len()
	c.gaps.beginCommit(b)
	defer c.gaps.endCommit()
	if err := b.Commit(pebble.NoSync); err != nil {
		return fmt.Errorf("write the state: %w", err)
	}
	c.cfg.Written(bytes, ranges, work)
	return nil
}

// add returns a new entry for key.
func (c *Cache) add(key []byte) *entry {
	if c.entries == nil {
		c.entries = make(map[string]*entry, c.lastEntries)
	}
	e := &entry{key: string(key)}
	c.entries[e.key] = e
	c.bytes += entryBytes + len(key)
	if isOfValue(key) {
		e.of = c.valueOf(key)
		e.absent = e.of.complete.contain(key)
	}
	return e
}

// addRead adds a key that was read from Pebble.
func (c *Cache) addRead(key []byte, v version) {
	e := c.add(key)
	e.absent = !v.present
	if c.setCommitted(e, v); v.present && e.of != nil {
		e.of.read = append(e.of.read, e)
	}
}

// setCommitted copies v into e.
func (c *Cache) setCommitted(e *entry, v version) {
	before := cap(e.committed.value)
	e.committed = version{append(e.committed.value[:0], v.value...), v.present}
	c.bytes += cap(e.committed.value) - before
}
