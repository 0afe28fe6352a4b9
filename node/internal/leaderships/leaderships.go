package leaderships

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"millrace/internal/base/mutant"
	"millrace/internal/base/tick"
	"millrace/node/internal/delivery"
	"millrace/node/internal/fitness"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/placement"
	"millrace/shard"
)

const (
	// TransferTimeout limits one round of moving leaderships to other nodes.
	TransferTimeout = 5 * time.Second
	// leadershipsInterval is the time between two checks whether this node should lead nothing.
	leadershipsInterval = time.Second / 2
	// handOverInterval is the time between two attempts to hand over leaderships, so that a shard
	// without another healthy replica is not disturbed all the time.
	handOverInterval = 5 * time.Second
	// findLeadersInterval is the time between two searches for leaders.
	findLeadersInterval = time.Second / 2
)

// Keeper gives away the leaderships that this node should not have, and finds the leaders that it does not know.
type Keeper struct {
	Log      *slog.Logger
	Members  *members.Roster
	Replicas *replicas.Set
	Leaders  *placement.Leaders
	Caller   *leadercall.Caller
	Delivery *delivery.Delivery
	Fitness  *fitness.Watch
}

// Watch hands over the leaderships that this node has but should not have, until ctx
// ends. Some may come later, because an unfit node can still win an election.
func (l *Keeper) Watch(ctx context.Context) error {
	var tried time.Time
	var led []uint32
	for tick.Sleep(ctx, tick.Until(leadershipsInterval)) {
		before := led
		led = l.Replicas.LedShards()
		if slices.ContainsFunc(before, func(id uint32) bool { return !slices.Contains(led, id) && !l.gaveUp(id) }) {
			l.Fitness.SteppedDown()
		}
		switch reason := l.Fitness.Reason(); {
		case reason == fitness.Fit, reason == fitness.Stopping, !l.leadsAny(): // a node that stops hands them over itself
			tried = time.Time{}
		case mutant.UnfitLeads && reason.Grade() < fitness.Barred:
		case time.Since(tried) > handOverInterval:
			tried = time.Now()
			hctx, cancel := context.WithTimeout(ctx, TransferTimeout)
			l.HandOver(hctx)
			cancel()
		}
	}
	return nil
}

// gaveUp reports whether a leadership has just ended by plan: by a transfer, a move or a split.
func (l *Keeper) gaveUp(id uint32) bool {
	s := l.Replicas.Get(id)
	return s == nil || l.Members.Table().ShardByID(id) == nil || s.TransferredWithin(TransferTimeout)
}

// leadsAny reports whether this node leads a shard or the meta group.
func (l *Keeper) leadsAny() bool {
	return len(l.Replicas.LedShards()) > 0 || l.Replicas.Probe(placement.MetaShard).Leader == l.Members.ID
}

// FindLeaders looks for the unknown leaders of shards that this node has no working replica of, until ctx ends. The
// commands of clients would find them. But no client may come before the node is ready, and it is not ready before
// it knows all leaders.
func (l *Keeper) FindLeaders(ctx context.Context) error {
	for tick.Sleep(ctx, tick.Until(findLeadersInterval)) {
		var unknown []uint32
		for _, s := range l.Members.Table().Shards() {
			r := l.Replicas.Get(s.ID)
			if leader, _ := l.Leaders.Get(s.ID); leader == "" && (r == nil || r.Halted() != nil) {
				unknown = append(unknown, s.ID)
			}
		}
		l.Caller.Calls.Resolve(ctx, leadercall.HintTimeout, unknown)
	}
	return nil
}

// handOverPause is the pause after which a failed transfer is tried again.
const handOverPause = 50 * time.Millisecond

// HandOver transfers the leadership of every shard that this node leads to another voter,
// all of them in parallel. It tries again what fails, until ctx ends.
func (l *Keeper) HandOver(ctx context.Context) {
	var wg sync.WaitGroup
	for id, s := range l.Replicas.All() {
		wg.Go(func() {
			for l.handOverShard(ctx, id, s) != nil {
				if !tick.Sleep(ctx, handOverPause) {
					return
				}
			}
		})
	}
	wg.Wait()
}

// handOverShard transfers the leadership of a shard, if this node has it and a better voter
// answers.
func (l *Keeper) handOverShard(ctx context.Context, id uint32, s *shard.Shard) error {
	st := s.Status()
	if st.Leader != l.Members.ID || len(st.Voters) < 2 || st.End != nil { // nobody calls a shard that was split
		return nil
	}
	heir := l.heir(ctx, id, st.Voters)
	if heir == "" {
		// No voter is fit. An unfit one accepts the leadership once it knows that this node is worse off.
		l.Fitness.Exchange(ctx, slices.DeleteFunc(slices.Clone(st.Voters), func(v string) bool { return !l.Fitness.Running(v) }))
		heir = l.heir(ctx, id, st.Voters)
	}
	if heir == "" {
		if l.Fitness.Reason().Grade() == fitness.Barred {
			l.Log.Warn("no other voter can take over a leadership", "shard", id)
		}
		return nil
	}
	err := s.Transfer(ctx, heir)
	if err != nil {
		l.Log.Warn("a leadership transfer failed", "shard", id, "to", heir[:8], "error", err)
	}
	return err
}

// heir returns the voter that should lead a shard after this node: of those that answer
// and accept it, the fittest. Of several, it is the preferred one if it has caught up, then such a one in the leader-locality, and otherwise the one with the longest log.
// It returns "" if there is none.
func (l *Keeper) heir(ctx context.Context, id uint32, voters []string) string {
	preferred := ""
	if s := l.Members.Table().ShardByID(id); s != nil {
		preferred = s.Preferred
	}
	cluster := l.Members.Table().Map()
	hasHome := cluster.Settings.LeaderLocality != ""
	own := l.Fitness.Report()
	best, last, grade := "", uint64(0), fitness.Barred
	for _, v := range slices.Sorted(slices.Values(voters)) {
		if m, ok := l.Members.Gossip.Lookup(v); v == l.Members.ID || ok && m.Meta.Draining {
			continue
		}
		its := l.Fitness.ReasonOf(v).Grade()
		if own.Faults[v] != fitness.Fit {
			its = max(its, fitness.Impaired) // it may not know yet
		}
		wouldReturn := own.Reason.Grade() < fitness.Barred && l.Fitness.MovesAway(id, v)
		if slices.Contains(own.Down, v) || its >= own.Reason.Grade() || wouldReturn {
			continue
		}
		pctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
		p, err := l.Delivery.Probe(pctx, v, id)
		cancel()
		switch {
		case v == preferred:
			p.LastIndex += placement.TransferWithin
		case hasHome && placement.AtHome(cluster, v):
			p.LastIndex += placement.TransferWithin / 2
		}
		better := its < grade || its == grade && p.LastIndex > last
		if err == nil && p.Hosted && !p.Halted && !p.Draining && better {
			best, last, grade = v, p.LastIndex, its
		}
	}
	return best
}
