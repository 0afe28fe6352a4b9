package fitness

import (
	"context"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
	"millrace/node/internal/gather"
	"millrace/node/internal/members"
	"millrace/node/placement"
	"millrace/raftlog"
)

const (
	// maxAsked bounds the fellow voters, the suspects, and the nodes behind congested links that a node asks in one round.
	maxAsked = 4
	// maxRelays bounds the nodes that are tried to pass on one report.
	maxRelays = 2
	// reportTimeout limits an exchange of reports.
	reportTimeout = time.Second
)

// Watch knows whether this node should lead. It feeds a fitness.Tracker, and exchanges reports with other
// nodes, but only while something is wrong here. After Connect, any goroutine may use it.
type Watch struct {
	log       *slog.Logger
	members   *members.Roster
	Stalled   func() bool  // whether the disk hangs
	Failure   func() error // why the flushes fail, or nil
	syncs     *raftlog.DB
	gatherer  *gather.Gatherer
	hasOutage func(shard uint32) bool
	probe     wake.Signal // asks ProbeDisk for a sync

	judged atomic.Value // fitness.Reason: the tracker's last verdict, which each probe of a replica reads

	lacksTier atomic.Bool // see SetWrongTier

	mu      sync.Mutex
	tracker *Tracker // guarded by mu
}

// NewWatch returns a watch that finds the node fit. stalled and failure describe its disk.
func NewWatch(log *slog.Logger, ms *members.Roster, stalled func() bool, failure func() error) *Watch {
	f := &Watch{log: log, members: ms, Stalled: stalled, Failure: failure, probe: wake.NewSignal(), tracker: NewTracker(ms.ID)}
	f.judged.Store(Fit)
	return f
}

// Connect gives the watch the parts that a node opens later. hasOutage reports whether clients get no answer from a shard.
func (f *Watch) Connect(syncs *raftlog.DB, g *gather.Gatherer, hasOutage func(shard uint32) bool) {
	f.syncs, f.gatherer, f.hasOutage = syncs, g, hasOutage
}

// SetWrongTier says whether this node cannot read or upload cold entries although most nodes can.
func (f *Watch) SetWrongTier(wrong bool) { f.lacksTier.Store(wrong) }

// Reason returns why this node should not lead, or fitness.Fit.
func (f *Watch) Reason() Reason {
	switch ms := f.members; {
	case ms.Draining.Load():
		return Stopping
	case f.Failure() != nil:
		return FailingFlush
	case f.Stalled(): // it sends nothing as a leader, so a shard that was handed to it would wait for an election
		return HungDisk
	case ms.Space.NearlyFull():
		return DiskFull
	case ms.Drained():
		return Drained
	case f.lacksTier.Load():
		return WrongTier
	}
	judged := f.judged.Load().(Reason)
	if judged == Fit && f.members.OldAddress.Load() {
		return OldAddress
	}
	return judged
}

// TakesFrom reports whether this node accepts the leadership of a shard from the node leader. A replica that
// moves away must hand over before it goes, so only a barred node refuses that one.
func (f *Watch) TakesFrom(shard uint32, leader string) bool {
	own := f.Reason()
	return own == Fit || own.TakesFrom(f.ReasonOf(leader)) || own.Grade() < Barred && f.MovesAway(shard, leader)
}

// MovesAway reports whether the map no longer gives a node a replica of a data shard, or a vote in the meta group.
func (f *Watch) MovesAway(shard uint32, node string) bool {
	t := f.members.Table()
	if shard == placement.MetaShard {
		n := t.Node(node)
		return n != nil && n.State != placement.Active
	}
	s := t.ShardByID(shard)
	return s != nil && node != "" && !s.HasReplica(node)
}

// ReasonOf returns the reason that another node has reported lately, or fitness.Fit.
func (f *Watch) ReasonOf(node string) (r Reason) {
	f.track(func(t *Tracker) { r = t.Of(node) })
	return r
}

// track calls use with the tracker locked.
func (f *Watch) track(use func(*Tracker)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	use(f.tracker)
}

