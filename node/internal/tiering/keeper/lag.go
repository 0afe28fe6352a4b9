package keeper

import (
	"sync"
	"time"

	"millrace/internal/format/cold"
)

// While the disks of a shard are short of room, the streams that are far beyond a local limit must stop growing. The keeper notes
// how much they have grown since, and the node delays the replies to their writers in proportion. So the writers settle at the
// rate of the uploads, which nobody has to measure.
//
// For example, the slack is 800 MiB. The first 100 MiB of growth cost nothing. At 450 MiB each reply waits half a second.

const (
	// maxDelay is the delay of a reply when the slack is used up. It is well below the timeouts of clients.
	maxDelay = time.Second
	// freeShare sets the growth that causes no delay, because uploads commit in steps: 1/8 of the slack.
	freeShare = 8
	// stallAfter is the time without any byte for the bucket after which uploads count as stalled, although none has failed.
	stallAfter = 30 * time.Second
	// maxLagging bounds the lagging streams that are known for a shard. The writers of further ones go on.
	maxLagging = 1 << 16
)

// Brake says what happens to a write that adds to a stream. The zero value lets it pass.
type Brake struct {
	Delay   time.Duration // of the reply
	Overrun bool          // the slack is used up in spite of the delays, so the write must wait for uploads
	Stalled bool          // uploads make no progress, so the stream must not grow
}

// laggard is a stream that is far beyond a local limit.
type laggard struct {
	least uint64 // its fewest local bytes since it was found
	grown bool   // whether it has more now; otherwise its uploads keep up
	since time.Time
}

// shardLag is the result of one pass over the work of a shard.
type shardLag struct {
	streams map[string]laggard
	grown   uint64 // bytes that all of them have above their least
}

// lags holds the lagging streams of the shards that this node leads, as far as their disks are short of room.
type lags struct {
	mu      sync.Mutex // guards all fields
	shards  map[uint32]shardLag
	grown   uint64    // the sum over shards, which share the disks
	wroteAt time.Time // when an upload last got rid of a block
}

// note adds a page to pass, which is to replace what is known of a shard.
func (l *lags) note(shard uint32, pass *shardLag, page []cold.Lag, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lag := range page[:min(len(page), maxLagging-len(pass.streams))] {
		s, known := l.shards[shard].streams[string(lag.Name)]
		if !known {
			s = laggard{least: lag.LocalBytes, since: now}
		}
		s.least, s.grown = min(s.least, lag.LocalBytes), lag.LocalBytes > s.least
		if pass.streams == nil {
			pass.streams = make(map[string]laggard)
		}
		pass.streams[string(lag.Name)] = s
		pass.grown += lag.LocalBytes - s.least
	}
}

// set replaces what is known of a shard.
func (l *lags) set(shard uint32, pass shardLag) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.grown += pass.grown - l.shards[shard].grown
	if delete(l.shards, shard); len(pass.streams) > 0 {
		l.shards[shard] = pass
	}
}

// wrote notes that an upload makes progress.
func (l *lags) wrote(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wroteAt = now
}

// brake returns the brake of a stream if no upload has failed, and whether the stream lags.
func (l *lags) brake(shard uint32, name []byte, slackBytes uint64, now time.Time) (b Brake, lagging bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, lagging := l.shards[shard].streams[string(name)]
	if !lagging {
		return b, false
	}
	b.Stalled = now.Sub(s.since) > stallAfter && now.Sub(l.wroteAt) > stallAfter
	switch free := slackBytes / freeShare; {
	case !s.grown:
	case l.grown > slackBytes:
		b.Overrun = true
	case l.grown > free:
		b.Delay = time.Duration(float64(maxDelay) * float64(l.grown-free) / float64(slackBytes-free))
	}
	return b, true
}

// count returns the number of lagging streams.
func (l *lags) count() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.shards {
		n += len(s.streams)
	}
	return n
}

// Brake returns the brake for the writers of a stream. slackBytes is how much all lagging streams of this node may grow together.
func (k *Keeper) Brake(shard uint32, name []byte, slackBytes uint64) Brake {
	b, lagging := k.lags.brake(shard, name, slackBytes, time.Now())
	if !lagging {
		return b
	}
	b.Stalled = b.Stalled || k.stats.away() || k.queue.keepsFailing(string(name))
	if b != (Brake{}) {
		k.stats.update(func(s *stats) { s.brakedAt = time.Now() })
	}
	return b
}
