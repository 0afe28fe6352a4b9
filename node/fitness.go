package node

import (
	"context"
	"encoding/json"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
	"millrace/node/internal/fitness"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/resp"
)

const (
	// maxAsked bounds the fellow voters, the suspects, and the nodes behind congested links that a node asks in one round.
	maxAsked = 4
	// maxRelays bounds the nodes that are tried to pass on one report.
	maxRelays = 2
	// reportTimeout limits an exchange of reports.
	reportTimeout = time.Second
)

// fitnessWatch knows whether this node should lead. It feeds a fitness.Tracker, and exchanges reports with other
// nodes, but only while something is wrong here. Open sets syncs, gatherer and hasOutage. After that, any goroutine may use it.
type fitnessWatch struct {
	log       *slog.Logger
	members   *members
	stalled   func() bool          // whether the disk hangs
	failure   func() *disk.Failure // of the flushes, or nil
	syncs     *raftlog.DB
	gatherer  *gatherer
	hasOutage func(shard uint32) bool
	probe     wake.Signal // asks probeDisk for a sync

	judged atomic.Value // fitness.Reason: the tracker's last verdict, which each probe of a replica reads

	lacksTier atomic.Bool // set by tierCheck

	mu      sync.Mutex
	tracker *fitness.Tracker // guarded by mu
}

func newFitnessWatch(log *slog.Logger, ms *members, stalled func() bool, failure func() *disk.Failure) *fitnessWatch {
	f := &fitnessWatch{log: log, members: ms, stalled: stalled, failure: failure, probe: wake.NewSignal(), tracker: fitness.NewTracker(ms.id)}
	f.judged.Store(fitness.Fit)
	return f
}

// reason returns why this node should not lead, or fitness.Fit.
func (f *fitnessWatch) reason() fitness.Reason {
	switch ms := f.members; {
	case ms.draining.Load():
		return fitness.Stopping
	case f.failure() != nil:
		return fitness.FailingFlush
	case f.stalled(): // it sends nothing as a leader, so a shard that was handed to it would wait for an election
		return fitness.HungDisk
	case ms.space.low.Load():
		return fitness.DiskFull
	case ms.drained():
		return fitness.Drained
	case f.lacksTier.Load():
		return fitness.WrongTier
	}
	judged := f.judged.Load().(fitness.Reason)
	if judged == fitness.Fit && f.members.oldAddress.Load() {
		return fitness.OldAddress
	}
	return judged
}

// takesFrom reports whether this node accepts the leadership of a shard from the node leader. A replica that
// moves away must hand over before it goes, so only a barred node refuses that one.
func (f *fitnessWatch) takesFrom(shard uint32, leader string) bool {
	own := f.reason()
	return own == fitness.Fit || own.TakesFrom(f.reasonOf(leader)) || own.Grade() < fitness.Barred && f.movesAway(shard, leader)
}

// movesAway reports whether the map no longer gives a node a replica of a data shard, or a vote in the meta group.
func (f *fitnessWatch) movesAway(shard uint32, node string) bool {
	t := f.members.maps.Table()
	if shard == placement.MetaShard {
		n := t.Node(node)
		return n != nil && n.State != placement.Active
	}
	s := t.ShardByID(shard)
	return s != nil && node != "" && !s.HasReplica(node)
}

// reasonOf returns the reason that another node has reported lately, or fitness.Fit.
func (f *fitnessWatch) reasonOf(node string) (r fitness.Reason) {
	f.track(func(t *fitness.Tracker) { r = t.Of(node) })
	return r
}

// track calls use with the tracker locked.
func (f *fitnessWatch) track(use func(*fitness.Tracker)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	use(f.tracker)
}

