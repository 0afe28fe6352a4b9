package seglog

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/format/logpos"
	"millrace/raftlog/disk"
)

// Log is the segments of a directory. Its methods may be called from any goroutine.
type Log struct {
	files        *files
	catalog      catalog
	index        *index
	segmentBytes int64

	witness *witness
	lost    error           // see Lost
	found   logpos.Position // by Open
	heard   testimony       // by Open; it may confirm a draft that a read-only Log cannot replace
	records atomic.Uint64   // the Records of the position; the active writer raises it

	// moving is read-locked by a deletion, and locked while records are copied forward. A copy that
	// is written after a deletion has taken its position would outlive it.
	moving sync.RWMutex

	// appending is held from the writing of a frame until the index has it, and while a segment begins.
	appending sync.Mutex
	active    atomic.Pointer[writer] // nil before the first record; changes under appending
	listing   listing                // of the active segment; guarded by appending
	cuts      map[uint32]cuts        // as in the catalog; guarded by appending

	tidier     tidier
	background sync.WaitGroup // flushes and their callbacks
}

// Append queues a record of n bytes, which put fills in. It replaces an older one of its index, and
// can be read at once. Sync or SyncSoon must follow. Records reach the disk in the order of the calls.
// At most a segment's worth is queued; then Append waits for the disk. index and n are above 0.
func (l *Log) Append(shard uint32, index uint64, n int, put func(record []byte)) {
	l.appending.Lock()
	defer l.appending.Unlock()
	if err := l.witness.release(); err != nil {
		l.catalog.db.Fail(err)
	}
	l.appendLocked(shard, index, n, put)
}

func (l *Log) appendLocked(shard uint32, index uint64, n int, put func([]byte)) {
	if l.active.Load() == nil || int64(l.listing.end) >= l.segmentBytes {
		if err := l.rotateLocked(); err != nil {
			l.catalog.db.Fail(fmt.Errorf("begin a segment: %w", err))
		}
	}
	p := l.active.Load().add(shard, index, n, put)
	l.listing.add(shard, p)
	l.index.put(shard, p)
}

// rotateLocked seals the active segment, if any, and begins the next.
func (l *Log) rotateLocked() error {
	b := l.catalog.db.NewBatch()
	defer b.Close()
	old := l.active.Load()
	if old != nil {
		l.sealLocked(old, b)
		if err := old.file.Close(); err != nil {
			return err
		}
	}
	var salt [8]byte
	_, _ = rand.Read(salt[:]) // never fails
	w := &writer{
		number: l.catalog.nextNumber(), salt: binary.BigEndian.Uint64(salt[:]),
		limit: l.segmentBytes, serial: &l.catalog.durable, records: &l.records, witness: l.witness,
		fail: l.catalog.db.Fail, background: &l.background,
	}
	file, size, err := l.files.create(w.number)
	if err != nil {
		return err
	}
	w.file = file
	w.size.Store(size)
	l.catalog.must(b.Set(segmentKey(w.number), segmentValue(w.salt, false, listing{}), nil))
	l.catalog.commit(b)
	l.files.add(&segment{number: w.number, salt: w.salt})
	if old != nil {
		l.files.add(&segment{number: old.number, salt: old.salt, sealed: true, end: l.listing.end, size: old.size.Load()})
		w.meanGroup = old.meanGroup
	}
	l.listing = listing{bytes: l.listing.bytes[:0]}
	l.active.Store(w)
	l.tidier.woken.Send()
	return nil
}

// sealLocked syncs the active segment, and adds its listing to b.
func (l *Log) sealLocked(w *writer, b *pebble.Batch) {
	w.sync()
	w.replaceDraftIfIdle()
	l.catalog.must(b.Set(segmentKey(w.number), segmentValue(w.salt, true, l.listing), nil))
}

// Sync returns once all records so far are on disk.
func (l *Log) Sync() {
	if w := l.active.Load(); w != nil { // the segments before it are on disk
		w.sync()
	}
}

// SyncSoon follows an Append. It calls then on another goroutine once all records so far are on disk.
func (l *Log) SyncSoon(then func()) { l.active.Load().syncSoon(then) }

// Commit commits a batch of the database, which reaches the disk no sooner than the records so far.
func (l *Log) Commit(b *pebble.Batch, o *pebble.WriteOptions) {
	l.Sync()
	if o.Sync {
		l.catalog.commit(b)
	} else {
		l.catalog.db.Commit(b, o)
	}
}

// Delete deletes the records from lo to hi, both included, atomically with b. It calls commit, which
// must hand b to Commit.
func (l *Log) Delete(shard uint32, lo, hi uint64, b *pebble.Batch, commit func()) {
	l.moving.RLock()
	defer l.moving.RUnlock()
	l.catalog.must(b.Set(cutsKey(shard), l.addCut(shard, lo, hi).encode(), nil))
	commit()
	l.index.remove(shard, lo, hi)
	l.tidier.woken.Send()
}

