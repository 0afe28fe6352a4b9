package shard

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/mutant"
)

// unsynced is the end of a leader's log that is not on its disk yet. A leader sends records to
// its followers while its own disk still writes them, so that a write takes one sync and not
// two in a row:
//
//	leader     | write ──────── synced |  apply, answer
//	follower   |   | write ── synced |    apply
//
// Raft takes the leader's write for finished when StoreLogs returns. So it counts the leader
// too early, and its commit index can be ahead of the truth: with three replicas, a record that
// only one follower has on disk counts as committed. Three rules make up for it:
//
//   - The leader applies no record, and so answers none, before it is on its own disk (await).
//   - It tells followers no commit index beyond its own disk (bound).
//   - Only records of commands are written in this way. Configurations take effect inside Raft.
//
// A replica that has lost its leadership answers a new leader only after it has stored the new
// term. That sync covers all earlier writes to the log, so that it never confirms a record that
// is not on its disk.
type unsynced struct {
	mu     sync.Mutex
	writes []soonWrite   // guarded by mu; under way, oldest first
	waits  chan struct{} // guarded by mu; closed when a write ends; nil while nobody waits

	slowUntilNS atomic.Int64 // on the stopwatch; see crawls
}

// A write is slow from slowWrite on. One that takes longer than slowestWrite promises no next one.
const (
	slowWrite    = 200 * time.Millisecond
	slowestWrite = 2 * time.Second
)

// crawls reports whether the disk is slow, but gets on: a slow write has ended, and the next one is not overdue yet.
// Calls then wait for their turn, as they do behind a long record. A disk that hangs ends no write.
func (u *unsynced) crawls(nowNS int64) bool { return nowNS < u.slowUntilNS.Load() }

// soonWrite is a write of the records first to last, which began at sinceNS on the stopwatch.
type soonWrite struct {
	first, last uint64
	sinceNS     int64
}

func (u *unsynced) begin(first, last uint64, nowNS int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.writes = append(u.writes, soonWrite{first, last, nowNS})
}

// withdraw forgets the newest write, which has failed.
func (u *unsynced) withdraw() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.writes = u.writes[:len(u.writes)-1]
}

// end notes that the records up to last are on disk. The log is written in order, so earlier
// writes are too, even if their own ends come later.
func (u *unsynced) end(last uint64, nowNS int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	n := 0
	for n < len(u.writes) && u.writes[n].last <= last {
		n++
	}
	if n > 0 {
		if took := time.Duration(nowNS - u.writes[0].sinceNS); took >= slowWrite && took <= slowestWrite {
			u.slowUntilNS.Store(nowNS + int64(min(took, slowestWrite/2)))
		}
	}
	u.writes = append(u.writes[:0], u.writes[n:]...)
	if u.waits != nil {
		close(u.waits)
		u.waits = nil
	}
}

// bound returns the last index up to which everything is on disk: that before the oldest write
// under way, or the greatest number when there is none.
func (u *unsynced) bound() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.boundLocked()
}

func (u *unsynced) boundLocked() uint64 {
	if len(u.writes) == 0 || mutant.LeaderUnsynced {
		return math.MaxUint64
	}
	return u.writes[0].first - 1
}

// await waits until the records up to index are on disk.
func (u *unsynced) await(index uint64) {
	for {
		u.mu.Lock()
		if u.boundLocked() >= index {
			u.mu.Unlock()
			return
		}
		if u.waits == nil {
			u.waits = make(chan struct{})
		}
		ended := u.waits
		u.mu.Unlock()
		<-ended
	}
}

// since returns when the oldest write under way began, or 0 when there is none.
func (u *unsynced) since() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.writes) == 0 {
		return 0
	}
	return u.writes[0].sinceNS
}
