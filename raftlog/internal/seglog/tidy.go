package seglog

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"millrace/internal/base/mutant"
	"millrace/internal/base/wake"
)

const (
	// tidyEvery is the longest time between two rounds of tidying.
	tidyEvery = 10 * time.Second
	// settleTime is how long a sparse segment waits for its last records to be deleted, and a spare to be used.
	settleTime = 30 * time.Second
	// slackSegments is the dead bytes, in segments, that are tolerated however few records are live.
	slackSegments = 4
	// copyBytes is the size from which copied records are synced, so that other writers never wait for many.
	copyBytes = 1 << 20
)

// tidier is the goroutine that gives disk space back, and what it remembers.
type tidier struct {
	woken   wake.Signal
	stopped chan struct{}
	running sync.WaitGroup

	mu   sync.Mutex       // held during a round
	seen map[uint64]usage // by segment, at the last round; guarded by mu
}

// usage is how much of a sealed segment is live, and since when.
type usage struct {
	*segment
	live  int64
	since time.Time
}

func (t *tidier) start(l *Log) {
	t.woken, t.stopped = wake.NewSignal(), make(chan struct{})
	t.running.Go(func() {
		ticker := time.NewTicker(tidyEvery)
		defer ticker.Stop()
		for {
			select {
			case <-t.stopped:
				return
			case <-t.woken:
			case <-ticker.C:
			}
			l.Tidy(time.Now())
		}
	})
}

func (t *tidier) stop() {
	if t.stopped != nil {
		close(t.stopped)
		t.running.Wait()
	}
}

func (t *tidier) stopping() bool {
	select {
	case <-t.stopped:
		return true
	default:
		return false
	}
}

// Tidy drops the segments without live records, empties and drops sparse ones, and removes spares that
// nobody has needed. It also gives an idle log its last receipt. A Log calls it by itself.
func (l *Log) Tidy(now time.Time) {
	l.tidier.mu.Lock()
	defer l.tidier.mu.Unlock()
	l.replaceDraft()
	if err := l.tidyLocked(now); err != nil {
		l.catalog.db.Fail(fmt.Errorf("free the space of deleted records: %w", err))
	}
}

// replaceDraft writes the receipt of the last group, so that finding damage to that group no longer depends on the witness.
func (l *Log) replaceDraft() {
	l.appending.Lock()
	defer l.appending.Unlock()
	if w := l.active.Load(); w != nil {
		w.replaceDraftIfIdle()
	}
}

func (l *Log) tidyLocked(now time.Time) error {
	for {
		used, err := l.dropEmptyLocked(now)
		if err != nil {
			return err
		}
		sparse := pickSparse(used, l.segmentBytes, l.roomForCopies(), now)
		if len(sparse) == 0 || l.tidier.stopping() {
			return l.files.removeSpares(func(s spare) bool { return now.Sub(s.since) >= settleTime })
		}
		for _, shard := range l.index.shardList() {
			if err := l.copyForward(shard, l.index.within(shard, sparse)); err != nil {
				return err
			}
		}
	}
}

// dropEmptyLocked drops the sealed segments without a live record, and returns the other sealed ones.
func (l *Log) dropEmptyLocked(now time.Time) (used []usage, err error) {
	segments := l.files.list()
	live := l.index.liveBytes() // after the list, because a segment gains records until it is sealed
	seen := make(map[uint64]usage)
	var empty []*segment
	for _, s := range segments {
		switch u := l.tidier.seen[s.number]; {
		case !s.sealed:
		case live[s.number] == 0:
			empty = append(empty, s)
		default:
			if u.live != live[s.number] {
				u = usage{s, live[s.number], now}
			}
			seen[s.number], used = u, append(used, u)
		}
	}
	l.tidier.seen = seen
	return used, l.drop(empty, now)
}

// drop takes segments out of the catalog, and then retires their files.
func (l *Log) drop(segments []*segment, now time.Time) error {
	if len(segments) == 0 {
		return nil
	}
	b := l.catalog.db.NewBatch()
	defer b.Close()
	for _, s := range segments {
		l.catalog.must(b.Delete(segmentKey(s.number), nil))
	}
	// What has emptied the segments must be on disk first: the records that replace theirs, and the cuts,
	// which precede this commit in Pebble's log.
	if !mutant.SegmentDroppedEarly {
		l.Sync()
	}
	l.catalog.commit(b)
	for _, s := range segments {
		// A much larger file would count as sparse even when it is full, and be copied again and again.
		usual := s.size >= l.segmentBytes && s.size <= l.segmentBytes*3/2
		if err := l.files.retire(s, usual, now); err != nil {
			return err
		}
	}
	return nil
}

// pickSparse returns segments whose records should be copied forward: about one segment's worth
// at most, and no more than room bytes. Only a segment that is less than half live qualifies. It is picked once nothing in it was
// deleted for settleTime, or at once, the sparsest first, while dead bytes exceed both the live ones and the slack.
// So shards that are written at similar rates truncate their records before any is copied.
func pickSparse(used []usage, segmentBytes, room int64, now time.Time) map[uint64]*segment {
	var live, dead, bytes int64
	for _, u := range used {
		live, dead = live+u.live, dead+u.size-u.live
	}
	share := func(u usage) float64 { return float64(u.live) / float64(u.size) }
	slices.SortFunc(used, func(a, b usage) int { return cmp.Compare(share(a), share(b)) })
	picked := make(map[uint64]*segment)
	for _, u := range used {
		if 2*u.live >= u.size || bytes >= segmentBytes || bytes+u.live > room {
			break
		}
		if now.Sub(u.since) >= settleTime || dead > max(live, slackSegments*segmentBytes) {
			picked[u.number] = u.segment
			bytes, dead = bytes+u.live, dead-(u.size-u.live)
		}
	}
	return picked
}

// roomForCopies returns how many bytes can be copied without filling the disk, which would end the process.
func (l *Log) roomForCopies() int64 {
	u, err := l.files.fs.GetDiskUsage(l.files.dir)
	if err != nil {
		return math.MaxInt64
	}
	return int64(u.AvailBytes/2) - fillBytes
}

// copyForward appends the records at places again, unless they are deleted or replaced meanwhile.
func (l *Log) copyForward(shard uint32, places []place) error {
	unsynced := 0
	for _, p := range places {
		record, err := l.files.readRecord(shard, p)
		if err != nil {
			return err
		}
		l.move(shard, p, record)
		if unsynced += int(p.size); unsynced >= copyBytes {
			l.Sync()
			unsynced = 0
		}
	}
	return nil
}

func (l *Log) move(shard uint32, from place, record []byte) {
	l.moving.Lock()
	defer l.moving.Unlock()
	l.appending.Lock()
	defer l.appending.Unlock()
	if p, _ := l.index.get(shard, from.index); p == from {
		l.appendLocked(shard, p.index, len(record), func(b []byte) { copy(b, record) })
	}
}
