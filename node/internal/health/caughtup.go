package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/node/internal/members"
	"millrace/node/placement"
)

// Bounds of the time between two checks of AwaitCatchUp.
const (
	minCatchUpPause = 100 * time.Millisecond
	maxCatchUpPause = 5 * time.Second
)

// catchUp remembers how far this node has come since the process started.
type catchUp struct {
	knewLeaders atomic.Bool               // it has known a leader of every shard at the same time, or has stopped waiting for that
	firstLeader atomic.Pointer[time.Time] // since when it knows the leaders of only some shards
	done        atomic.Bool               // the leaders have found its replicas up to date
	partly      atomic.Bool               // they have, except for shards that have long been without a leader
	asking      sync.Mutex                // held while the leaders are asked, because everybody may request /readyz
	current     map[uint32]bool           // guarded by asking; the shards that have once found this node up to date
	unledSince  map[uint32]time.Time      // guarded by asking; the shards that had no leader at the last question
}

// AwaitCatchUp checks the node until it has caught up or ctx ends, so that its readiness in a later outage does
// not depend on whether somebody has asked before. The pauses grow, because a catch-up can take hours.
func (h *Checker) AwaitCatchUp(ctx context.Context) error {
	for asked := 0; ; {
		if h.Ready() == nil {
			if h.askLeaders(ctx) == nil && h.HasCaughtUp() {
				return nil
			}
			asked++
		}
		if !tick.Sleep(ctx, min(time.Duration(1+asked/4)*minCatchUpPause, maxCatchUpPause)) {
			return nil
		}
	}
}

// HasCaughtUp reports whether the leaders have found all replicas of this node up to date. It asks nobody.
func (h *Checker) HasCaughtUp() bool { return h.catchUp.done.Load() }

// CaughtUp returns nil once the leaders of all shards have found this node's replicas up to date.
func (h *Checker) CaughtUp(ctx context.Context) error {
	if h.catchUp.partly.Load() { // AwaitCatchUp goes on asking, which takes longer than a probe may
		return nil
	}
	return h.askLeaders(ctx)
}

func (h *Checker) askLeaders(ctx context.Context) error {
	return h.catchUp.check(h.env.Members, func() []admin.ShardStatus {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		return h.env.Shards.ShardStatuses(ctx, h.env.Members.Table())
	})
}

// check returns why this node has not caught up yet, or nil. ask returns the shards as their leaders see them.
func (c *catchUp) check(ms *members.Roster, ask func() []admin.ShardStatus) error {
	if c.done.Load() {
		return nil
	}
	if !c.asking.TryLock() {
		return fmt.Errorf("%w: the leaders are being asked whether this node has caught up", ErrNotReady)
	}
	defer c.asking.Unlock()
	shards, m := ask(), ms.Table().Map()
	if len(shards) == 0 || m.Node(ms.ID) == nil {
		return fmt.Errorf("%w: the node is in no cluster yet", ErrNotReady)
	}
	c.noteUnled(shards)
	why := c.lacks(ms, shards)
	c.partly.Store(why == "")
	if why != "" {
		return fmt.Errorf("%w: %s", ErrNotReady, why)
	}
	c.done.Store(!slices.ContainsFunc(shards, func(s admin.ShardStatus) bool { return !c.current[s.ID] }))
	return nil
}

// lacks returns why the next node must not stop yet, or "". It passes over a shard that has long been without a leader.
func (c *catchUp) lacks(ms *members.Roster, shards []admin.ShardStatus) string {
	if ms.OldAddress.Load() { // the next node might have to hand its shards to this one
		return "other nodes do not reach this one under its name yet"
	}
	current := make(map[uint32]bool)
	for i := range shards {
		s := &shards[i]
		m := ms.Table().Map()
		lost, late := lostCopy(m, s, ms), behind(s, ms.ID)
		if !ms.Restarted {
			late = cmp.Or(late, lacksCopies(m, s))
		}
		current[s.ID] = c.current[s.ID] || lost == "" && late == ""
		givenUp := lost == "" && ms.Restarted && s.Leader == "" && time.Since(c.unledSince[s.ID]) >= leaderPatience
		if !current[s.ID] && !givenUp {
			return s.Name() + ": " + cmp.Or(lost, late)
		}
	}
	c.current = current
	return ""
}

func (c *catchUp) noteUnled(shards []admin.ShardStatus) {
	since := make(map[uint32]time.Time)
	for i := range shards {
		if s := &shards[i]; s.Leader == "" {
			since[s.ID] = cmp.Or(c.unledSince[s.ID], time.Now())
		}
	}
	c.unledSince = since
}

// lacksCopies returns why a shard has yet to get the copies for which there are nodes, or "". After a restore,
// one node has the only copy, so it must not be stopped as soon as the others have joined.
func lacksCopies(m *placement.Map, s *admin.ShardStatus) string {
	placed := m.Shard(s.ID)
	if placed == nil || m.Settings.MovesPaused {
		return ""
	}
	_, voters := VotersWithout(s, "")
	if len(placed.Replicas) < min(m.Settings.Replicas, len(m.Active())) || voters < m.RequiredVoters(s.ID) {
		return "it does not have all its copies yet"
	}
	return ""
}

// behind returns why a shard cannot count on its replica on node id, or "" if it can or has none there.
func behind(s *admin.ShardStatus, id string) string {
	if s.Leader == "" {
		return "no leader answers"
	}
	for _, r := range s.Replicas {
		switch {
		case r.Node != id:
		case r.Halted:
			return "the replica on this node has halted"
		case !r.Reached:
			return "the leader does not reach this node"
		case !r.Healthy():
			return fmt.Sprintf("the replica on this node is %d records behind", r.Lag)
		}
	}
	return ""
}
