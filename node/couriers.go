package node

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/protocol/call"
	"millrace/router/courier"
	"millrace/router/dispatch"
	"millrace/router/fanout"
)

const (
	// sweepInterval is the time between two looks for open intents. A look at a shard without any reads one local key.
	sweepInterval = time.Second
	// forgetEvery is the number of those intervals between two looks for receipts.
	forgetEvery = 10
	// courierTimeout limits one round of a courier's calls, and courierOutageTimeout a call to a shard that is known to be down.
	courierTimeout       = 3 * time.Second
	courierOutageTimeout = 100 * time.Millisecond
)

// couriers finishes the intents that no router drives, and lets receipts go, in the shards that this node leads. A shard
// has one goroutine for each of the two chores at most, so a shard that waits holds up no other.
type couriers struct {
	log      *slog.Logger
	replicas *replicas
	shards   *shardClient
}

// chore is one sort of work for one shard.
type chore struct {
	shard  uint32
	forget bool // otherwise: sweep
}

// run starts chores until ctx ends, and then waits for them.
func (cs *couriers) run(ctx context.Context) error {
	start := time.Now()
	calls := dispatch.New(dispatch.Config{
		Backend: cs.shards.delivery, Leaders: routerLeaders{cs.shards.leaders}, Informants: cs.shards.nodesToAsk,
		Now: func() int64 { return int64(time.Since(start)) }, RetryTimeout: courierTimeout, OutageTimeout: courierOutageTimeout,
	})
	defer calls.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	again := make(map[chore]bool) // the chores that run, and whether each is due once more
	done := make(chan chore)
	begin := func(c chore) {
		if _, runs := again[c]; runs || cs.isDue(c) {
			if again[c] = runs; !runs {
				wg.Go(func() { cs.do(nodeCluster{ctx, cs.shards.members, calls}, c, done) })
			}
		}
	}
	beginAll := func(forget bool) {
		for _, id := range cs.replicas.ledShards() {
			begin(chore{id, forget})
		}
	}
	t := time.NewTicker(sweepInterval)
	defer t.Stop()
	for ticks := 0; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-cs.replicas.unattended:
			beginAll(false)
		case <-t.C:
			beginAll(false)
			if ticks++; ticks%forgetEvery == 0 {
				beginAll(true)
			}
		case c := <-done:
			due := again[c]
			if delete(again, c); due {
				begin(c)
			}
		}
	}
}

// isDue reports whether the local replica has anything for a chore.
func (cs *couriers) isDue(c chore) bool {
	replica := cs.replicas.get(c.shard)
	switch {
	case replica == nil:
		return false
	case c.forget:
		return replica.HasReceipts()
	}
	open, _ := replica.OpenIntents()
	return open > 0
}

// do does a chore, and sends it to done. A failure needs no warning, because the status shows intents that stay open.
func (cs *couriers) do(cluster nodeCluster, c chore, done chan<- chore) {
	work := courier.Sweep
	switch replica := cs.replicas.get(c.shard); {
	case c.forget:
		work = courier.Forget
	case replica != nil && replica.StandsStill():
		work = courier.SweepAll
	}
	if err := work(cluster, c.shard); err != nil {
		cs.log.Debug("a courier will try again", "shard", c.shard, "error", err)
	}
	select {
	case done <- c:
	case <-cluster.ctx.Done():
	}
}

// nodeCluster is the fanout.Cluster of a task of the node, which ends with ctx.
type nodeCluster struct {
	ctx     context.Context
	members *members
	calls   *dispatch.Dispatcher
}

// ShardOf implements fanout.Cluster.
func (c nodeCluster) ShardOf(slot uint16) (uint32, bool) {
	if s := c.members.maps.Table().Shard(slot); s != nil {
		return s.ID, true
	}
	return 0, false
}

// Do implements fanout.Cluster.
func (c nodeCluster) Do(calls []fanout.Call) []call.Result {
	ctx, cancel := context.WithTimeout(c.ctx, courierTimeout)
	defer cancel()
	jobs := make([]*dispatch.Job, len(calls))
	for i, one := range calls {
		jobs[i] = &dispatch.Job{Shard: one.Shard, Kind: one.Kind, Cmds: one.Cmds, Multi: one.Multi, Proto: one.Proto}
	}
	return c.calls.DoAll(ctx, jobs)
}

// Sleep implements fanout.Cluster.
func (c nodeCluster) Sleep(d time.Duration) bool { return tick.Sleep(c.ctx, d) }
