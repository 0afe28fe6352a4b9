package seglog

import (
	"context"
	"fmt"
	"time"
)

// Vacuum returns nil once no file has a record that was deleted before the call. It copies the live records to new segments, and
// removes all others. It tells spend the bytes of the copies, and returns their sum.
//
// A segment without a deleted record goes too, because its file may be a recycled one, with older records behind its end.
func (l *Log) Vacuum(ctx context.Context, spend func(bytes uint64)) (copied uint64, err error) {
	old, err := l.beginFreshSegment()
	if err != nil {
		return 0, err
	}
	for _, s := range old {
		bytes, err := l.evacuate(s.number)
		if err != nil {
			return copied, err
		}
		copied += bytes
		if spend(bytes); ctx.Err() != nil {
			return copied, ctx.Err()
		}
	}
	return copied, syncAndClose(l.files.fs.OpenDir(l.files.dir))
}

// beginFreshSegment seals the active segment, and returns all sealed ones. No file of them is recycled from then on.
func (l *Log) beginFreshSegment() ([]*segment, error) {
	l.tidier.mu.Lock() // no file is retired meanwhile
	defer l.tidier.mu.Unlock()
	l.mustVacuum(l.files.removeSpares(func(spare) bool { return true }))
	if err := l.checkRoom(0); err != nil {
		return nil, err
	}
	l.appending.Lock()
	defer l.appending.Unlock()
	old := l.files.list()
	l.files.recycleFrom(l.catalog.nextNumber())
	if l.active.Load() != nil {
		l.mustVacuum(l.rotateLocked())
	}
	return old, nil
}

// checkRoom returns an error if copies of so many bytes, and the zeros behind them, might fill the disk. That would end the process.
func (l *Log) checkRoom(copies uint64) error { return l.catalog.db.CheckRoom(copies + fillBytes) }

// evacuate copies the live records of a sealed segment forward and drops it, unless it is gone already. It returns their bytes.
func (l *Log) evacuate(number uint64) (uint64, error) {
	l.tidier.mu.Lock()
	defer l.tidier.mu.Unlock()
	s := l.files.get(number)
	if s == nil {
		return 0, nil
	}
	live := uint64(l.index.liveBytes()[number])
	if err := l.checkRoom(live); err != nil {
		return 0, err
	}
	for _, shard := range l.index.shardList() {
		l.mustVacuum(l.copyForward(shard, l.index.within(shard, map[uint64]*segment{number: s})))
	}
	l.mustVacuum(l.drop([]*segment{s}, time.Now()))
	return live, nil
}

// mustVacuum ends the process if a file could not be read or changed.
func (l *Log) mustVacuum(err error) {
	if err != nil {
		l.catalog.db.Fail(fmt.Errorf("vacuum the segments: %w", err))
	}
}
