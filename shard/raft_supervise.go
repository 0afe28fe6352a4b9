package shard

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
	"millrace/internal/protocol/call"
	"millrace/raftlog"
)

const (
	// observerBuffer bounds Raft's notices that wait. One would be enough, because a
	// notice only says "look".
	observerBuffer = 8
	// shutdownPatience is how long the end of a Raft instance may take. After that, calls
	// in flight are answered as in doubt, although their fate would be known at its end.
	shutdownPatience = time.Second
	// loopInstalls is the number of snapshots installed in a row, without a record in
	// between, that raises an alarm.
	loopInstalls = 2
	// minTrailing is the number of records that stay in the log however large they are.
	minTrailing = 16
)

// instance is one *raft.Raft and everything that ends with it.
type instance struct {
	raft   *raft.Raft
	fsm    *fsm
	log    *watchedLog
	trans  *endpoint
	events chan raft.Observation
	obs    *raft.Observer
	ctx    context.Context // ends when its end begins
	cancel context.CancelFunc

	snapping  atomic.Bool
	reviewing atomic.Bool
	failed    atomic.Bool    // the last snapshot failed
	bg        sync.WaitGroup // the goroutines that run the inbox, the takeover and solo, take a snapshot, review the log and call the first election

	takeover  *takeover
	solo      *solo
	transfers *pool // sends TimeoutNow, which may hang for longer than its transfer waits
}

// cause is the reason why an instance ends.
type cause int

const (
	causeStop       cause = iota // the shard is closed
	causeHalt                    // a record cannot be applied
	causeConflict                // the log was reset, and Raft remembers the old one
	causeStall                   // the log's disk does not answer
	causeLoop                    // snapshots come again and again
	causeResume                  // the log begins anew at the state; see guard.resumes
	causeRolledBack              // the leader has found that its node was rolled back
	causeAsked                   // Shard.Restart asked for it
	causeHung                    // a record does not end
)

func (c cause) String() string {
	return [...]string{"stop", "halt", "log conflict", "log stall", "snapshot loop", "short log", "rollback", "asked to", "hung record"}[c]
}

// supervisor owns the *raft.Raft of the shard. It starts the instance, watches it, and
// replaces it when nothing else helps; all other parts outlive the instance. Its one
// goroutine also opens and closes the terms that this replica leads in.
type supervisor struct {
	*shared
	applier   *applier
	snapshots *snapshots
	parts     *leaderParts
	lead      *leadership
	guard     *guard
	due       *due // of parts

	loop atomic.Int32 // snapshots installed since a record was written to the log

	quit chan struct{}
	done chan struct{}
}

func newSupervisor(sh *shared, a *applier, s *snapshots, p *leaderParts, l *leadership, g *guard) *supervisor {
	return &supervisor{
		shared: sh, applier: a, snapshots: s, parts: p, lead: l, guard: g, due: p.due,
		quit: make(chan struct{}), done: make(chan struct{}),
	}
}

// appended implements logObserver.
func (s *supervisor) appended() {
	if s.loop.Load() != 0 {
		s.loop.Store(0)
	}
}

// overfull implements logObserver.
func (s *supervisor) overfull() { s.orders.logFull.Send() }

