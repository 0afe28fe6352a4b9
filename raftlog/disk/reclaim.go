package disk

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/wake"
)

// A reclaimer gives the disk space of deleted values back. Pebble compacts only when writes fill its levels, so that
// an idle node would keep that space for ever. Each round takes three steps:
//
//  1. It flushes the memtable, unless nothing was written, or it was flushed since the round before.
//  2. It compacts the spans where tombstones have left enough garbage. That drops the references to separated values,
//     and Pebble deletes a blob file with its last reference.
//  3. It lets Pebble rewrite the blob files that are left with enough garbage.
//
// A deletion is therefore flushed by the second round after it. Blob files with little garbage are rewritten two rounds later.
//
// Rounds come at an interval, and sooner if writes would fill the disk meanwhile. With 400 MiB free, for example,
// a round follows each 50 MiB that flushes write. So a capped or tiered stream may turn over faster than its disk holds.
type reclaimer struct {
	db        *DB
	flushes   int64                // Pebble's count at the round before
	flushed   pebble.SeqNum        // the sequence number at the last flush of step 1
	dead      map[uint64][]garbage // by the number of the table with the tombstones
	unchanged map[blobFile]int     // rounds that have seen a blob file with this garbage
}

// pressedShare is the part of the free space that flushes may write before a round comes early: one in so many.
const pressedShare = 8

// flushMeter counts the bytes that Pebble has flushed since the last round.
type flushMeter struct {
	bytes atomic.Uint64
	grown wake.Signal
}

// add is Pebble's FlushEnd event. It does not block.
func (m *flushMeter) add(i pebble.FlushInfo) {
	m.bytes.Add(i.InputBytes)
	m.grown.Send()
}

// pressed reports whether a round is due before its time. It never is on a file system that does not tell its free space.
func (db *DB) pressed() bool {
	u, err := db.files.GetDiskUsage(db.dir)
	return err == nil && db.flushed.bytes.Load() > max(u.AvailBytes/pressedShare, minDeadBytes)
}

// startReclaimer runs the rounds until stop, which waits for the goroutine.
func (db *DB) startReclaimer(interval time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		r := reclaimer{db: db}
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			case <-db.flushed.grown:
				if !db.pressed() {
					continue
				}
			}
			db.flushed.bytes.Store(0)
			if err := r.round(ctx); err != nil && ctx.Err() == nil {
				db.background(err)
			}
		}
	}()
	return func() { cancel(); <-done }
}

func (r *reclaimer) round(ctx context.Context) error {
	if r.db.FormatMajorVersion() < BlobFormat {
		return nil
	}
	view := r.db.NewSnapshot() // Pebble shows its sequence number only as that of a view
	m := r.db.Metrics()
	if err := view.Close(); err != nil {
		return err
	}
	if m.Flush.Count == r.flushes && m.Snapshots.EarliestSeqNum != r.flushed {
		r.flushed = m.Snapshots.EarliestSeqNum
		if err := r.db.flush(ctx); err != nil {
			return err
		}
	}
	r.flushes = m.Flush.Count
	if err := r.compact(ctx); err != nil {
		return err
	}
	return r.rewrite(ctx)
}

// flush is Pebble's Flush, but does not outlast ctx on a full disk.
func (db *DB) flush(ctx context.Context) error {
	flushed, err := db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *reclaimer) compact(ctx context.Context) error {
	r.db.compacting.Lock()
	defer r.db.compacting.Unlock()
	var spans []span
	err := r.db.withLayout(func(l *layout) error {
		dead, err := r.survey(ctx, l)
		spans = append(l.excised(), l.worthCompacting(dead)...)
		return err
	})
	if err != nil {
		return err
	}
	// Pebble rewrites a table of the lowest level only if something comes down on it. A deletion of range keys serves
	// for that. It deletes nothing, because Millrace has no range keys.
	for _, s := range spans {
		if err := r.db.RangeKeyDelete(s.lo, s.hi, pebble.NoSync); err != nil {
			return err
		}
	}
	for _, s := range spans {
		if err := r.db.Compact(ctx, s.lo, s.hi, false); err != nil {
			return err
		}
	}
	return nil
}

// survey returns the garbage of all tombstones in l. It keeps its results, so that it need not read a table again.
func (r *reclaimer) survey(ctx context.Context, l *layout) (all []garbage, err error) {
	known := r.dead
	r.dead = make(map[uint64][]garbage)
	for _, level := range l.levels {
		for i := range level {
			t := &level[i]
			dead, ok := known[t.number]
			if !ok && (t.deletions > 0 || t.keys == 0) {
				if dead, err = r.db.deletedBy(l, t); err != nil {
					return nil, err
				}
			}
			if ok || !l.uncounted { // otherwise the estimate may be too low
				r.dead[t.number] = dead
			}
			all = append(all, dead...)
			if err := ctx.Err(); err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}

// settleRounds is the number of rounds after which a blob file that has not changed counts as settled. Step 1 may
// flush only in every second round, so that one round would prove nothing.
const settleRounds = 2

func (r *reclaimer) rewrite(ctx context.Context) error {
	var files int64
	err := r.db.withLayout(func(l *layout) error {
		before := r.unchanged
		r.unchanged = make(map[blobFile]int)
		for _, b := range l.blobs {
			if b.liveBytes < b.valueBytes {
				r.unchanged[b] = before[b] + 1
			}
		}
		if len(l.excised()) == 0 { // otherwise a rewrite might free nothing
			files = l.worthRewriting(func(b blobFile) bool { return r.unchanged[b] > settleRounds })
		}
		return nil
	})
	if r.db.rewrites.Store(files); files == 0 || err != nil {
		return err
	}
	return r.db.flush(ctx) // Pebble looks for work only at the end of a flush or a compaction
}
