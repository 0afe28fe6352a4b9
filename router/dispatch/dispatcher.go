package dispatch

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"millrace/internal/base/wake"
	"millrace/internal/protocol/call"
)

// Config is the environment of a Dispatcher. Its functions may be called from any goroutine,
// also with the mutex of a Pipeline held.
type Config struct {
	Self    string // the ID of this node, which gets the stale reads
	Backend call.Nodes
	Leaders call.Leaders
	// Informants returns the nodes that may know the leader of a shard.
	Informants func(shard uint32) []string
	// WasSplit reports whether the cluster map has child shards in the place of a shard. If
	// it is nil, jobs stay with the shard that they name.
	WasSplit func(shard uint32) bool
	// Locate returns the shard that has all keys of a call, or false if there is no such
	// shard. It is needed only with WasSplit.
	Locate func(cmds [][][]byte) (shard uint32, ok bool)
	// ColdKeys returns the keys of which a write may need cold entries; see cold.go. If it is nil, no write goes alone.
	ColdKeys func(cmds [][][]byte) [][]byte
	// IsPart reports whether a job is one of several parts of a write that may need cold entries; see cold.go. It may be nil.
	IsPart func(*Job) bool
	// WantsRequestID reports whether the outcome of a write in doubt is to be asked for; see inquiry.go. It may be nil.
	WantsRequestID func(*Job) bool
	// Track returns the next attempt of a Write or Block if its outcome can be recalled, and otherwise nil; see recall.go. It may be nil.
	Track func(*Job) Tracked
	// UserStage returns call.Call.UserStage for a job that is about to be sent. It may be nil.
	UserStage func(*Job) uint8
	// Probe asks a node, which may be this one, how far its replica of a shard is; see stale.go and progress.go. If it
	// is nil, the replica of this node counts as up to date, and only answers count as progress.
	Probe func(ctx context.Context, node string, shard uint32) (call.Probe, error)
	// Now is the clock of all times in this package, in nanoseconds. It never goes back.
	Now func() int64
	// RetryTimeout is how long a job that was not done is sent again. Time in which its shard makes progress does not count.
	RetryTimeout time.Duration
	// OutageTimeout replaces RetryTimeout, if it is shorter, while a shard has an outage.
	OutageTimeout time.Duration
	// ReadsPerCall is how many ordered reads may share a call.
	ReadsPerCall int
}

// Forever is a deadline that never comes.
const Forever = math.MaxInt64

// A Dispatcher holds what its pipelines share: the search for leaders and the memory of
// outages. Its methods may be called from any goroutine.
type Dispatcher struct {
	cfg     Config
	outages outages
	start   func(*resolver) // runs a resolver; a scripted test steps it by hand instead
	running sync.WaitGroup
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc

	requests *idSource

	mu        sync.Mutex
	resolvers map[uint32]*resolver // guarded by mu
	checkers  map[uint32]*checker  // guarded by mu
	monitors  map[uint32]*monitor  // guarded by mu
	closed    bool                 // guarded by mu
}

// New returns a Dispatcher, which the caller has to close.
func New(cfg Config) *Dispatcher {
	if cfg.WasSplit == nil {
		cfg.WasSplit = func(uint32) bool { return false }
	}
	d := &Dispatcher{cfg: cfg, resolvers: make(map[uint32]*resolver), requests: newIDSource(cfg.Now())}
	d.checkers, d.monitors = make(map[uint32]*checker), make(map[uint32]*monitor)
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.start = func(r *resolver) { d.running.Go(r.run) }
	return d
}

// Close ends all searches for leaders and waits for the resolvers, checkers and monitors. From then on,
// a job that would have to wait for a leader ends with call.ErrStopping.
func (d *Dispatcher) Close() {
	d.mu.Lock()
	d.closed = true
	for _, r := range d.resolvers {
		r.woken.Send()
	}
	d.mu.Unlock()
	d.cancel()
	d.running.Wait()
}

// Leader returns the believed leader of a shard and its term, which is zero if no leader is
// known.
func (d *Dispatcher) Leader(shard uint32) (node string, term uint64) {
	node, term = d.cfg.Leaders.Get(shard)
	if node == "" {
		term = 0
	}
	return node, term
}

// learn passes on the hint in a refusal.
func (d *Dispatcher) learn(shard uint32, err error) {
	if err == nil {
		return
	}
	if hint, ok := errors.AsType[*call.NotLeader](err); ok && hint.Leader != "" && hint.Term != 0 {
		d.cfg.Leaders.Learn(shard, hint.Leader, hint.Term)
	}
}

// Resolve waits until the leaders of shards are known, timeout has passed or ctx has ended.
func (d *Dispatcher) Resolve(ctx context.Context, timeout time.Duration, shards []uint32) {
	ended := make(chan struct{}, len(shards))
	for _, shard := range shards {
		s := &search{deadline: d.cfg.Now() + int64(timeout), found: func(string, uint64) { ended <- struct{}{} }}
		if !d.beginSearch(shard, s) {
			return
		}
	}
	for range shards {
		select {
		case <-ended:
		case <-ctx.Done():
			return
		}
	}
}

// Do runs one job that does not block, and waits for its result. It sets j.Owner. When ctx
// ends first, the job is abandoned: see [Pipeline.Abandon].
func (d *Dispatcher) Do(ctx context.Context, j *Job) call.Result { return d.DoAll(ctx, []*Job{j})[0] }

// DoAll is Do for jobs that run at once, in no order.
func (d *Dispatcher) DoAll(ctx context.Context, jobs []*Job) []call.Result {
	deadline := int64(Forever)
	if t, ok := ctx.Deadline(); ok {
		deadline = d.cfg.Now() + int64(time.Until(t))
	}
	var mu sync.Mutex // guards the pipeline and the waiters
	woken, waiters := wake.NewSignal(), make([]waiter, len(jobs))
	p := d.NewPipeline(&mu, woken.Send)
	mu.Lock()
	defer mu.Unlock()
	for i, j := range jobs {
		waiters[i].woken, j.Owner = woken, &waiters[i]
		p.Start(j, Limits{Deadline: deadline})
	}
	results := make([]call.Result, len(jobs))
	for i, j := range jobs {
		for p.Flush(); !waiters[i].done; p.Flush() {
			mu.Unlock()
			select {
			case <-woken:
			case <-ctx.Done():
			}
			mu.Lock()
			if ctx.Err() != nil {
				p.Abandon(j)
			}
		}
		results[i] = waiters[i].res
	}
	return results
}

// waiter is the Owner of a job of DoAll.
type waiter struct {
	woken wake.Signal
	done  bool
	res   call.Result
}

func (w *waiter) Paused() bool { return false }

func (w *waiter) Complete(res call.Result) {
	w.done, w.res = true, res
	w.woken.Send()
}