// watch judges this node until ctx ends.
func (f *fitnessWatch) watch(ctx context.Context) error {
	for tick.Sleep(ctx, tick.Until(fitness.Interval)) {
		var probe, compares bool
		var congested []string
		f.track(func(t *fitness.Tracker) {
			probe, compares = t.Synced(f.syncs.TakeFastestSync(), f.syncs.SyncPending()), t.Compares()
			congested = t.Congested(time.Now())
		})
		if probe {
			f.probe.Send()
		}
		own, fellows := f.report(), f.fellows()
		if len(own.Suspects) > 0 { // only the rest of the cluster can show which side is cut off
			rest := slices.DeleteFunc(f.others(), func(node string) bool { return slices.Contains(fellows, node) })
			fellows = append(fellows, rest...)
		}
		// Voters need their links for an election, and only an attempt shows whether a link is still down.
		for _, node := range slices.Concat(fellows, own.Down) {
			f.members.peers.Connect(node)
		}
		asked := atMost(own.Suspects, maxAsked)
		if compares || len(own.Faults) > 0 {
			others := slices.DeleteFunc(fellows, func(node string) bool { return slices.Contains(own.Suspects, node) })
			asked = slices.Concat(asked, atMost(others, maxAsked))
		}
		// Both ends of a congested link ask, because a request still brings its report if the answer comes too late.
		congested = slices.DeleteFunc(congested, func(node string) bool { return slices.Contains(asked, node) })
		f.exchange(ctx, slices.Concat(asked, atMost(congested, maxAsked)))
		f.judge()
	}
	return nil
}

func atMost(nodes []string, n int) []string { return nodes[:min(n, len(nodes))] }

func (f *fitnessWatch) judge() {
	var verdict fitness.Reason
	hangs, fails := f.stalled(), f.failure() != nil
	f.track(func(t *fitness.Tracker) {
		if fails {
			t.Impair(time.Now(), fitness.FailingFlush)
		} else if hangs {
			t.Impair(time.Now(), fitness.HungDisk)
		}
		verdict = t.Judge(time.Now())
	})
	switch was := f.judged.Swap(verdict).(fitness.Reason); {
	case verdict == was:
	case verdict == fitness.Fit:
		f.log.Info("this node is fit to lead again")
	case verdict.Grade() > was.Grade():
		f.log.Warn("this node is unfit to lead", "reason", string(f.reason()))
	}
}

// watchPings gives the round trips to the tracker until ctx ends. watch cannot do that, because a congested link holds it up.
func (f *fitnessWatch) watchPings(ctx context.Context) error {
	for {
		due := time.Now().Add(tick.Until(fitness.Interval))
		if !tick.Sleep(ctx, time.Until(due)) {
			return nil
		}
		runtime.Gosched() // a timer's goroutine jumps the queue in which the reader of a ping waits
		peers := f.members.peers
		pings := fitness.Pings{Late: time.Since(due), RoundTrips: peers.RoundTrips(), Jams: peers.Jams(), Snapshot: peers.CopiesSnapshot()}
		f.track(func(t *fitness.Tracker) { t.Pinged(time.Now(), pings) })
	}
}

// probeDisk makes the syncs that watch asks for, until ctx ends.
func (f *fitnessWatch) probeDisk(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.probe:
			f.syncs.ProbeSync()
		}
	}
}

// running reports whether a node is another member of the cluster, and alive according to gossip.
func (f *fitnessWatch) running(id string) bool {
	node := f.members.maps.Table().Node(id)
	return id != f.members.id && node != nil && node.State != placement.Removed && f.members.alive(id)
}

// others returns all running nodes but this one.
func (f *fitnessWatch) others() []string {
	all := slices.Clone(f.members.maps.Table().Replicas(placement.MetaShard))
	return slices.DeleteFunc(all, func(id string) bool { return !f.running(id) })
}

// fellows returns the running nodes that share a data shard with this one. If there are none, it returns a few others.
func (f *fitnessWatch) fellows() (nodes []string) {
	add := func(replicas []string) {
		for _, id := range replicas {
			if !slices.Contains(nodes, id) && f.running(id) {
				nodes = append(nodes, id)
			}
		}
	}
	t := f.members.maps.Table()
	for _, s := range t.Shards() {
		if slices.Contains(s.Replicas, f.members.id) {
			add(s.Replicas)
		}
	}
	if len(nodes) == 0 {
		add(atMost(t.Replicas(placement.MetaShard), maxAsked))
	}
	return nodes
}

