package writeback

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
)

// A batch that exceeds one of these bounds goes on without the cache.
const (
	// SmallBytes bounds the writes of a batch.
	SmallBytes = 512 << 10
	// maxChanged bounds the keys that it writes.
	maxChanged = 4096
	// maxIterators bounds its iterators over other keys than those of one value, because each one searches all unwritten keys.
	maxIterators = 64
	// maxCopied bounds the entries that iterators copy, because their value changes while they are open.
	maxCopied = 4096
)

// maxReadBytes bounds a record that Get reads into the cache.
const maxReadBytes = 128 << 10

// Batch is a kv.Batch on top of a Cache. It begins small, and keeps its writes in the cache's entries. It becomes large when
// it writes much, deletes a range beyond one value, or undoes a write. Then it is an indexed batch of Pebble, and the cache is empty.
type Batch struct {
	cache *Cache
	gaps  gapReader

	large  pebblekv.Batch // B is nil while the batch is small
	ranges int            // calls of DeleteRange

	// While the batch is small:
	log       *pebble.Batch // has each write in order, so a Mark stays valid when the batch becomes large; nil in Cache.Read
	changed   []*entry
	deleted   spans // its range deletions
	iterators int
	copied    int // see maxCopied
	urgent    bool
	overgrown bool // a value is beyond maxWritten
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
	c.open, c.used, c.maxBytes = true, true, c.cfg.MaxBytes()
	c.gaps.begin(&c.batch.gaps)
	c.maxBytes -= min(len(c.batch.gaps.known.spans)*gapBytes, c.maxBytes/2)
	return &c.batch, nil
}

func (c *Cache) closeBatch() {
	c.gaps.end(&c.batch.gaps)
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
	c.gaps.end(&b.gaps)
	c.cfg.Waiting()
	err := c.Release()
	c.cfg.Waiting()
	if err != nil {
		return err
	}
	c.bypass.note(int(b.log.Count()), len(b.changed))
	c.bypass.judge()
	b.forgetChanged()
	b.large = pebblekv.NewBatch(c.cfg.DB.NewIndexedBatch())
	c.gaps.begin(&b.gaps)
	eachSet(b.log, b.gaps.noteSet)
	return b.large.B.Apply(b.log, nil)
}

func (b *Batch) forgetChanged() {
	clear(b.changed)
	b.changed, b.deleted = b.changed[:0], nil
}

// Len returns the size of the writes, as Pebble encodes them.
func (b *Batch) Len() int { return b.Mark().Bytes }

// IsHalfFull reports whether a small batch has used half of one of its bounds. A caller that commits then keeps the cache.
func (b *Batch) IsHalfFull() bool {
	return !b.isLarge() && (b.log.Len() > SmallBytes/2 || len(b.changed) > maxChanged/2 ||
		len(b.deleted) > maxDeleted/2 || b.copied > maxCopied/2 || b.iterators > maxIterators/2)
}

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
		if !e.changed {
			c.bypass.saved(1) // Pebble would search all its levels
		}
		return nil, false, nil
	}
	if isOfValue(key) {
		if v := c.values[prefix(key)]; v != nil && v.complete.contain(key) {
			c.bypass.saved(1)
			return nil, false, nil
		}
	}
	value, found, err := pebblekv.Reader{R: c.cfg.DB}.Get(key)
	if err == nil && len(key)+len(value) <= maxReadBytes && !c.isNearlyFull() {
		c.addRead(key, version{value, found})
	}
	return value, found, err
}

// NoteNewKey says that key is missing. If it is written and deleted before the next write-back, Pebble then needs no tombstone.
func (b *Batch) NoteNewKey(key []byte) {
	if !b.isLarge() && b.cache.entries[string(key)] == nil {
		b.cache.add(key).absent = true
	}
}

// NoteNewValue says that no key begins with the prefix of a value.
func (b *Batch) NoteNewValue(p []byte) {
	if !b.isLarge() && isOfValue(p) {
		b.cache.addComplete(b.cache.valueOf(p), span{bytes.Clone(p), prefix(p).end()})
	}
}

