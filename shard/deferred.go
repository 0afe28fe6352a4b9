package shard

import (
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"millrace/internal/base/mutant"
	"millrace/shard/internal/writeback"
)

// deferFor is the time after which the writes of an applied record go to Pebble.
const deferFor = 500 * time.Millisecond

// newCache returns the cache of the deferred writes. All batches pass it by if the machine grants it no memory.
func newCache(cfg *Config, reads *readWatch) *writeback.Cache {
	maxBytes := func() int { return cfg.Machine.CacheBytes() }
	return writeback.New(writeback.Config{
		DB: cfg.State, MaxBytes: maxBytes, Delay: deferFor, Urgent: isUrgent, Waiting: reads.edge,
		Written: func(bytes, ranges int, work time.Duration) {
			if cfg.Flusher != nil {
				cfg.Flusher.Wrote(bytes)
				cfg.Flusher.DeletedRanges(ranges)
				cfg.Flusher.Worked(work)
			}
		},
	})
}

// notedBatch is a watchedBatch that passes on what the machine says about missing keys; see keyspace.MissingNoter.
type notedBatch struct {
	watchedBatch
	cached *writeback.Batch
}

func (b notedBatch) NoteNewKey(key []byte)      { b.cached.NoteNewKey(key) }
func (b notedBatch) NoteNewValue(prefix []byte) { b.cached.NoteNewValue(prefix) }

// smallRecord is the mean size up to which the records of a long run are worth the cache.
const smallRecord = 8 << 10

// defers reports whether the writes of these records are worth keeping in memory. Those of the first batch are not,
// because its applied index tells other shards who owns the slots. A follower may get hundreds of small records at
// once. It applies them in several batches, because one large batch would empty the cache.
func (a *applier) defers(logs []*raft.Log) bool {
	bytes := 0
	for _, l := range logs {
		bytes += len(l.Data)
	}
	small := bytes <= max(writeback.SmallBytes/4, len(logs)*smallRecord)
	return !a.still && a.now.Index > 0 && small && a.cfg.Machine.CacheBytes() > 0
}

// newIter returns an iterator over the state with all records that were applied.
func (sh *shared) newIter() (*pebble.Iterator, error) {
	if err := sh.cache.WriteBack(); err != nil {
		return nil, err
	}
	return sh.cfg.State.NewIter(&pebble.IterOptions{LowerBound: sh.lo, UpperBound: sh.hi})
}

// newView returns a view of the state with all records that were applied.
func (sh *shared) newView() (*writeback.View, error) {
	if !mutant.DeferredSkipped {
		if err := sh.cache.WriteBack(); err != nil {
			return nil, err
		}
	}
	return sh.cache.View(), nil
}
