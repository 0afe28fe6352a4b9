// Package keeper does the work of a shard's leader for tiered storage: it uploads entries, rewrites segments with
// deleted entries, and deletes garbage from the bucket.
//
// The replicated state decides what is due, and a keeper remembers nothing that matters. So a keeper may die or pause
// at any step, and two may work on one shard. It deletes only objects from the garbage list, and objects of its own
// that no commit can have named. It never deletes an object because a listing shows it.
//
//	keeper.go   follows the leaderships, and asks each shard for work
//	marker.go   tells the right bucket from a wrong one
//	rules.go    finds lifecycle rules that endanger segments
//	queue.go    the streams that wait for an upload
//	upload.go   the steps of an upload
//	lag.go      slows the writers of streams whose uploads fall behind
//	collect.go  garbage collection
//	purge.go    the same at once for a vacuum, which waits for uploads
//	stats.go    counters for operators
package keeper

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/node/tier"
	"millrace/resp"
)

const (
	// pollInterval is the time between two questions to a shard that had no further work.
	pollInterval = 200 * time.Millisecond
	// busyInterval is that time while a shard has more pages of work, or more to sweep.
	busyInterval = 5 * time.Millisecond
	// uploaders is the number of uploads that a node runs at once. Further streams wait in the queue.
	uploaders = 4
)

// Cluster holds the facts of the cluster map that a keeper needs.
type Cluster struct {
	ID     string // empty while the node has no map, or the feature level has no tiered storage
	Marker string // empty until a node has set it
	Grace  time.Duration
	Owns   func(cluster string) bool // whether the objects of a cluster may be deleted
}

// Config is the environment of a keeper. Its functions are called from several goroutines.
type Config struct {
	Bucket *tier.Bucket
	// Cluster returns the facts of the node's present map.
	Cluster func() Cluster
	// SetMarker offers a marker to the map, and returns once Cluster shows the one that counts.
	SetMarker func(ctx context.Context, id string) error
	// Led returns the shards that this node leads.
	Led func() []uint32
	// Short reports whether a disk of a shard is short of room.
	Short func(shard uint32) bool
	// MayUpload reports whether the other nodes could read the segments of this one. Until then, streams keep their entries.
	MayUpload func() bool
	// MayDelete returns nil if the cluster has the claim on the bucket, and owner.ErrNotOwner if it may be a copy.
	MayDelete func(ctx context.Context) error
	// Do runs a command on the leader of a shard, or on this node's replica for call.ReadStale. It bounds the time,
	// and never repeats a write that is in doubt.
	Do     func(ctx context.Context, shard uint32, kind call.Kind, argv [][]byte) (resp.Value, error)
	Logger *slog.Logger
}

// Keeper works for all shards that one node leads. It is safe for concurrent use.
type Keeper struct {
	cfg     Config
	queue   *queue
	stats   stats
	lags    lags
	recheck wake.Signal // makes watchMarker read the marker now
	reached atomic.Bool // see HasReached
	writing objectSet   // see Uploading
}

// New returns a keeper that does nothing before Run.
func New(cfg Config) *Keeper {
	return &Keeper{cfg: cfg, queue: newQueue(), lags: lags{shards: make(map[uint32]shardLag)}, stats: stats{spared: make(map[*term]spared), refusals: make(map[*term]refusal)}, recheck: wake.NewSignal()}
}

// term is one leadership of a shard.
type term struct {
	shard   uint32
	run     context.Context // ends with the keeper
	ctx     context.Context // ends with the leadership
	end     context.CancelFunc
	garbage wake.Signal // tells collect that the garbage list has objects
	pass    shardLag    // of the pages so far; owned by poll
}

// Run works until ctx ends, and returns nil once all its goroutines are done. A failure is logged, and the work is repeated later.
func (k *Keeper) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { k.watchMarker(ctx) })
	wg.Go(func() { k.watchRules(ctx) })
	for range uploaders {
		wg.Go(func() { k.uploadQueued(ctx) })
	}
	terms := make(map[uint32]*term)
	for tick.Sleep(ctx, tick.Until(pollInterval)) {
		var led []uint32
		if k.cfg.Cluster().ID != "" {
			led = k.cfg.Led()
		}
		for id, t := range terms {
			if !slices.Contains(led, id) {
				t.end()
				delete(terms, id)
			}
		}
		for _, id := range led {
			if terms[id] == nil {
				t := newTerm(ctx, id)
				terms[id] = t
				wg.Go(func() { k.poll(t) })
				wg.Go(func() { k.collect(t) })
			}
		}
	}
	return nil
}

func newTerm(ctx context.Context, shard uint32) *term {
	t := &term{shard: shard, run: ctx, garbage: wake.NewSignal()}
	t.ctx, t.end = context.WithCancel(ctx)
	return t
}

// poll asks a shard for work until the leadership ends. It never waits for the bucket, so sweeps go on during an outage.
func (k *Keeper) poll(t *term) {
	defer k.lags.set(t.shard, shardLag{})
	var cursor []byte
	for t.ctx.Err() == nil {
		next, busy, err := k.pollPage(t, cursor)
		if err != nil {
			k.cfg.Logger.Debug("the keeper will ask for work again", "shard", t.shard, "error", err)
		}
		cursor = next
		wait := tick.Until(pollInterval) // all shards wake the process together
		if busy {
			wait = busyInterval
		}
		tick.Sleep(t.ctx, wait)
	}
}

// pollPage hands out one page of work. It returns the cursor to go on with, and whether more work is known.
// The local replica answers, because each write checks again whether it is due.
func (k *Keeper) pollPage(t *term, cursor []byte) (next []byte, busy bool, err error) {
	ask := cold.WorkCommand
	if k.cfg.Short(t.shard) {
		ask = cold.LagCommand
	}
	if len(cursor) == 0 {
		t.pass = shardLag{}
	}
	v, err := k.cfg.Do(t.ctx, t.shard, call.ReadStale, ask(k.cfg.Cluster().Grace.Milliseconds(), cursor))
	if err != nil {
		return nil, false, err
	}
	work, err := cold.ParseWork(v)
	if err != nil {
		return nil, false, err
	}
	if k.lags.note(t.shard, &t.pass, work.Lagging, time.Now()); len(work.Next) == 0 {
		k.lags.set(t.shard, t.pass)
	}
	if work.Garbage {
		t.garbage.Send()
	}
	if k.stats.reachable() && k.cfg.MayUpload() {
		for _, name := range work.Streams {
			k.queue.add(job{t, string(name)}, time.Now())
		}
	}
	if work.Sweep {
		err = k.write(t, cold.SweepCommand())
	}
	return work.Next, err == nil && (work.Sweep || len(work.Next) > 0), err
}

// write runs a write whose reply is OK.
func (k *Keeper) write(t *term, argv [][]byte) error {
	v, err := k.cfg.Do(t.ctx, t.shard, call.Write, argv)
	if err == nil && v.IsErr() {
		return errors.New(string(v.Str))
	}
	return err
}