// Run judges this node until ctx ends.
func (f *Watch) Run(ctx context.Context) error {
	for tick.Sleep(ctx, tick.Until(Interval)) {
		var probe, compares bool
		var congested []string
		f.track(func(t *Tracker) {
			probe, compares = t.Synced(f.syncs.TakeFastestSync(), f.syncs.SyncPending()), t.Compares()
			congested = t.Congested(time.Now())
		})
		if probe {
			f.probe.Send()
		}
		own, fellows := f.Report(), f.fellows()
		if len(own.Suspects) > 0 { // only the rest of the cluster can show which side is cut off
			rest := slices.DeleteFunc(f.Others(), func(node string) bool { return slices.Contains(fellows, node) })
			fellows = append(fellows, rest...)
		}
		// Voters need their links for an election, and only an attempt shows whether a link is still down.
		for _, node := range slices.Concat(fellows, own.Down) {
			f.members.Peers.Connect(node)
		}
		asked := atMost(own.Suspects, maxAsked)
		if compares || len(own.Faults) > 0 {
			others := slices.DeleteFunc(fellows, func(node string) bool { return slices.Contains(own.Suspects, node) })
			asked = slices.Concat(asked, atMost(others, maxAsked))
		}
		// Both ends of a congested link ask, because a request still brings its report if the answer comes too late.
		congested = slices.DeleteFunc(congested, func(node string) bool { return slices.Contains(asked, node) })
		f.Exchange(ctx, slices.Concat(asked, atMost(congested, maxAsked)))
		f.judge()
	}
	return nil
}

func atMost(nodes []string, n int) []string { return nodes[:min(n, len(nodes))] }

func (f *Watch) judge() {
	var verdict Reason
	hangs, fails := f.Stalled(), f.Failure() != nil
	f.track(func(t *Tracker) {
		if fails {
			t.Impair(time.Now(), FailingFlush)
		} else if hangs {
			t.Impair(time.Now(), HungDisk)
		}
		verdict = t.Judge(time.Now())
	})
	switch was := f.judged.Swap(verdict).(Reason); {
	case verdict == was:
	case verdict == Fit:
		f.log.Info("this node is fit to lead again")
	case verdict.Grade() > was.Grade():
		f.log.Warn("this node is unfit to lead", "reason", string(f.Reason()))
	}
}

// WatchPings gives the round trips to the tracker until ctx ends. watch cannot do that, because a congested link holds it up.
func (f *Watch) WatchPings(ctx context.Context) error {
	for {
		due := time.Now().Add(tick.Until(Interval))
		if !tick.Sleep(ctx, time.Until(due)) {
			return nil
		}
		runtime.Gosched() // a timer's goroutine jumps the queue in which the reader of a ping waits
		peers := f.members.Peers
		pings := Pings{Late: time.Since(due), RoundTrips: peers.RoundTrips(), Jams: peers.Jams(), Snapshot: peers.CopiesSnapshot()}
		f.track(func(t *Tracker) { t.Pinged(time.Now(), pings) })
	}
}

// ProbeDisk makes the syncs that watch asks for, until ctx ends.
func (f *Watch) ProbeDisk(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.probe:
			f.syncs.ProbeSync()
		}
	}
}

// Running reports whether a node is another member of the cluster, and alive according to gossip.
func (f *Watch) Running(id string) bool {
	node := f.members.Table().Node(id)
	return id != f.members.ID && node != nil && node.State != placement.Removed && f.members.Alive(id)
}

// Others returns all running nodes but this one.
func (f *Watch) Others() []string {
	all := slices.Clone(f.members.Table().Replicas(placement.MetaShard))
	return slices.DeleteFunc(all, func(id string) bool { return !f.Running(id) })
}

// fellows returns the running nodes that share a data shard with this one. If there are none, it returns a few others.
func (f *Watch) fellows() (nodes []string) {
	add := func(replicas []string) {
		for _, id := range replicas {
			if !slices.Contains(nodes, id) && f.Running(id) {
				nodes = append(nodes, id)
			}
		}
	}
	t := f.members.Table()
	for _, s := range t.Shards() {
		if slices.Contains(s.Replicas, f.members.ID) {
			add(s.Replicas)
		}
	}
	if len(nodes) == 0 {
		add(atMost(t.Replicas(placement.MetaShard), maxAsked))
	}
	return nodes
}

// Broke notes that the link to a node has failed. It may work again before the next report.
func (f *Watch) Broke(node string) {
	f.track(func(t *Tracker) { t.Link(time.Now(), node, false) })
}

// SteppedDown notes that this node has lost the leadership of a shard. A barred node has another reason for that than its link.
func (f *Watch) SteppedDown() {
	if f.Reason().Grade() < Barred {
		f.track(func(t *Tracker) { t.SteppedDown(time.Now()) })
	}
}
