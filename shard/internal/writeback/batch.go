package writeback

import (
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/kv"
	"millrace/kv/pebblekv"
)

// A batch that exceeds one of these bounds goes on without the cache.
const (
	// SmallBytes bounds the writes of a batch, and the values that it reads into the cache one by one.
	SmallBytes = 128 << 10
	// maxChanged bounds the keys that it writes.
	maxChanged = 512
	// maxIterators bounds its iterators, because each one searches all unwritten keys.
	maxIterators = 64
)

// Batch is a kv.Batch on top of a Cache. It begins small, and keeps its writes in the cache's entries. It becomes large when
// it writes much, deletes a range or undoes a write. Then it is an indexed batch of Pebble, and the cache is empty.
type Batch struct {
	cache *Cache

	large pebblekv.Batch // B is nil while the batch is small

	// While the batch is small:
	log       *pebble.Batch // has each write in order, so a Mark stays valid when the batch becomes large; nil in Cache.Read
	changed   []*entry
	iterators int
	urgent    bool
}

// Begin opens a batch, which the caller closes. A batch that is known to become large saves work with small set to false.
func (c *Cache) Begin(small bool) (*Batch, error) {
	if c.bypass.takes() {
		small = false
	}
	if !small {
		if err := c.Release(); err != nil {
			return nil, err
		}
	}
	b, err := c.openBatch()
	switch {
	case err != nil:
	case small:
		b.log = c.cfg.DB.NewBatch()
	default:
		b.large = pebblekv.NewBatch(c.cfg.DB.NewIndexedBatch())
	}
	return b, err
}

// Read calls f with the state after all committed batches. It neither causes a write-back nor waits for one.
// The goroutine that runs the batches may call it between two of them.
func (c *Cache) Read(f func(kv.Reader) error) error {
	b, err := c.openBatch()
	if err != nil {
		return err
	}
	defer c.closeBatch()
	return f(b)
}

func (c *Cache) openBatch() (*Batch, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return nil, c.err
	}
	c.open = true
	return &c.batch, nil
}

func (c *Cache) closeBatch() {
	c.batch = Batch{cache: c, changed: c.batch.changed}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = false
	if c.bytes > 0 && c.timer == nil {
		c.timer = time.AfterFunc(c.cfg.Delay, c.expire)
	}
}

func (b *Batch) isLarge() bool { return b.large.B != nil }

// enlarge makes the batch large, unless it is. Open iterators stay valid.
func (b *Batch) enlarge() error {
	if b.isLarge() {
		return nil
	}
	c := b.cache
	c.cfg.Waiting()
	err := c.Release()
	c.cfg.Waiting()
	if err != nil {
		return err
	}
	c.bypass.note(int(b.log.Count()), len(b.changed))
	b.forgetChanged()
	b.large = pebblekv.NewBatch(c.cfg.DB.NewIndexedBatch())
	return b.large.B.Apply(b.log, nil)
}

func (b *Batch) forgetChanged() {
	clear(b.changed)
	b.changed = b.changed[:0]
}

// Len returns the size of the writes, as Pebble encodes them.
func (b *Batch) Len() int { return b.Mark().Bytes }

// Get implements kv.Reader.
func (b *Batch) Get(key []byte) ([]byte, bool, error) {
	if b.isLarge() {
		return b.large.Get(key)
	}
	c := b.cache
	if e := c.entries[string(key)]; e != nil {
		if v := e.latest(); v.present {
			return append(make([]byte, 0, len(v.value)), v.value...), true, nil
		}
		return nil, false, nil
	}
	value, found, err := pebblekv.Reader{R: c.cfg.DB}.Get(key)
	if err == nil && len(key)+len(value) <= SmallBytes && c.bytes < maxBytes {
		e := c.add(key)
		e.absent = !found
		c.setCommitted(e, version{value, found})
	}
	return value, found, err
}

// Set implements kv.Batch.
func (b *Batch) Set(key, value []byte) error {
	if err := b.makeRoom(len(key) + len(value)); err != nil {
		return err
	}
	if b.isLarge() {
		return b.large.Set(key, value)
	}
	op := b.log.SetDeferred(len(key), len(value))
	copy(op.Key, key)
	copy(op.Value, value)
	b.change(key, version{op.Value[:len(value):len(value)], true})
	return nil
}

