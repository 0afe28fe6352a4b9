package router

import (
	"context"
	"fmt"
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
	// maxUnconfirmed is the number of waiting confirmations from which on new pops are refused. No confirmation is ever dropped,
	// because its element would be delivered twice.
	maxUnconfirmed = 100_000
)

// A confirmer ends the leases of pops whose replies have been sent. It repeats each _CONFIRM until it is done, even one in
// doubt. Each shard with confirmations has a goroutine, so that a shard without a leader delays no other.
type confirmer struct {
	ctx      context.Context // ends when the router is closed
	calls    *dispatch.Dispatcher
	topology func() Topology

	open atomic.Int64   // confirmations that wait or are under way
	wg   sync.WaitGroup // the goroutines

	mu      sync.Mutex
	waiting map[uint32][]pop.Confirmation // has a key for each shard with a goroutine
}

func (c *confirmer) full() bool { return c.open.Load() >= maxUnconfirmed }

// textManyLeases refuses a pop while the confirmer is full.
var textManyLeases = fmt.Sprintf("OVERLOADED The leases of %d pops of this node are not confirmed yet. The command was not done.", maxUnconfirmed)

// add takes the confirmation of a reply that was written to its client.
func (c *confirmer) add(r pop.Confirmation) {
	c.open.Add(1)
	c.queue(r)
}

// queue gives confirmations to the shards that have their slots now.
func (c *confirmer) queue(confirmations ...pop.Confirmation) {
	t := c.topology()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range confirmations {
		shard, _ := t.ShardOf(r.Slot()) // a slot that has answered a pop has a shard
		list, runs := c.waiting[shard]
		c.waiting[shard] = append(list, r)
		if !runs {
			c.wg.Go(func() { c.run(shard) })
		}
	}
}

// run sends the confirmations of a shard until there are none, or the router is closed.
func (c *confirmer) run(shard uint32) {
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
		c.open.Add(-int64(len(batch)))
		if pause = confirmLinger; len(batch) == pop.MaxConfirmations {
			pause = 0
		}
	}
}

// take returns the next confirmations of a shard. If there are none, its goroutine has to end.
func (c *confirmer) take(shard uint32) []pop.Confirmation {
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
func (c *confirmer) send(shard uint32, batch []pop.Confirmation) bool {
	ctx, cancel := context.WithTimeout(c.ctx, confirmTimeout)
	defer cancel()
	return fanout.Failure(c.calls.Do(ctx, &dispatch.Job{Shard: shard, Kind: call.Write, Cmds: [][][]byte{op.Confirm(batch)}, Proto: 2})) == nil
}

// UnconfirmedPops returns the number of pops whose replies were sent, and whose leases have yet to be ended.
func (r *Router) UnconfirmedPops() int64 { return r.confirms.open.Load() }
