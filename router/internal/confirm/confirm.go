package confirm

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/state/pop"
)

const (
	// confirmLinger is how long confirmations are collected for one _CONFIRM. So a shard spends at most 200 records a
	// second on the confirmations of one node.
	confirmLinger = 5 * time.Millisecond
	// confirmTimeout bounds one attempt. It is well below the time for which a new leader waits for confirmations.
	confirmTimeout = 2 * time.Second
	// confirmPause is the pause after an attempt that has failed.
	confirmPause = 50 * time.Millisecond
)

// A Confirmer ends the leases of pops whose replies have been sent. It repeats each _CONFIRM until it is done, even one in
// doubt. Each shard with confirmations has a goroutine, so that a shard without a leader delays no other.
type Confirmer struct {
	ctx     context.Context // ends when the router is closed
	calls   *dispatch.Dispatcher
	shardOf func(slot uint16) uint32

	Open atomic.Int64   // confirmations that wait or are under way
	wg   sync.WaitGroup // the goroutines

	mu      sync.Mutex
	waiting map[uint32][]pop.Confirmation // has a key for each shard with a goroutine
}

// New returns a confirmer that works until ctx ends. shardOf returns the shard that has a slot now.
func New(ctx context.Context, calls *dispatch.Dispatcher, shardOf func(slot uint16) uint32) *Confirmer {
	return &Confirmer{ctx: ctx, calls: calls, shardOf: shardOf, waiting: make(map[uint32][]pop.Confirmation)}
}

// Wait waits for the goroutines, once the context has ended.
func (c *Confirmer) Wait() { c.wg.Wait() }

// Add takes the confirmation of a reply that was written to its client.
func (c *Confirmer) Add(r pop.Confirmation) {
	c.Open.Add(1)
	c.queue(r)
}

// queue gives confirmations to the shards that have their slots now.
func (c *Confirmer) queue(confirmations ...pop.Confirmation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range confirmations {
		shard := c.shardOf(r.Slot())
		list, runs := c.waiting[shard]
		c.waiting[shard] = append(list, r)
		if !runs {
			c.wg.Go(func() { c.run(shard) })
		}
	}
}

// run sends the confirmations of a shard until there are none, or the router is closed.
func (c *Confirmer) run(shard uint32) {
	for pause := confirmLinger; tick.Sleep(c.ctx, pause); {
		batch := c.take(shard)
		switch {
		case len(batch) == 0:
			return
		case !c.send(shard, batch):
			c.queue(batch...) // the shard may have been split
			pause = confirmPause
			continue
		}
		c.Open.Add(-int64(len(batch)))
		if pause = confirmLinger; len(batch) == pop.MaxConfirmations {
			pause = 0
		}
	}
}

// take returns the next confirmations of a shard. If there are none, its goroutine has to end.
func (c *Confirmer) take(shard uint32) []pop.Confirmation {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.waiting[shard]
	n := min(len(list), pop.MaxConfirmations)
	if c.waiting[shard] = list[n:]; n == 0 {
		delete(c.waiting, shard)
	}
	return list[:n:n]
}

// send makes one attempt, and reports whether the shard has done it. An error reply has ended no lease.
func (c *Confirmer) send(shard uint32, batch []pop.Confirmation) bool {
	ctx, cancel := context.WithTimeout(c.ctx, confirmTimeout)
	defer cancel()
	return fanout.Failure(c.calls.Do(ctx, &dispatch.Job{Shard: shard, Kind: call.Write, Cmds: [][][]byte{op.Confirm(batch)}, Proto: 2})) == nil
}
