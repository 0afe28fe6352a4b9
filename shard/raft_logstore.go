package shard

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// segmentRecords and segmentBytes close a segment of the account of the log's size.
const (
	segmentRecords = 256
	segmentBytes   = 512 << 10
)

const (
	// quietAfter is the time without a new segment in the account after which a log counts as quiet.
	quietAfter = 20 * time.Second
	// quietShare is the part of Limits.LogBytes that the truncation of a quiet log must free: one in so many.
	quietShare = 16
	// backupPatience is how long a quiet log keeps records for a backup that has ceased to ask for them.
	backupPatience = 15 * time.Minute
)

// logObserver is told about the log, on Raft's goroutine. It must not block.
type logObserver interface {
	appended() // records were written
	overfull() // the log is over its bound
}

// watchedLog is the log that Raft sees: the shard's own, with an account of the records
// that go through it. It knows which of our records have reached the log, how long a
// write has been under way, and when there is enough to truncate.
//
// Like the store below it, it does not implement raft.MonotonicLogStore.
type watchedLog struct {
	LogStore
	limits   *Limits
	watch    stopwatch
	inflight *inflight
	epochs   *epochs
	needs    *retention
	observer logObserver
	mayCut   func(first uint64) error // shared.mayCut
	mayVote  func(term uint64) error  // solo.mayVote

	leads     func() bool // whether Raft leads now; asked on Raft's goroutine
	end       logEnd
	unsynced  unsynced      // writes that are not on disk yet
	writingNS atomic.Int64  // when the write that Raft waits for began, on the stopwatch; 0 when there is none
	appends   atomic.Uint64 // writes since the instance began

	// applied returns the last index that this log's Raft has handed to the state machine. It is nil until Raft has started.
	applied atomic.Pointer[func() uint64]

	mu         sync.Mutex
	segments   []segment // guarded by mu, as all below; the part of the log that has been seen, oldest first
	bytes      int64     // of the segments
	records    uint64
	unmarked   segment // records written since the last snapshot of our own
	unsurveyed segment // records written since the other replicas were asked how far they are
	due        uint64  // Raft has truncated the log up to here; the records that are still there are held, and not in the account
	busyNS     int64   // when the newest segment began or quiet last looked, on the stopwatch
	replay     uint64  // the record that Raft, while it starts, reads next
	seen       func(*raft.Log)

	backupIndex   uint64 // a backup has the records up to here
	backupUntilNS int64  // until when that counts, on the stopwatch
}

func newWatchedLog(sh *shared, needs *retention, o logObserver) *watchedLog {
	return &watchedLog{
		LogStore: sh.cfg.Log, limits: &sh.cfg.Limits, watch: sh.watch, inflight: sh.inflight,
		epochs: sh.epochs, needs: needs, observer: o, mayCut: sh.mayCut,
		leads: func() bool { r := sh.roles(); return r != nil && r.State() == raft.Leader },
	}
}

// segment sums up consecutive records. All but the last have less than segmentBytes together.
// After a part of them is deleted, records is exact, and bytes is too high by segmentBytes at most.
type segment struct {
	last    uint64 // index of its last record
	bytes   int64
	records uint64
}

func (s *segment) add(index uint64, size int64) {
	s.last = index
	s.bytes += size
	s.records++
}

// StoreLog implements raft.LogStore.
func (w *watchedLog) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. A leader does not wait for its own disk: see unsynced.
func (w *watchedLog) StoreLogs(logs []*raft.Log) error {
	commands := true
	for _, l := range logs {
		if l.Type == raft.LogCommand {
			w.inflight.markAppended(l.Data)
		} else {
			commands = false
		}
	}
	if err := w.write(logs, commands && w.leads()); err != nil {
		return err
	}
	w.epochs.add(logs...)
	w.appends.Add(1)
	w.end.moveTo(logs[len(logs)-1].Index)
	w.observer.appended()
	if w.account(logs) {
		w.observer.overfull()
	}
	return nil
}

// write writes records, and returns before they are on disk if soon is set.
func (w *watchedLog) write(logs []*raft.Log, soon bool) error {
	now := max(1, w.watch.now())
	if soon {
		last := logs[len(logs)-1].Index
		w.unsynced.begin(logs[0].Index, last, now)
		err := w.LogStore.StoreLogsSoon(logs, func() { w.unsynced.end(last, w.watch.now()) })
		if err != nil { // nothing was written
			w.unsynced.withdraw()
		}
		return err
	}
	w.writingNS.Store(now)
	defer w.writingNS.Store(0)
	return w.LogStore.StoreLogs(logs)
}