// Delete implements kv.Batch.
func (b *Batch) Delete(key []byte) error {
	if err := b.makeRoom(len(key)); err != nil {
		return err
	}
	if b.isLarge() {
		return b.large.Delete(key)
	}
	b.change(key, version{})
	return b.log.Delete(key, nil)
}

// makeRoom makes the batch large if a write of n bytes does not fit a small one.
func (b *Batch) makeRoom(n int) error {
	if !b.isLarge() && (b.log.Len()+n > SmallBytes || len(b.changed) == maxChanged) {
		return b.enlarge()
	}
	return nil
}

func (b *Batch) change(key []byte, v version) {
	e := b.cache.entries[string(key)]
	if e == nil {
		e = b.cache.add(key)
	}
	if !e.changed {
		b.changed = append(b.changed, e)
		b.urgent = b.urgent || b.cache.cfg.Urgent(key)
	}
	e.changed, e.next = true, v
}

// DeleteRange implements kv.Batch.
func (b *Batch) DeleteRange(lo, hi []byte) error {
	if err := b.enlarge(); err != nil {
		return err
	}
	return b.large.DeleteRange(lo, hi)
}

// Mark implements kv.Batch.
func (b *Batch) Mark() kv.Mark {
	if b.isLarge() {
		return b.large.Mark()
	}
	return kv.Mark{Bytes: b.log.Len(), Count: b.log.Count()}
}

// Undo implements kv.Batch.
func (b *Batch) Undo(m kv.Mark) error {
	if err := b.enlarge(); err != nil {
		return err
	}
	return b.large.Undo(m)
}

// Iter implements kv.Reader.
func (b *Batch) Iter(lo, hi []byte) (kv.Iterator, error) {
	if b.iterators++; b.iterators > maxIterators && b.log != nil {
		if err := b.enlarge(); err != nil {
			return nil, err
		}
	}
	if b.isLarge() {
		return b.large.Iter(lo, hi)
	}
	writes, err := b.unwritten(lo, hi) // first, so that a write-back between the two steps loses nothing
	if err != nil {
		return nil, err
	}
	stored, err := pebblekv.Reader{R: b.cache.cfg.DB}.Iter(lo, hi)
	if err != nil || len(writes) == 0 {
		return stored, err
	}
	return &mergedIter{stored: stored, writes: writes, i: len(writes), step: +1}, nil
}

// unwritten returns the keys in [lo, hi) that Pebble lacks, in order. A nil bound is none, as in Pebble.
func (b *Batch) unwritten(lo, hi []byte) (writes []write, err error) {
	within := func(e *entry) bool { return e.key >= string(lo) && (hi == nil || e.key < string(hi)) }
	for _, e := range b.changed {
		if within(e) {
			writes = append(writes, write{e.key, e.next})
		}
	}
	c := b.cache
	c.mu.Lock()
	for _, e := range c.dirty {
		if !e.changed && within(e) {
			writes = append(writes, write{e.key, e.committed})
		}
	}
	err = c.err
	c.mu.Unlock()
	slices.SortFunc(writes, func(x, y write) int { return strings.Compare(x.key, y.key) })
	return writes, err
}

// Commit makes the writes part of the state. They took work to compute. No iterator may be open, and only Close may follow.
func (b *Batch) Commit(work time.Duration) error {
	c := b.cache
	if b.isLarge() { // the cache is empty, so no write-back need wait for this commit
		return c.commit(b.large.B, work)
	}
	c.committing.Lock()
	defer c.committing.Unlock()
	c.mu.Lock()
	c.work += work
	before := len(c.dirty)
	for _, e := range b.changed {
		c.setCommitted(e, e.next)
		if !e.dirty {
			c.dirty = append(c.dirty, e)
		}
		e.dirty, e.changed, e.next = true, false, version{}
	}
	c.mu.Unlock()
	c.bypass.note(int(b.log.Count()), len(c.dirty)-before)
	b.forgetChanged()
	if b.urgent || len(c.dirty) >= maxDirty {
		return c.writeBack()
	}
	return c.err
}

// Close ends the batch. Without a Commit before it, the writes are dropped.
func (b *Batch) Close() {
	c := b.cache
	if dropped := len(b.changed) > 0; dropped || c.bytes >= maxBytes {
		_ = c.Release() // the next caller gets the error
	}
	b.forgetChanged()
	if b.isLarge() {
		b.large.B.Close()
	}
	if b.log != nil {
		b.log.Close()
	}
	c.closeBatch()
}