// broke notes that the link to a node has failed. It may work again before the next report.
func (f *fitnessWatch) broke(node string) {
	f.track(func(t *fitness.Tracker) { t.Link(time.Now(), node, false) })
}

// steppedDown notes that this node has lost the leadership of a shard. A barred node has another reason for that than its link.
func (f *fitnessWatch) steppedDown() {
	if f.reason().Grade() < fitness.Barred {
		f.track(func(t *fitness.Tracker) { t.SteppedDown(time.Now()) })
	}
}

// report looks at the links, and returns this node's report.
func (f *fitnessWatch) report() (r fitness.Report) {
	peers := f.members.peers
	f.track(func(t *fitness.Tracker) {
		now := time.Now()
		for _, l := range peers.Stats() { // under the lock, so that an older look never follows a newer one
			t.Connects(now, l.Node, l.Connects)
			t.Link(now, l.Node, l.Connected && !peers.Lost(l.Node))
		}
		t.Keep(f.running)
		r = t.Report(now)
	})
	r.Reason = f.reason()
	for _, s := range f.members.maps.Table().Shards() {
		if f.hasOutage(s.ID) {
			r.Outages = append(r.Outages, s.ID)
		}
	}
	return r
}

// exchange sends this node's report to nodes, and returns it with their reports. A node that does not answer has none.
func (f *fitnessWatch) exchange(ctx context.Context, nodes []string) fitness.Reports {
	if len(nodes) == 0 {
		return fitness.Reports{f.members.id: f.report()}
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	own := string(operated(f.report(), nil).Str)
	answers := make([]fitness.Report, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			for _, via := range atMost(f.routes(node), maxRelays) {
				answer := f.gatherer.askPart(ctx, via, []string{"fitness", node, own})
				if json.Unmarshal(answer.Str, &answers[i]) == nil {
					f.hear(answers[i])
					return
				}
			}
		})
	}
	wg.Wait()
	reports := fitness.Reports{f.members.id: f.report()}
	for i, r := range answers {
		if r.Node == nodes[i] {
			reports[r.Node] = r
		}
	}
	return reports
}

// routes returns where to send a report for a node: to the node itself, or to relays if the link to it is down.
func (f *fitnessWatch) routes(node string) (via []string) {
	all := f.members.maps.Table().Replicas(placement.MetaShard)
	self := max(slices.Index(all, f.members.id), 0)
	f.track(func(t *fitness.Tracker) {
		if !t.Down(node) {
			via = []string{node}
			return
		}
		// Each node begins behind itself, so that no relay gets the reports of all.
		via = slices.DeleteFunc(slices.Concat(all[self:], all[:self]), func(id string) bool { return !t.Steady(time.Now(), id) })
	})
	return via
}

// hear takes the report of another node.
func (f *fitnessWatch) hear(r fitness.Report) {
	if !f.running(r.Node) {
		return
	}
	f.track(func(t *fitness.Tracker) { t.Hear(time.Now(), r) })
	if slices.Contains(r.Suspects, f.members.id) {
		f.members.peers.Connect(r.Node) // this end may never have used the link
	}
}

// part answers the request "fitness node report" with the report of that node. It passes a request for another node on, but only
// over a steady link. Otherwise a node that has just come back would seem to have broken links to all that it has yet to reach.
func (f *fitnessWatch) part(ctx context.Context, words []string) resp.Value {
	var from fitness.Report
	if err := json.Unmarshal([]byte(words[1]), &from); err != nil {
		return errSyntax
	}
	to := words[0]
	if to == f.members.id {
		f.hear(from)
		return operated(f.report(), nil)
	}
	steady := false
	f.track(func(t *fitness.Tracker) { steady = t.Steady(time.Now(), to) })
	if !steady {
		if f.running(to) {
			f.members.peers.Connect(to)
		}
		return errNoAnswer(to)
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout/2)
	defer cancel()
	return f.gatherer.askOne(ctx, to, "fitness", to, words[1])
}

// survey returns the reports of all nodes that answer.
func (f *fitnessWatch) survey(ctx context.Context) fitness.Reports {
	return f.exchange(ctx, f.others())
}