// stalled returns how long the oldest write under way has taken, or 0 when there is none.
func (w *watchedLog) stalled() time.Duration {
	since := w.writingNS.Load()
	if soon := w.unsynced.since(); since == 0 || soon != 0 && soon < since {
		since = soon
	}
	if since != 0 {
		return time.Duration(w.watch.now() - since)
	}
	return 0
}

// account adds logs to the account, and reports whether the log is over its bound.
func (w *watchedLog) account(logs []*raft.Log) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range logs {
		w.addLocked(l)
	}
	return w.fullLocked()
}

func (w *watchedLog) addLocked(l *raft.Log) {
	index, size := l.Index, int64(len(l.Data)+len(l.Extensions))
	n := len(w.segments)
	if n == 0 || w.segments[n-1].bytes >= segmentBytes || w.segments[n-1].records >= segmentRecords {
		w.segments = append(w.segments, segment{})
		w.busyNS = w.watch.now()
		n++
	}
	w.segments[n-1].add(index, size)
	w.unsurveyed.add(index, size)
	w.unmarked.add(index, size)
	w.bytes += size
	w.records++
}

// fullLocked reports whether the log is over its bound and a snapshot is worth its cost.
// It is when truncating would free something, which is not so while the last minTrailing records alone fill the log. It is
// also when much was written since the last snapshot, because a start would have to go
// through all of that.
func (w *watchedLog) fullLocked() bool {
	if w.bytes < w.limits.LogBytes && w.records < w.limits.LogRecords {
		return false
	}
	if w.unmarked.bytes >= w.limits.LogBytes || w.unmarked.records >= w.limits.LogRecords {
		return true
	}
	records, bytes := w.keptLocked()
	bytes = max(bytes, w.minTrailingBytesLocked())
	return w.records-records >= w.limits.LogRecords/4 || w.bytes-bytes >= w.limits.LogBytes/4
}

// minTrailingBytesLocked returns the bytes of the segments that hold the last minTrailing
// records.
func (w *watchedLog) minTrailingBytesLocked() (bytes int64) {
	var records uint64
	for i := len(w.segments) - 1; i >= 0 && records < minTrailing; i-- {
		records += w.segments[i].records
		bytes += w.segments[i].bytes
	}
	return bytes
}

// marked notes that a snapshot of our own covers the log up to index.
func (w *watchedLog) marked(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unmarked = segment{}
	for i := len(w.segments) - 1; i >= 0 && w.segments[i].last > index; i-- {
		s := w.segments[i]
		after := min(s.records, s.last-index) // of a segment that the snapshot covers in part
		w.unmarked.records += after
		w.unmarked.bytes += s.bytes / int64(s.records) * int64(after)
	}
}

// full reports whether a snapshot should be taken and the log truncated.
func (w *watchedLog) full() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fullLocked()
}

// quiet reports whether the log has almost ceased to grow, and truncating it would free enough. Such a log may
// never reach its bound, and would keep its disk space for ever. quiet reports true at most once in quietAfter,
// because a snapshot may fail or free nothing.
func (w *watchedLog) quiet() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.watch.now()
	if time.Duration(now-w.busyNS) < quietAfter {
		return false
	}
	w.busyNS = now
	records, bytes := w.keptLocked()
	if w.bytes-max(bytes, w.minTrailingBytesLocked()) < max(w.limits.LogBytes/quietShare, 1) {
		return false
	}
	return now >= w.backupUntilNS || w.backupIndex+records >= w.segments[len(w.segments)-1].last
}

// backedUp notes that a backup has the records up to index. An archive may ask less often than its
// lease ends, or be away for a while, so quiet waits for it longer.
func (w *watchedLog) backedUp(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.backupIndex, w.backupUntilNS = index, w.watch.now()+int64(backupPatience)
}

// size returns the size of the log, as far as its records have been seen.
func (w *watchedLog) size() (records uint64, bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.records, w.bytes
}

// trailing returns how many records at the end of the log to keep.
func (w *watchedLog) trailing() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	records, _ := w.keptLocked()
	return records
}

