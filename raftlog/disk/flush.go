package disk

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// A crash takes everything that a database without a WAL has not flushed, and its user has to write that again.
// The size of the memtables bounds the bytes. These two bound the time.
const (
	// maxUnflushedWork is the time that the unflushed writes may have taken to compute. Say each of 10,000 commands
	// scans for a millisecond and writes 50 bytes: they are far from filling a memtable.
	maxUnflushedWork = 3 * time.Second
	// maxFlushPause is the time after which writes are flushed if no flush has begun meanwhile.
	maxFlushPause = time.Minute
)

// maxUnflushedRanges bounds the range tombstones in a memtable. After each new one, the next read sorts all of them again.
const maxUnflushedRanges = 512

// Flusher forces the flushes of one database. Each forced flush makes small tables that compactions have to
// merge, so callers share them: one is under way, and all who ask meanwhile get the next one.
//
// On a full disk a flush does not end until there is room; see DB.StopRetrying.
type Flusher struct {
	flush func() error // flushes the database, and waits for that

	mu      sync.Mutex    // never held while Pebble is called, because Pebble calls began with its own mutex
	next    *round        // guarded by mu, as all below; the flush that was asked for and has not begun, or nil
	running bool          // run has not returned
	work    time.Duration // see Worked; since the last flush began
	ranges  int           // see DeletedRanges; since the last flush began
	timer   *time.Timer   // asks for a flush; nil while none is due
	fixed   bool          // the timer was set by Within, so that other flushes do not postpone it
	closed  bool

	unflushed, flushing uint64 // see Unflushed; the part of it that was there when the last flush began
}

// round is one forced flush.
type round struct {
	done chan struct{}
	err  error // set before done is closed
}

// NewFlusher returns a Flusher for a database that Open has not opened. The caller closes it before db.
func NewFlusher(db *pebble.DB) *Flusher { return &Flusher{flush: db.Flush} }

// Flush returns once everything that was committed before the call is on disk.
func (f *Flusher) Flush() error {
	_, wait := f.Start()
	return wait()
}

// Start begins a flush of everything that was committed before the call, and does not block. wait returns as Flush
// does, and at once after done was closed.
func (f *Flusher) Start() (done <-chan struct{}, wait func() error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.askLocked()
	return r.done, func() error { <-r.done; return r.err }
}

// Worked notes that a batch was committed which took d to compute. It does not block.
func (f *Flusher) Worked(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch f.work += d; {
	case f.work >= maxUnflushedWork:
		f.askLocked()
	case f.timer == nil:
		f.setTimerLocked(maxFlushPause)
	}
}

// Wrote notes that a batch of so many bytes was committed. It does not block.
func (f *Flusher) Wrote(bytes int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unflushed += uint64(bytes)
}

// DeletedRanges notes that a batch with n range tombstones was committed. It does not block.
func (f *Flusher) DeletedRanges(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ranges += n
	if f.ranges >= maxUnflushedRanges {
		f.askLocked()
	}
}

// Unflushed returns about how many bytes the disk will need for the committed writes that are only in memory.
func (f *Flusher) Unflushed() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.unflushed
}

// ended notes that a flush has succeeded.
func (f *Flusher) ended() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unflushed, f.flushing = f.unflushed-f.flushing, 0
}

// Within begins a flush after d at the latest, unless an earlier call of it is still waiting for one. It does not block.
func (f *Flusher) Within(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.fixed {
		f.setTimerLocked(d)
		f.fixed = true
	}
}

// Close flushes for the last time. Later requests fail with pebble.ErrClosed.
func (f *Flusher) Close() error {
	f.mu.Lock()
	r := f.askLocked()
	f.closed = true
	f.mu.Unlock()
	<-r.done
	return r.err
}

// began notes that Pebble has begun a flush, forced or not. The timer goes on, because that flush may lack the
// latest writes.
func (f *Flusher) began() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.work, f.flushing = 0, f.unflushed
	f.ranges = 0
	if f.timer != nil && !f.fixed {
		f.timer.Reset(maxFlushPause)
	}
}

func (f *Flusher) setTimerLocked(d time.Duration) {
	if f.timer != nil {
		f.timer.Reset(d)
		return
	}
	f.timer = time.AfterFunc(d, func() { f.Start() })
}

// askLocked returns a flush that has not begun yet.
func (f *Flusher) askLocked() *round {
	if f.closed {
		r := &round{done: make(chan struct{}), err: pebble.ErrClosed}
		close(r.done)
		return r
	}
	if f.next == nil {
		f.next = &round{done: make(chan struct{})}
	}
	if !f.running {
		f.running = true
		go f.run() // Close waits for its last round
	}
	return f.next
}

// run flushes until nobody asks for more.
func (f *Flusher) run() {
	for r := f.take(); r != nil; r = f.take() {
		r.err = f.flush()
		close(r.done)
	}
}

// take returns the round to begin, or nil if there is none. That round covers whatever the timer was set for.
func (f *Flusher) take() (r *round) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, f.next = f.next, nil
	if f.running = r != nil; !f.running {
		return nil
	}
	if f.timer != nil {
		f.timer.Stop()
	}
	f.work, f.timer, f.fixed = 0, nil, false
	f.ranges = 0
	return r
}

// StopRetrying makes a flush or a compaction that meets a full disk fatal from now on, as Options.NoRetry does.
// A process calls it when it begins to stop, because whoever waits for a flush would otherwise never return.
func (db *DB) StopRetrying() { db.stopping.Store(true) }

// retries reports whether Pebble may repeat a flush or a compaction that has failed.
func (db *DB) retries() bool { return db.armed.Load() && !db.stopping.Load() }
