package disk

import (
	"cmp"
	"errors"
	"sync"
	"time"
)

// maxFailingStall bounds how long Pebble may hold writes up while its flushes or compactions fail. Not even a deletion can be
// written then, and reads wait behind the write, so no client can make room.
const maxFailingStall = 10 * time.Second

// Failure says that a database cannot store its memtables: its last flush has failed, or writes wait for a compaction that fails.
// Pebble retries both.
type Failure struct {
	Err         error
	HoldsWrites bool // the memtables are full, so writes wait
}

// errInFlush marks the failure of a write that blobFS repeats within a flush. That flush does not end meanwhile, so Pebble reports nothing.
var errInFlush = errors.New("flush")

// retries follows the failures that Pebble retries in one database, and the stalls in which it holds writes up. Any goroutine may use it.
type retries struct {
	report func(*Failure) // see Events.Failure; may be nil

	mu           sync.Mutex
	flushErr     error // guarded by mu, as all below; of the last flush
	stalled      bool
	stallErr     error     // the last failure within this stall
	firstFailure time.Time // within this stall; zero if there was none
}

// flushEnded records the result of a flush. Pebble also passes an error for one that has written no table, which is a success.
func (r *retries) flushEnded(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.flushErr = nil
	if err != nil && isRetried(Classify(err)) {
		r.flushErr = err
	}
	r.reportLocked()
}

// setStalled records that a stall begins or ends.
func (r *retries) setStalled(stalled bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stalled, r.stallErr, r.firstFailure = stalled, nil, time.Time{}
	r.reportLocked()
}

// noteFailure records a failed flush or compaction. It returns the time since the first failure of the present stall, or zero
// if writes go on.
func (r *retries) noteFailure(now time.Time, err error) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.reportLocked()
	if errors.Is(err, errInFlush) {
		r.flushErr = err
	}
	if !r.stalled {
		return 0
	}
	if r.firstFailure.IsZero() {
		r.firstFailure = now
	}
	r.stallErr = err
	return now.Sub(r.firstFailure)
}

func (r *retries) reportLocked() {
	if r.report == nil {
		return
	}
	var f *Failure
	if err := cmp.Or(r.flushErr, r.stallErr); err != nil {
		f = &Failure{Err: err, HoldsWrites: r.stalled}
	}
	r.report(f)
}

// isRetried reports whether Pebble may repeat work that has failed: only after a full disk, or where a file could not be opened.
// After a failed fsync, the kernel may have dropped data that a second fsync would report as written.
func isRetried(c Class) bool { return c == Full || c == Starved }