// Set implements kv.Batch.
func (b *Batch) Set(key, value []byte) error {
	if err := b.makeRoom(len(key) + len(value)); err != nil {
		return err
	}
	if b.isLarge() {
		b.gaps.noteSet(key)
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
	if !b.isLarge() && (b.log.Len()+n > SmallBytes || len(b.changed) >= maxChanged || len(b.deleted) >= maxDeleted || b.copied > maxCopied) {
		return b.enlarge()
	}
	return nil
}

func (b *Batch) change(key []byte, v version) {
	e := b.cache.entries[string(key)]
	if e == nil {
		e = b.cache.add(key)
	}
	if e.of != nil {
		e.of.list(e, key, v.present)
		b.overgrown = b.overgrown || len(e.of.written) > maxWritten
	}
	if !e.changed {
		b.changed = append(b.changed, e)
		value := v.value
		if !v.present {
			value = e.committed.value
		}
		b.urgent = b.urgent || b.cache.cfg.Urgent(key, value)
	}
	e.changed, e.next = true, v
}

// DeleteRange implements kv.Batch.
func (b *Batch) DeleteRange(lo, hi []byte) error {
	b.ranges++
	err := b.makeRoom(len(lo) + len(hi))
	if err == nil && !b.isLarge() && !b.mayDefer(lo, hi) {
		err = b.enlarge()
	}
	if err != nil {
		return err
	}
	if b.isLarge() {
		return b.large.DeleteRange(lo, hi)
	}
	v, s := b.cache.valueOf(lo), span{bytes.Clone(lo), bytes.Clone(hi)}
	for _, e := range slices.Backward(slices.Concat(v.read, v.within(lo, hi))) {
		if e.latest().present && string(lo) <= e.key && e.key < string(hi) {
			b.change([]byte(e.key), version{})
		}
	}
	b.cache.addComplete(v, s)
	b.deleted = b.deleted.with(s)
	return b.log.DeleteRange(lo, hi, nil)
}

// mayDefer reports whether a small batch can delete a range.
func (b *Batch) mayDefer(lo, hi []byte) bool {
	if !isOneValue(lo, hi) {
		return false
	}
	v := b.cache.valueOf(lo)
	return len(b.changed)+len(v.read)+len(v.within(lo, hi)) < maxChanged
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
	b.gaps.forget()
	b.cache.gaps.end(&b.gaps)
	b.cache.gaps.begin(&b.gaps)
	err := b.large.Undo(m)
	eachSet(b.large.B, b.gaps.noteSet)
	return err
}

// Iter implements kv.Reader.
func (b *Batch) Iter(lo, hi []byte) (kv.Iterator, error) {
	if !b.isLarge() && isOneValue(lo, hi) {
		return b.iterValue(lo, hi), nil
	}
	if b.iterators++; b.iterators > maxIterators && b.log != nil {
		if err := b.enlarge(); err != nil {
			return nil, err
		}
	}
	if b.isLarge() {
		return b.gaps.iter(b.large.B, lo, hi)
	}
	writes, deleted, err := b.unwritten(lo, hi) // first, so that a write-back between the two steps loses nothing
	if err != nil {
		return nil, err
	}
	if len(writes)+len(deleted) == 0 {
		return pebblekv.Reader{R: b.cache.cfg.DB}.Iter(lo, hi)
	}
	it := &mergedIter{writes: writes}
	it.init(b.cache.cfg.DB, lo, hi, deleted.within(lo, hi))
	return it, nil
}

// unwritten returns the keys in [lo, hi) that Pebble lacks, in order, and the range deletions that it may lack there. A nil bound
// is none, as in Pebble.
func (b *Batch) unwritten(lo, hi []byte) (writes []write, deleted spans, err error) {
	within := func(e *entry) bool { return e.key >= string(lo) && (hi == nil || e.key < string(hi)) }
	for _, e := range b.changed {
		if within(e) {
			writes = append(writes, write{e.key, e.next})
		}
	}
	c := b.cache
	c.mu.Lock()
	lists := c.dirty[:ofValues]
	if !hasNoValues(lo, hi) {
		lists = c.dirty[:]
		for _, s := range slices.Concat(c.deleted, []span(b.deleted)) {
			deleted = deleted.with(s)
		}
	}
	for _, list := range lists {
		for _, e := range list {
			if !e.changed && within(e) {
				writes = append(writes, write{e.key, e.committed})
			}
		}
	}
	err = c.err
	c.mu.Unlock()
	slices.SortFunc(writes, func(x, y write) int { return strings.Compare(x.key, y.key) })
	return writes, deleted, err
}

// Commit makes the writes part of the state. They took work to compute. No iterator may be open, and only Close may follow.
func (b *Batch) Commit(work time.Duration) error {
	c := b.cache
	if b.isLarge() { // the cache is empty, so no write-back need wait for this commit
		return b.commitLarge(work)
	}
	c.gaps.end(&b.gaps)
	c.committing.Lock()
	defer c.committing.Unlock()
	c.mu.Lock()
	c.work += work
	c.deleted = append(c.deleted, b.deleted...)
	added := 0
	wasWrittenBack := len(c.dirty[ofOthers])+len(c.dirty[ofValues]) == 0
	for _, e := range b.changed {
		c.setCommitted(e, e.next)
		e.absent = e.absent || b.deleted != nil && b.deleted.contain([]byte(e.key))
		if !e.dirty && e.needsWrite() {
			list := &c.dirty[e.list()]
			*list, e.dirty = append(*list, e), true
			added++
		}
		e.changed, e.next = false, version{}
	}
	tooMany := c.hasTooManyDirty()
	c.mu.Unlock()
	c.bypass.note(int(b.log.Count()), added)
	if wasWrittenBack || tooMany {
		c.bypass.judge()
	}
	b.forgetChanged()
	if b.urgent || tooMany {
		return c.writeBack()
	}
	return c.err
}

// commitLarge is Commit for a large batch. The gaps that it has found are true only once Pebble has its deletions.
func (b *Batch) commitLarge(work time.Duration) error {
	c := b.cache
	if b.gaps.slowed {
		c.bypass.left = 0
	}
	if len(b.gaps.found.spans) == 0 {
		c.gaps.end(&b.gaps) // so that the commit need not keep its keys
	}
	if err := c.commit(b.large.B, b.ranges, work); err != nil {
		return err
	}
	c.gaps.end(&b.gaps)
	return nil
}

// Close ends the batch. Without a Commit before it, the writes are dropped.
func (b *Batch) Close() {
	c := b.cache
	if dropped := len(b.changed)+len(b.deleted) > 0; dropped || b.overgrown || c.bytes >= c.maxBytes {
		_ = c.Release() // the next caller gets the error
	}
	b.forgetChanged()
	if b.isLarge() {
		b.gaps.forget()
		b.large.B.Close()
	}
	if b.log != nil {
		b.log.Close()
	}
	c.closeBatch()
}
