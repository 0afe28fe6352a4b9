// Package census knows the streams, groups and job queues of the shards that a node leads. Lists, metrics and the
// console read its tables in memory, so that none of them walks the data.
//
// Each shard has a counter. It walks the shard's keys once, when the node becomes the leader. From then on the state
// machine tells it which keys have changed, and every five seconds it reads only those. If the rows outgrow their
// memory, the quietest are left out, and slow walks supply the totals.
package census

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/format/changes"
	"millrace/internal/format/overdue"
	"millrace/resp"
)

// refreshWait is how long Refresh waits for new figures.
const refreshWait = time.Second

// Config connects a Census to its node.
type Config struct {
	// Led returns the data shards that the node leads.
	Led func() []uint32
	// Read runs a command on the node's replica of a shard.
	Read func(ctx context.Context, shard uint32, words ...string) (resp.Value, error)
	// Changes returns the log of that replica. If it is nil, each count walks all keys.
	Changes func(shard uint32) *changes.Log
	// Waiting returns the blocked pops at that replica, by key. It may be nil.
	Waiting func(shard uint32) map[string]changes.Workers
	// ShardOf returns the shard of a key, and Ask runs a read on the leader of a shard. Only partitioned streams need them.
	ShardOf func(key []byte) (shard uint32, ok bool)
	Ask     func(ctx context.Context, shard uint32, words ...string) (resp.Value, error)
	// Stamped reports whether all nodes know _CENSUSSTAMPS. Otherwise, or if it is nil, each count asks all partitions.
	Stamped func() bool
	// Bytes bounds the memory of all rows.
	Bytes int
}

// Census has a Table for each shard that the node leads. All methods are safe for concurrent use.
type Census struct {
	cfg      Config
	counters atomic.Pointer[map[uint32]*counter] // replaced as a whole, only by Run
	asked    chan chan struct{}                  // Run closes the inner channel when each led shard has a counter
	starting atomic.Int64                        // counters in their first walk
}

// New returns a Census that counts once Run is called.
func New(cfg Config) *Census {
	c := &Census{cfg: cfg, asked: make(chan chan struct{})}
	c.counters.Store(&map[uint32]*counter{})
	return c
}

// Run counts until ctx ends, and returns nil.
func (c *Census) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		c.follow(ctx, &running)
		select {
		case <-ctx.Done():
			return nil
		case done := <-c.asked:
			c.follow(ctx, &running)
			close(done)
		case <-time.After(tick.Until(time.Second)):
		}
	}
}

// follow starts a counter for each shard that the node has begun to lead, and stops those of other shards. Each has a
// goroutine of its own, so that a shard that is slow to answer does not age the figures of the others.
func (c *Census) follow(ctx context.Context, running *sync.WaitGroup) {
	old, now := *c.counters.Load(), make(map[uint32]*counter)
	var begun []*counter
	for _, id := range c.cfg.Led() {
		now[id] = old[id]
		if now[id] == nil {
			now[id] = newCounter(c, id)
			begun = append(begun, now[id])
		}
	}
	c.counters.Store(&now)
	for id, k := range old {
		if now[id] == nil {
			close(k.quit)
		}
	}
	for _, k := range begun {
		running.Go(func() { k.run(ctx) })
	}
}

// Refresh counts anew where that is quick. So a person who has just made a stream finds it in the list. It leaves out the
// shards with many changes, and those that were asked too often, so that lists cannot keep a node busy.
func (c *Census) Refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	ask(ctx, c.asked)
	var asking sync.WaitGroup
	for _, k := range *c.counters.Load() {
		if k.isQuick() {
			asking.Go(func() { ask(ctx, k.asked) })
		}
	}
	asking.Wait()
}

// ask sends a channel, and waits until the receiver closes it or ctx ends.
func ask(ctx context.Context, to chan<- chan struct{}) {
	done := make(chan struct{})
	select {
	case to <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// Tables returns the last counts of the shards that the node leads now. A shard that was not counted yet is missing.
func (c *Census) Tables() map[uint32]*Table {
	counters, tables := *c.counters.Load(), make(map[uint32]*Table)
	for _, id := range c.cfg.Led() {
		if k := counters[id]; k != nil && k.table.Load() != nil {
			tables[id] = k.table.Load()
		}
	}
	return tables
}

// Overdue returns the overdue ones of the shards that the node leads, in order.
func (c *Census) Overdue() (all []overdue.Shard) {
	counters := *c.counters.Load()
	for _, id := range slices.Sorted(slices.Values(c.cfg.Led())) {
		if k := counters[id]; k != nil && k.age() > overdue.After {
			all = append(all, overdue.Shard{ID: id, AgeMS: k.age().Milliseconds(), Missing: k.table.Load() == nil})
		}
	}
	return all
}

// shards returns the number of counters, which share the memory and the time for slow walks.
func (c *Census) shards() int { return max(len(*c.counters.Load()), 1) }