func (l *Log) addCut(shard uint32, lo, hi uint64) cuts {
	l.appending.Lock()
	defer l.appending.Unlock()
	c := cut{lo: lo, hi: hi, segment: l.catalog.nextNumber()}
	if w := l.active.Load(); w != nil {
		c.segment, c.offset = w.number, w.offset()
	}
	l.cuts[shard] = l.cuts[shard].with(c)
	return l.cuts[shard]
}

// Read returns a record, or nil if there is none. The caller owns the bytes.
func (l *Log) Read(shard uint32, index uint64) ([]byte, error) {
	p, ok := l.index.get(shard, index)
	for ok {
		record, err := l.readAt(shard, p)
		if err == nil {
			return record, nil
		}
		// The file may be gone, or recycled, but only if the record has left it.
		was := p
		if p, ok = l.index.get(shard, index); ok && p == was {
			return nil, err
		}
	}
	return nil, nil
}

func (l *Log) readAt(shard uint32, p place) ([]byte, error) {
	if w := l.active.Load(); w != nil && w.number == p.segment && p.offset >= w.synced.Load() {
		w.sync() // it may still be queued
	}
	return l.files.readRecord(shard, p)
}

// Edges returns the first and the last index of a shard from lo to hi, or 0 and 0 if there is none.
func (l *Log) Edges(shard uint32, lo, hi uint64) (first, last uint64) {
	return l.index.edges(shard, lo, hi)
}

// RecordBytes returns the size of a record without reading it, or 0 if there is none.
func (l *Log) RecordBytes(shard uint32, index uint64) int64 {
	p, ok := l.index.get(shard, index)
	if !ok {
		return 0
	}
	return int64(p.size - headerLen)
}

// Bytes returns about the room that the records of a shard from lo to hi take.
func (l *Log) Bytes(shard uint32, lo, hi uint64) int64 { return l.index.bytes(shard, lo, hi) }

// Shards returns the shards that have records, in ascending order.
func (l *Log) Shards() []uint32 { return l.index.shardList() }

// DiskBytes returns the size of all files, those that wait to be recycled included.
func (l *Log) DiskBytes() int64 {
	n := l.files.bytes()
	if w := l.active.Load(); w != nil {
		n += w.size.Load()
	}
	return n
}

// Verify reads every segment, deleted records included, and returns the first damage. A lost end counts as damage.
func (l *Log) Verify() error {
	l.tidier.mu.Lock() // no file goes meanwhile
	defer l.tidier.mu.Unlock()
	l.appending.Lock() // and none is written
	defer l.appending.Unlock()
	if w := l.active.Load(); w != nil {
		w.sync()
		w.replaceDraftIfIdle()
	}
	for _, s := range l.files.list() {
		if _, err := l.files.scan(s, l.heard); err != nil {
			return err
		}
	}
	if l.lost != nil {
		return fmt.Errorf("%w: the log has lost its end: %w", disk.ErrCorrupt, l.lost)
	}
	return nil
}

// VerifyNewest checks the live records of the newest segments, up to a number of bytes of files, and returns the first damage.
// The Log must be read-only.
func (l *Log) VerifyNewest(bytes int64) error {
	live, picked := l.index.liveBytes(), make(map[uint64]*segment)
	for _, s := range slices.Backward(l.files.list()) {
		if live[s.number] > 0 && int64(s.end) <= bytes {
			picked[s.number], bytes = s, bytes-int64(s.end)
		}
	}
	places := make(map[uint64][]place) // by segment
	for _, shard := range l.index.shardList() {
		for _, p := range l.index.within(shard, picked) {
			places[p.segment] = append(places[p.segment], p)
		}
	}
	var b []byte
	for number, s := range picked {
		b = slices.Grow(b[:0], int(s.end))[:s.end]
		if err := l.files.read(number, b, 0); err != nil {
			return segmentError(number, err)
		}
		for _, p := range places[number] {
			if _, ok := getFrame(b[p.offset:], s.salt, p.offset); !ok {
				return damagedFrame(p)
			}
		}
	}
	return nil
}

// Close seals the active segment, so that any damage to it or to the last commits of the database is
// corruption. No other call may be under way or follow. The database stays open.
func (l *Log) Close() error {
	l.tidier.stop()
	l.appending.Lock()
	defer l.appending.Unlock()
	var err error
	if w := l.active.Load(); w != nil {
		b := l.catalog.db.NewBatch()
		defer b.Close()
		l.sealLocked(w, b)
		l.catalog.commit(b)
		err = errors.Join(w.vouch(), w.file.Close())
	}
	l.background.Wait()
	return errors.Join(err, l.witness.close(), l.files.removeSpares(func(spare) bool { return true }))
}

// syncAndClose syncs a file or a directory that was just opened.
func syncAndClose(f vfs.File, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
