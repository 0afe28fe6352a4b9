package shard

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"millrace/internal/protocol/call"
	"millrace/raftlog/disk"
	"millrace/shard/witness"
)

// closePatience is how long Close waits for proposed records to be applied.
const closePatience = time.Second

// Shard is one running replica of a shard. It implements call.Backend.
type Shard struct {
	*shared
	*leaderParts

	applier    *applier
	snapshots  *snapshots
	digests    *digester
	report     *reporter
	admin      *admin
	lead       *leadership
	guard      *guard
	supervisor *supervisor

	ownFlusher bool // Config.Flusher was nil
	closeOnce  sync.Once
}

// Open starts a replica on the data on disk. Besides ErrConfig and errors of disks and
// databases, it fails with ErrStateBehind, ErrLogBehind, ErrLogGap or ErrStaged, which
// disk.Classify knows as corruption.
func Open(config Config) (*Shard, error) {
	cfg, err := config.check()
	if err != nil {
		return nil, err
	}
	s := assemble(&cfg)
	if err := s.noteLogEnd(); err != nil {
		return nil, fmt.Errorf("shard %d: read the end of the log: %w", cfg.ID, err)
	}
	if s.ownFlusher = cfg.Flusher == nil; s.ownFlusher {
		cfg.Flusher = disk.NewFlusher(cfg.State)
	}
	switch c, err := storedConflict(cfg.Log); {
	case err != nil:
		return nil, fmt.Errorf("shard %d: %w", cfg.ID, err)
	case c != "":
		s.keepOut(witness.ConflictError(c))
	}
	if err := s.guard.loadDropped(); err != nil {
		return nil, fmt.Errorf("shard %d: %w", cfg.ID, err)
	}
	inst, err := s.supervisor.start()
	if err != nil {
		return nil, err
	}
	go s.supervisor.run(inst) // owns Raft; opens and closes terms
	go s.writes.run()         // turns waiting writes into records
	go s.reads.run()          // obtains read indexes
	go s.waits.run()          // answers blocked calls whose time is over
	return s, nil
}

// assemble builds the parts, each on the ones it depends on. None of them runs yet.
func assemble(cfg *Config) *Shard {
	sh := newShared(cfg)
	views := newViewer(sh)
	parts := newLeaderParts(sh, views)
	digests := newDigester(sh)
	applier := newApplier(sh, digests, parts)
	snapshots := newSnapshots(sh, applier)
	report := newReporter(sh, parts, snapshots)
	admin := newAdmin(sh, parts.writes, parts.news, report)
	lead := newLeadership(sh, parts, admin)
	guard := newGuard(sh)
	return &Shard{
		shared: sh, leaderParts: parts,
		applier: applier, snapshots: snapshots, digests: digests,
		report: report, admin: admin, lead: lead, guard: guard,
		supervisor: newSupervisor(sh, applier, snapshots, parts, lead, guard),
	}
}

// Submit implements call.Backend. It takes the calls, or refuses them, at once.
func (s *Shard) Submit(calls ...*call.Call) {
	for len(calls) > 0 {
		n := s.together(calls)
		var last *waiter // for example of an XREADGROUP that follows an XACK
		if n > 0 && n < len(calls) {
			last = s.waits.taker(calls[n])
		}
		switch {
		case last != nil:
			s.writes.acceptAll(calls[:n], last)
			n++
		case n > 1:
			s.writes.acceptAll(calls[:n], nil)
		default:
			s.take(calls[0])
		}
		calls = calls[max(n, 1):]
	}
}

// together returns how many of the first calls are writes of the term that is open here.
func (s *Shard) together(calls []*call.Call) int {
	term := s.leads()
	n := 0
	for n < len(calls) && calls[n].Kind == call.Write && calls[n].Term == term && term != 0 {
		n++
	}
	return n
}