// start starts a Raft instance on the data on disk.
func (s *supervisor) start() (*instance, error) {
	inst := &instance{events: make(chan raft.Observation, observerBuffer), transfers: newPool(s.cfg.Limits.AdminCalls)}
	needs := newRetention(s.shared)
	inst.log, inst.solo = newWatchedLog(s.shared, needs, s), &solo{guard: s.guard, needed: wake.NewSignal()}
	inst.log.mayVote = inst.solo.mayVote
	begotten, err := s.beget(inst.log)
	if err != nil {
		return nil, fmt.Errorf("shard %d: begin the log: %w", s.cfg.ID, err)
	}
	if err := s.excuseShortLog(s.snapshots.recover(inst.log)); err != nil {
		return nil, err
	}
	if s.over.Load() != nil {
		s.parts.ended()
	}
	founded, err := s.bootstrap(inst.log)
	if err != nil {
		return nil, fmt.Errorf("shard %d: write the first record: %w", s.cfg.ID, err)
	}
	m, _, err := s.cfg.Log.Marker()
	if err != nil {
		return nil, err
	}
	if err := s.epochs.start(inst.log, m); err != nil {
		return nil, fmt.Errorf("shard %d: %w", s.cfg.ID, err)
	}
	if err := inst.log.adopt(m.Index); err != nil {
		return nil, fmt.Errorf("shard %d: %w", s.cfg.ID, err)
	}
	// Raft applies the records since the last snapshot once more, which takes a while. What the state
	// already has is committed, and its configuration is needed from the start.
	applied := s.applier.now.Index
	if s.applier.replayEnd, err = inst.log.LastIndex(); err != nil {
		return nil, fmt.Errorf("shard %d: %w", s.cfg.ID, err)
	}
	inst.log.replayed(m.Index+1, func(l *raft.Log) {
		s.epochs.add(l)
		if l.Index <= applied {
			s.applier.noteConfig(l)
		}
	})
	if inst.trans, err = newEndpoint(s.cfg.Transport(), s.parts.news, s.replicates); err != nil {
		return nil, err
	}
	inst.trans.logEnd, inst.trans.load = &inst.log.end, inst.log.load
	inst.trans.onDisk, inst.trans.rest = inst.log.unsynced.bound, s.rest
	return inst, s.launch(inst, needs, (founded || begotten) && s.cfg.callsElection())
}

// launch starts Raft and the goroutines of inst. calls says that this replica calls the shard's first election.
func (s *supervisor) launch(inst *instance, needs *retention, calls bool) (err error) {
	ctx, cancel := context.WithCancel(context.Background())
	inst.ctx, inst.cancel, inst.trans.stand = ctx, cancel, &candidacy{s.guard, ctx}
	inst.fsm = newFSM(s, inst.log)
	store := &snapshotStore{snapshots: s.snapshots, log: inst.log, needs: needs, ctx: ctx}
	conf, doubts := raftConfig(s.cfg), binds(s.guard.doubt())
	if calls || doubts {
		slacken(conf)
	}
	inst.raft, err = raft.NewRaft(conf, inst.fsm, inst.log, inst.log, store, inst.trans)
	if err != nil {
		cancel()
		return errors.Join(fmt.Errorf("shard %d: start raft: %w", s.cfg.ID, err), inst.trans.Close())
	}
	inst.solo.raft.Store(inst.raft)
	applied := inst.raft.AppliedIndex
	inst.log.applied.Store(&applied)
	inst.obs = raft.NewObserver(inst.events, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			return true
		}
		return false
	})
	inst.raft.RegisterObserver(inst.obs)
	inst.takeover = newTakeover(s.guard, inst)
	s.current.Store(inst)
	inst.bg.Go(func() { inst.takeover.run(ctx) })
	in := &inbox{takeover: inst.takeover, guard: s.guard, raft: inst.raft, ctx: ctx, connections: inst.trans.connections, applying: &inst.fsm.applying}
	inst.bg.Go(func() { in.run(inst.trans.Transport.Consumer(), inst.trans.checked) })
	first := time.Now()
	if !calls && !doubts { // as with Raft's timer, which gives peers the time to connect
		first = first.Add(s.cfg.Timing.Heartbeat * 3 / 2)
	}
	inst.bg.Go(func() { inst.solo.run(ctx, inst.trans.checked, first) })
	switch {
	case s.guard.alone(inst.raft):
	case calls:
		inst.bg.Go(func() { s.elect(ctx, inst) })
	case doubts: // it waits for the other voters anyway, so it need not wait for a time-out too
		s.hurry(inst)
	}
	return nil
}

// replicates reports whether this replica leads in term and the shard has a replica on
// node.
func (s *supervisor) replicates(node string, term uint64) bool {
	return s.leads() == term && s.configs.last().has(node)
}