// keptLocked returns the records and bytes that stay at the end of the log when it is truncated, whether anybody is known to need them or not.
func (w *watchedLog) keptLocked() (records uint64, bytes int64) {
	for _, s := range slices.Backward(w.segments) {
		if bytes+s.bytes > w.limits.TrailingBytes || records+s.records > w.limits.TrailingRecords {
			break
		}
		records, bytes = records+s.records, bytes+s.bytes
	}
	return records, bytes
}

// SetUint64 implements raft.StableStore.
func (w *watchedLog) SetUint64(key []byte, v uint64) error {
	if string(key) == voteTermKey {
		if err := w.mayVote(v); err != nil {
			return err
		}
	}
	return w.LogStore.SetUint64(key, v)
}

// DeleteRange implements raft.LogStore. At the end of the log it refuses to delete a committed record. At the head of the log
// it may delete less than it is told to, because others need the records. Also, Raft was told how many records to keep before
// the state was flushed, and counts them from the end that the log has now.
func (w *watchedLog) DeleteRange(lo, hi uint64) error {
	if keep, head := w.keepsFrom(hi); head {
		return w.truncate(min(hi, keep-1))
	}
	if err := w.checkCut(lo, hi); err != nil {
		return err
	}
	if err := w.LogStore.DeleteRange(lo, hi); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.forgetTailLocked(lo)
	return nil
}

// checkCut asks mayCut if the records from lo to hi are the end of the log.
func (w *watchedLog) checkCut(lo, hi uint64) error {
	if w.mayCut == nil {
		return nil
	}
	last, err := w.LastIndex()
	if err != nil || last == 0 || hi < last {
		return err
	}
	return w.mayCut(lo)
}

// forgetHeadLocked takes the records up to hi out of the account.
func (w *watchedLog) forgetHeadLocked(hi uint64) {
	n := 0
	for ; n < len(w.segments) && w.segments[n].last <= hi; n++ {
		w.shrinkLocked(&w.segments[n], 0, 0)
	}
	if w.segments = slices.Delete(w.segments, 0, n); len(w.segments) > 0 {
		s := &w.segments[0]
		w.shrinkLocked(s, s.last-hi, s.bytes)
	}
}

// forgetTailLocked takes the records from lo on out of the account.
func (w *watchedLog) forgetTailLocked(lo uint64) {
	for n := len(w.segments); n > 0 && w.segments[n-1].last >= lo; n-- {
		s := &w.segments[n-1]
		if deleted := s.last - lo + 1; deleted < s.records {
			w.shrinkLocked(s, s.records-deleted, segmentBytes)
			s.last = lo - 1
			return
		}
		w.shrinkLocked(s, 0, 0)
		w.segments = w.segments[:n-1]
	}
}

// shrinkLocked leaves s with at most so many records and bytes.
func (w *watchedLog) shrinkLocked(s *segment, records uint64, bytes int64) {
	records, bytes = min(records, s.records), min(bytes, s.bytes)
	w.records -= s.records - records
	w.bytes -= s.bytes - bytes
	s.records, s.bytes = records, bytes
}

// keepsFrom returns the first record that must stay, according to the account. head
// reports whether deleting up to hi leaves the end of the log.
func (w *watchedLog) keepsFrom(hi uint64) (first uint64, head bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := len(w.segments)
	if n == 0 || hi >= w.segments[n-1].last {
		return 0, false
	}
	records, _ := w.keptLocked()
	return w.segments[n-1].last + 1 - records, true
}

// replayed announces that Raft, which is about to start, will read the log from first to
// its end. That fills the account, and seen gets each of these records. Raft reads its last
// record before that, and others later, and these do not count.
func (w *watchedLog) replayed(first uint64, seen func(*raft.Log)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.replay, w.seen = first, seen
}

// GetLog implements raft.LogStore. It returns a stub for a large record that Raft can only want to send.
func (w *watchedLog) GetLog(index uint64, l *raft.Log) error {
	if w.stub(index, l) {
		return nil
	}
	err := w.LogStore.GetLog(index, l)
	if err == nil && w.appends.Load() == 0 {
		w.mu.Lock()
		if index == w.replay {
			w.replay++
			w.addLocked(l)
			w.seen(l)
		}
		w.mu.Unlock()
	}
	return err
}

// ResetLog deletes the whole log and its account.
func (w *watchedLog) ResetLog() error {
	if err := w.LogStore.ResetLog(); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.segments, w.bytes, w.records, w.unmarked, w.due = nil, 0, 0, segment{}, 0
	return nil
}