// take takes one call, or refuses it.
func (s *Shard) take(c *call.Call) {
	var err error
	switch c.Kind {
	case call.ReadStale: // it names no term
		err = s.reads.acceptStale(c)
	case call.Follow: // neither does this
		err = s.follow(c)
	default:
		err = s.lead.take(c)
	}
	if err != nil {
		c.Done(call.Result{Err: err})
	}
}

// Cancel implements call.Backend.
func (s *Shard) Cancel(c *call.Call) {
	if c.Kind == call.Follow {
		s.messages.release(c)
		return
	}
	if s.lead.withdraw(c) {
		c.Done(call.Result{Err: call.ErrCanceled})
		return
	}
	s.waits.cancel(c)
}

// AddNonvoter adds a replica that receives the log but has no vote, and returns once the
// change is committed. This replica must lead, as for all changes. If configurationIndex
// is not zero, the change is made only to the configuration of that index, as for the
// other two.
func (s *Shard) AddNonvoter(ctx context.Context, node string, configurationIndex uint64) error {
	return s.admin.addNonvoter(ctx, s.leads(), node, configurationIndex)
}

// AddVoter gives a caught-up non-voter a vote.
func (s *Shard) AddVoter(ctx context.Context, node string, configurationIndex uint64) error {
	return s.admin.addVoter(ctx, s.leads(), node, configurationIndex)
}

// Remove removes another replica from the shard. The removed replica is not told: closing and
// destroying it is up to its node.
func (s *Shard) Remove(ctx context.Context, node string, configurationIndex uint64) error {
	return s.admin.remove(ctx, s.leads(), node, configurationIndex)
}

// Transfer hands the leadership over to a voter. It returns once this replica does not
// lead any more.
func (s *Shard) Transfer(ctx context.Context, node string) error {
	return s.admin.transfer(ctx, s.leads(), node)
}

// TransferredWithin reports whether this replica has begun to hand its leadership over within the last d.
func (s *Shard) TransferredWithin(d time.Duration) bool {
	at := s.admin.transferredAt.Load()
	return at != nil && time.Since(*at) < d
}

// Restart replaces the Raft instance. Calls, waits and state survive that; leadership
// does not.
func (s *Shard) Restart() { s.orders.replaceSoon(causeAsked) }

// Close stops the replica and waits for everything it started. Calls that were not
// proposed are refused with call.ErrStopping. Calls that were proposed are answered, or
// are in doubt.
func (s *Shard) Close() (err error) {
	s.closeOnce.Do(func() {
		s.leaderParts.stop(call.ErrStopping)
		s.settle()
		s.admin.end()
		s.supervisor.end()
		s.digests.end()
		s.loads.end()
		s.writes.end()
		s.waits.end()
		s.reads.end()
		s.messages.close()
		if s.ownFlusher {
			err = s.cfg.Flusher.Close()
		}
	})
	return err
}

// settle waits for the proposed records to be applied, for closePatience at most and only
// while this replica leads.
func (s *Shard) settle() {
	tick := time.NewTicker(adminTick)
	defer tick.Stop()
	for until := time.Now().Add(closePatience); s.inflight.len() > 0 && s.leads() != 0 && time.Now().Before(until); {
		<-tick.C
	}
}

// Destroy deletes everything of a replica that does not run. It is meant for a replica
// that the shard's members have agreed to remove. A crash in the middle leaves a replica
// that does not open; then Destroy must be called again. Of cfg it uses ID, FirstSlot,
// LastSlot, Log, State, Flusher, StagingDir and FS.
func Destroy(cfg Config) error {
	err := cfg.exciseState() // first, because a state without its log does not open
	if err == nil {
		err = cfg.Log.Remove()
	}
	if err == nil {
		err = cfg.FS.RemoveAll(cfg.FS.PathJoin(cfg.StagingDir, strconv.FormatUint(uint64(cfg.ID), 10)))
	}
	if err != nil {
		return fmt.Errorf("shard %d: destroy: %w", cfg.ID, err)
	}
	return nil
}
