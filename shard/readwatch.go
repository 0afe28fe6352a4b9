package shard

import (
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/kv"
)

// stuckRead is the time from which a read counts as a wait for the disk.
const stuckRead = time.Second

// readWatch finds a read of the applier that does not return. The applier only counts, because a look at the clock
// would slow each read. So the time of a read begins when stuck first sees it.
type readWatch struct {
	edges atomic.Uint64 // beginnings and ends of reads; odd during one

	mu     sync.Mutex
	seen   uint64 // edges at the last look; guarded by mu
	seenNS int64  // when it first had that value; guarded by mu
}

// edge notes the beginning or the end of a read.
func (w *readWatch) edge() { w.edges.Add(1) }

// stuck returns for how long the present read has lasted, or zero if that is less than stuckRead.
func (w *readWatch) stuck(nowNS int64) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if edges := w.edges.Load(); edges != w.seen {
		w.seen, w.seenNS = edges, nowNS
	}
	if d := time.Duration(nowNS - w.seenNS); w.seen%2 == 1 && d >= stuckRead {
		return d
	}
	return 0
}

// watchedBatch shows its reads to a readWatch.
type watchedBatch struct {
	kv.Batch
	watch *readWatch
}

func (b watchedBatch) Get(key []byte) ([]byte, bool, error) {
	b.watch.edge()
	defer b.watch.edge()
	return b.Batch.Get(key)
}

func (b watchedBatch) Iter(lo, hi []byte) (kv.Iterator, error) {
	it, err := b.Batch.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	return &watchedIter{it, b.watch}, nil
}

// watchedIter is an iterator of a watchedBatch.
type watchedIter struct {
	kv.Iterator
	watch *readWatch
}

func (it *watchedIter) First() bool {
	it.watch.edge()
	defer it.watch.edge()
	return it.Iterator.First()
}

func (it *watchedIter) Last() bool {
	it.watch.edge()
	defer it.watch.edge()
	return it.Iterator.Last()
}

func (it *watchedIter) SeekGE(key []byte) bool {
	it.watch.edge()
	defer it.watch.edge()
	return it.Iterator.SeekGE(key)
}

func (it *watchedIter) SeekLT(key []byte) bool {
	it.watch.edge()
	defer it.watch.edge()
	return it.Iterator.SeekLT(key)
}

func (it *watchedIter) Next() bool {
	it.watch.edge()
	defer it.watch.edge()
	return it.Iterator.Next()
}

func (it *watchedIter) Prev() bool {
	it.watch.edge()
	defer it.watch.edge()
	return it.Iterator.Prev()
}

// Value may have to fetch a separated value.
func (it *watchedIter) Value() []byte {
	it.watch.edge()
	defer it.watch.edge()
	return it.Iterator.Value()
}
