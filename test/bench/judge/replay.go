package main

import (
	"context"
	"fmt"
	"time"
)

const (
	// replayCount is the number of entries in one read of a replay.
	replayCount = 1000
	// replayFill bounds the time to write the stream of a replay.
	replayFill = 10 * time.Minute
)

// replayer writes a stream of options.replay bytes. It returns the number of its entries, and a
// connection that reads it again and again. Before each pass, the files below dir are dropped from
// the page cache. Otherwise the stream would have to exceed the memory of the whole machine.
func (l longLoad) replayer(ctx context.Context, b *bench, s *system, dir string) (lane, int64, error) {
	const key = "replayed"
	writers, err := l.writers(ctx, s, key, 1)
	if err != nil {
		return lane{}, 0, err
	}
	defer closeLanes(writers)
	want := b.replay / int64(l.size)
	fill := &meter{dir: dir, pids: s.pids, size: l.size, most: min(want, s.capacity()/int64(l.size))}
	if err := fill.run(ctx, writers, nil, replayFill); err != nil {
		return lane{}, 0, err
	}
	entries := fill.added.Load()
	if entries < want {
		return lane{}, 0, fmt.Errorf("memory, disk or time ran out after %d of the %d entries to replay", entries, want)
	}
	streams := names(key, 1)
	c, err := s.openCursor(ctx, streams, byXREAD)
	if err != nil {
		return lane{}, 0, err
	}
	left := 0
	return lane{close: c.close, step: func() (int, error) {
		if left == 0 {
			if err := evict(dir); err != nil {
				return 0, err
			}
			if err := c.rewind(ctx, streams[0]); err != nil {
				return 0, err
			}
			left = int(entries)
		}
		n := min(left, replayCount)
		left -= n
		return n, c.read(n, nil)
	}}, entries, nil
}
