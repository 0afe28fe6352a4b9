package couriers

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/protocol/call"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/internal/shardclient"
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

// Service finishes the intents that no router drives, and lets receipts go, in the shards that this node leads. A shard
// has one goroutine for each of the two chores at most, so a shard that waits holds up no other.
type Service struct {
	Log      *slog.Logger
	Replicas *replicas.Set
	Shards   *shardclient.Client
}

// chore is one sort of work for one shard.
type chore struct {
	shard  uint32
	forget bool // otherwise: sweep
}

// Run starts chores until ctx ends, and then waits for them.
func (cs *Service) Run(ctx context.Context) error {
	start := time.Now()
	calls := dispatch.New(dispatch.Config{
		Self: cs.Shards.Members.ID, Backend: cs.Shards.Delivery, Leaders: leadercall.Leaders{Leaders: cs.Shards.Leaders}, Informants: cs.Shards.NodesToAsk,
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
				wg.Go(func() { cs.do(NewCluster(ctx, cs.Shards.Members, calls), c, done) })
			}
		}
	}
	beginAll := func(forget bool) {
		for _, id := range cs.Replicas.LedShards() {
			begin(chore{id, forget})
		}
	}
	t := time.NewTicker(sweepInterval)
	defer t.Stop()
	for ticks := 0; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-cs.Replicas.Unattended:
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
func (cs *Service) isDue(c chore) bool {
	replica := cs.Replicas.Get(c.shard)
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
func (cs *Service) do(cluster Cluster, c chore, done chan<- chore) {
	work := courier.Sweep
	switch replica := cs.Replicas.Get(c.shard); {
	case c.forget:
		work = courier.Forget
	case replica != nil && replica.StandsStill():
		work = courier.SweepAll
	}
	if err := work(cluster, c.shard); err != nil {
		cs.Log.Debug("a courier will try again", "shard", c.shard, "error", err)
	}
	select {
	case done <- c:
	case <-cluster.ctx.Done():
	}
}

// Cluster is the fanout.Cluster of a task of the node, which ends with ctx.
type Cluster struct {
	ctx     context.Context
	members *members.Roster
	calls   *dispatch.Dispatcher
}

// NewCluster returns a cluster whose calls go through calls, and end with ctx.
func NewCluster(ctx context.Context, ms *members.Roster, calls *dispatch.Dispatcher) Cluster {
	return Cluster{ctx, ms, calls}
}

// ShardOf implements fanout.Cluster.
func (c Cluster) ShardOf(slot uint16) (uint32, bool) {
	if s := c.members.Table().Shard(slot); s != nil {
		return s.ID, true
	}
	return 0, false
}

// Do implements fanout.Cluster.
func (c Cluster) Do(calls []fanout.Call) []call.Result {
	ctx, cancel := context.WithTimeout(c.ctx, courierTimeout)
	defer cancel()
	jobs := make([]*dispatch.Job, len(calls))
	for i, one := range calls {
		jobs[i] = &dispatch.Job{Shard: one.Shard, Kind: one.Kind, Cmds: one.Cmds, Multi: one.Multi, Proto: one.Proto, Stale: one.Stale}
	}
	return c.calls.DoAll(ctx, jobs)
}

// Sleep implements fanout.Cluster.
func (c Cluster) Sleep(d time.Duration) bool { return tick.Sleep(c.ctx, d) }
