package node

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"millrace/internal/base/mutant"
	"millrace/internal/base/tick"
	"millrace/node/internal/fitness"
	"millrace/node/internal/locality"
	"millrace/node/placement"
	"millrace/shard"
)

const (
	// leadershipsInterval is the time between two checks whether this node should lead nothing.
	leadershipsInterval = time.Second / 2
	// handOverInterval is the time between two attempts to hand over leaderships, so that a shard
	// without another healthy replica is not disturbed all the time.
	handOverInterval = 5 * time.Second
	// findLeadersInterval is the time between two searches for leaders.
	findLeadersInterval = time.Second / 2
)

// leaderships gives away the leaderships that this node should not have, and finds the leaders that it does not know.
type leaderships struct {
	log      *slog.Logger
	members  *members
	replicas *replicas
	leaders  *placement.Leaders
	caller   *leaderCaller
	delivery *delivery
	fitness  *fitnessWatch
}

// watch hands over the leaderships that this node has but should not have, until ctx
// ends. Some may come later, because an unfit node can still win an election.
func (l *leaderships) watch(ctx context.Context) error {
	var tried time.Time
	var led []uint32
	for tick.Sleep(ctx, tick.Until(leadershipsInterval)) {
		before := led
		led = l.replicas.ledShards()
		if slices.ContainsFunc(before, func(id uint32) bool { return !slices.Contains(led, id) && !l.gaveUp(id) }) {
			l.fitness.steppedDown()
		}
		switch reason := l.fitness.reason(); {
		case reason == fitness.Fit, reason == fitness.Stopping, !l.leadsAny(): // a node that stops hands them over itself
			tried = time.Time{}
		case mutant.UnfitLeads && reason.Grade() < fitness.Barred:
		case time.Since(tried) > handOverInterval:
			tried = time.Now()
			hctx, cancel := context.WithTimeout(ctx, transferTimeout)
			l.handOver(hctx)
			cancel()
		}
	}
	return nil
}

// gaveUp reports whether a leadership has just ended by plan: by a transfer, a move or a split.
func (l *leaderships) gaveUp(id uint32) bool {
	s := l.replicas.get(id)
	return s == nil || l.members.maps.Table().ShardByID(id) == nil || s.TransferredWithin(transferTimeout)
}

// leadsAny reports whether this node leads a shard or the meta group.
func (l *leaderships) leadsAny() bool {
	return len(l.replicas.ledShards()) > 0 || l.replicas.Probe(placement.MetaShard).Leader == l.members.id
}

// findLeaders looks for the unknown leaders of shards that this node has no working replica of, until ctx ends. The
// commands of clients would find them. But no client may come before the node is ready, and it is not ready before
// it knows all leaders.
func (l *leaderships) findLeaders(ctx context.Context) error {
	for tick.Sleep(ctx, tick.Until(findLeadersInterval)) {
		var unknown []uint32
		for _, s := range l.members.maps.Table().Shards() {
			r := l.replicas.get(s.ID)
			if leader, _ := l.leaders.Get(s.ID); leader == "" && (r == nil || r.Halted() != nil) {
				unknown = append(unknown, s.ID)
			}
		}
		l.caller.calls.Resolve(ctx, leaderHintTimeout, unknown)
	}
	return nil
}

// handOverPause is the pause after which a failed transfer is tried again.
const handOverPause = 50 * time.Millisecond

// handOver transfers the leadership of every shard that this node leads to another voter,
// all of them in parallel. It tries again what fails, until ctx ends.
func (l *leaderships) handOver(ctx context.Context) {
	var wg sync.WaitGroup
	for id, s := range l.replicas.all() {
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
func (l *leaderships) handOverShard(ctx context.Context, id uint32, s *shard.Shard) error {
	st := s.Status()
	if st.Leader != l.members.id || len(st.Voters) < 2 || st.End != nil { // nobody calls a shard that was split
		return nil
	}
	heir := l.heir(ctx, id, st.Voters)
	if heir == "" {
		// No voter is fit. An unfit one accepts the leadership once it knows that this node is worse off.
		l.fitness.exchange(ctx, slices.DeleteFunc(slices.Clone(st.Voters), func(v string) bool { return !l.fitness.running(v) }))
		heir = l.heir(ctx, id, st.Voters)
	}
	if heir == "" {
		if l.fitness.reason().Grade() == fitness.Barred {
			l.log.Warn("no other voter can take over a leadership", "shard", id)
		}
		return nil
	}
	err := s.Transfer(ctx, heir)
	if err != nil {
		l.log.Warn("a leadership transfer failed", "shard", id, "to", heir[:8], "error", err)
	}
	return err
}

// heir returns the voter that should lead a shard after this node: of those that answer
// and accept it, the fittest. Of several, it is the preferred one if it has caught up, then such a one in the leader-locality, and otherwise the one with the longest log.
// It returns "" if there is none.
func (l *leaderships) heir(ctx context.Context, id uint32, voters []string) string {
	preferred := ""
	if s := l.members.maps.Table().ShardByID(id); s != nil {
		preferred = s.Preferred
	}
	cluster := l.members.maps.Table().Map()
	hasHome := locality.OfLeaders(cluster.Settings) != ""
	own := l.fitness.report()
	best, last, grade := "", uint64(0), fitness.Barred
	for _, v := range slices.Sorted(slices.Values(voters)) {
		if m, ok := l.members.gossip.Lookup(v); v == l.members.id || ok && m.Meta.Draining {
			continue
		}
		its := l.fitness.reasonOf(v).Grade()
		if own.Faults[v] != fitness.Fit {
			its = max(its, fitness.Impaired) // it may not know yet
		}
		wouldReturn := own.Reason.Grade() < fitness.Barred && l.fitness.movesAway(id, v)
		if slices.Contains(own.Down, v) || its >= own.Reason.Grade() || wouldReturn {
			continue
		}
		pctx, cancel := context.WithTimeout(ctx, probeTimeout)
		p, err := l.delivery.Probe(pctx, v, id)
		cancel()
		switch {
		case v == preferred:
			p.LastIndex += placement.TransferWithin
		case hasHome && atHome(cluster, v):
			p.LastIndex += placement.TransferWithin / 2
		}
		better := its < grade || its == grade && p.LastIndex > last
		if err == nil && p.Hosted && !p.Halted && !p.Draining && better {
			best, last, grade = v, p.LastIndex, its
		}
	}
	return best
}