// raftConfig returns the configuration of Raft, which all replicas share.
func raftConfig(cfg *Config) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(cfg.NodeID)
	c.HeartbeatTimeout = cfg.Timing.Heartbeat
	c.ElectionTimeout = cfg.Timing.Heartbeat
	c.LeaderLeaseTimeout = cfg.Timing.Heartbeat
	c.CommitTimeout = cfg.Timing.CommitTimeout
	c.MaxAppendEntries = maxAppendEntries
	c.BatchApplyCh = true
	c.ShutdownOnRemove = false
	// The state holds its own applied index. See snapshots.recover.
	c.NoSnapshotRestoreOnStart = true
	// RestoreCommittedLogs would lose configurations, and can hang.
	c.RestoreCommittedLogs = false
	c.NoLegacyTelemetry = true
	c.TrailingLogs = cfg.Limits.TrailingRecords
	// Snapshots are taken according to the log's size, which Raft does not know.
	c.SnapshotInterval = 24 * time.Hour
	c.SnapshotThreshold = math.MaxUint64
	c.Logger = newRaftLogger(cfg.Logger, cfg.ID)
	return c
}

// termKey is the name under which Raft keeps its current term in the stable store.
var termKey = []byte("CurrentTerm")

// bootstrap writes the first record of a shard that has no state, if this replica is a
// founder. It does the work of raft.BootstrapCluster, but survives a crash between the
// two writes, which would otherwise leave a term and no record for ever. It reports whether
// it wrote the record.
func (s *supervisor) bootstrap(log LogStore) (bool, error) {
	if len(s.cfg.Founders) == 0 || s.cfg.Born {
		return false, nil
	}
	last, err := log.LastIndex()
	if err != nil || last > 0 {
		return false, err
	}
	if _, ok, err := log.Marker(); ok || err != nil {
		return false, err
	}
	term, err := log.GetUint64(termKey)
	if err != nil && err.Error() != raftlog.ErrNotFound.Error() { // as Raft compares it
		return false, err
	}
	if term > 1 {
		return false, nil // other founders have begun the shard, and this one will hear from them
	}
	if err := log.SetUint64(termKey, 1); err != nil {
		return false, err
	}
	err = log.StoreLog(&raft.Log{
		Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(s.cfg.founders()),
	})
	return err == nil, err
}

// run watches inst and its successors until the shard is closed. A shard that has halted,
// or whose Raft does not start again, stays without an instance and refuses everything.
func (s *supervisor) run(inst *instance) {
	defer close(s.done)
	for {
		why := s.watchOver(inst)
		s.shutdown(inst, why)
		if why == causeStop {
			return
		}
		if s.haltErr.Load() == nil {
			s.counters.restarts.Add(1)
			var err error
			if why == causeResume {
				err = s.resume()
			}
			if err == nil {
				inst, err = s.start()
			}
			if err == nil {
				continue
			}
			s.haltErr.CompareAndSwap(nil, &err)
			s.cfg.Logger.Error("cannot start again", "shard", s.cfg.ID, "error", err)
			s.fatal(err)
		}
		s.parts.stop(call.ErrStopping)
		<-s.quit
		return
	}
}

// watchOver keeps the terms up to date with inst, until there is a cause to end it.
func (s *supervisor) watchOver(inst *instance) cause {
	next := time.NewTimer(tick.Until(s.cfg.Timing.Watch))
	defer next.Stop()
	due := time.NewTimer(time.Hour) // for a command that is due before the next tick
	defer due.Stop()
	for {
		var alarm <-chan struct{}
		if w := s.cfg.Witness; w != nil {
			alarm = w.Alarm()
		}
		if s.lead.update(inst.raft); s.lead.term != 0 && !s.guard.led(inst.raft) {
			return causeRolledBack
		}
		if inst.solo.busy() {
			inst.solo.needed.Send()
		}
		select {
		case <-alarm:
		case <-inst.events:
		case <-s.orders.look:
		case <-s.orders.logFull:
			if !inst.failed.Load() { // after a failure the next examination tries again
				s.takeSnapshot(inst)
			}
		case <-next.C:
			s.compareClocks(inst.raft.GetConfiguration().Configuration())
			s.measureTrip()
			if err := s.guard.unmarkDropped(); err != nil {
				s.fatal(fmt.Errorf("shard %d: %w", s.cfg.ID, err))
			}
			if why, bad := s.examine(inst); bad {
				return why
			}
			s.meter.tick(s.lead.term, s.watch.now())
			if s.lead.term != 0 {
				s.due.tick(s.lead.term)
			}
			next.Reset(tick.Until(s.cfg.Timing.Watch))
		case <-s.due.sooner:
			due.Reset(s.due.arm())
		case <-due.C:
			s.due.ring(s.lead.term)
		case why := <-s.orders.replace:
			return why
		case <-s.quit:
			return causeStop
		}
	}
}

// examine looks for conditions that do not mend themselves, and returns the cause to end
// inst when it finds one. It also takes a snapshot when the log is over its bound, or quiet, and
// reviews the held records.
func (s *supervisor) examine(inst *instance) (cause, bool) {
	switch {
	case s.lead.term != 0 && inst.log.stalled() > s.cfg.Timing.LogStall:
		// Raft goes on sending heartbeats while its main loop waits for the disk, so
		// nobody else can lead. Closing the transport ends that.
		return causeStall, true
	case s.progress.hangs():
		return causeHung, true
	case s.loop.Load() >= loopInstalls:
		s.loop.Store(0)
		s.counters.snapshotLoops.Add(1)
		s.cfg.Logger.Error("snapshots are installed again and again, and no record follows", "shard", s.cfg.ID)
		return causeLoop, true
	}
	if (inst.log.full() || inst.log.quiet()) && s.over.Load() == nil {
		s.takeSnapshot(inst)
	}
	s.shed(inst)
	if inst.log.wantsReview() {
		s.reviewLog(inst)
	}
	return 0, false
}

// takeSnapshot makes Raft take a snapshot and truncate the log, in a goroutine of its own
// and one at a time.
func (s *supervisor) takeSnapshot(inst *instance) {
	if !inst.snapping.CompareAndSwap(false, true) {
		return
	}
	inst.bg.Go(func() {
		defer inst.snapping.Store(false)
		holds := s.gate.index.Load() // the snapshot will cover this much or more
		rc := inst.raft.ReloadableConfig()
		rc.TrailingLogs = max(minTrailing, inst.log.trailing())
		err := inst.raft.ReloadConfig(rc)
		if err == nil {
			err = inst.raft.Snapshot().Error()
		}
		inst.failed.Store(err != nil)
		switch {
		case err == nil:
			s.counters.snapshots.Add(1)
			inst.log.marked(holds)
			s.reviewLog(inst)
		case errors.Is(err, raft.ErrNothingNewToSnapshot), errors.Is(err, raft.ErrRaftShutdown):
		default:
			s.cfg.Logger.Warn("no snapshot was taken", "shard", s.cfg.ID, "error", err)
		}
	})
}

// shutdown ends inst, and answers everything in flight with it. The transport is closed
// first: peers must stop hearing from this replica even if its main loop waits for a
// disk.
func (s *supervisor) shutdown(inst *instance, why cause) {
	if why != causeStop {
		s.cfg.Logger.Warn("ending the raft instance", "shard", s.cfg.ID, "cause", why.String())
	}
	var refusal error = &call.NotLeader{}
	if why == causeStop || s.haltErr.Load() != nil {
		refusal = call.ErrStopping
	}
	s.current.Store(nil)
	inst.cancel()
	inst.raft.DeregisterObserver(inst.obs)
	future := inst.raft.Shutdown()
	if err := inst.trans.Close(); err != nil {
		s.cfg.Logger.Warn("close the transport", "shard", s.cfg.ID, "error", err)
	}
	s.lead.forget()
	s.lead.lost(refusal)

	ended := make(chan struct{})
	// Waits for Raft's goroutines, which end when the disk answers.
	go func() {
		defer close(ended)
		_ = future.Error()
		inst.trans.pings.Wait()
		inst.fsm.end()
		inst.bg.Wait()
		inst.transfers.wait()
		s.parts.news.end()
	}()
	patience := time.NewTimer(shutdownPatience)
	defer patience.Stop()
	select {
	case <-ended:
	case <-patience.C:
		// The fate of these is unknown until Raft ends, and that may take long.
		s.lead.abandon(call.ErrInDoubt)
		<-ended
	}
	s.lead.abandon(refusal)
}

// end closes the shard's Raft and waits for it.
func (s *supervisor) end() {
	close(s.quit)
	<-s.done
}
