package shard

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/tick"
)

const (
	// foundingSlack is added to the time-outs of a replica that founds a shard and calls its
	// first election. Raft looks at its timer at once when a time-out becomes shorter.
	foundingSlack = time.Millisecond
	// foundingPoll is the time between two questions whether a founder has opened its replica.
	foundingPoll = 20 * time.Millisecond
)

// callsElection reports whether this replica, which has just written the shard's first record,
// calls the first election. That is the first founder, which the map prefers as the leader.
func (c *Config) callsElection() bool { return c.Founders[0] == c.NodeID }

// elect calls the first election of the shard as soon as all founders have opened their
// replicas. Without it, each founder would wait one to two heartbeat time-outs for a leader
// that nobody has elected yet. The election itself is an ordinary one, with pre-votes. If a
// founder does not open its replica in time, elect does nothing, and Raft's own timer decides.
func (s *supervisor) elect(ctx context.Context, inst *instance) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Timing.Heartbeat)
	defer cancel()
	for _, id := range s.cfg.Founders {
		if id != s.cfg.NodeID && !s.opened(ctx, id) {
			return
		}
	}
	s.hurry(inst)
}

// hurry makes an instance with slackened time-outs stand for election now, unless it has heard of a leader.
func (s *supervisor) hurry(inst *instance) {
	rc := inst.raft.ReloadableConfig()
	rc.HeartbeatTimeout, rc.ElectionTimeout = s.cfg.Timing.Heartbeat, s.cfg.Timing.Heartbeat
	if err := inst.raft.ReloadConfig(rc); err != nil {
		s.cfg.Logger.Warn("the first election waits for its time-out", "shard", s.cfg.ID, "error", err)
	}
}

// opened waits until a founder has opened its replica, and returns false if ctx ends before.
func (s *supervisor) opened(ctx context.Context, id string) bool {
	for {
		if p, err := s.cfg.Prober.Probe(ctx, id, s.cfg.ID); err == nil && p.Hosted {
			return true
		}
		if !tick.Sleep(ctx, foundingPoll) {
			return false
		}
	}
}

// slacken lengthens the time-outs that hurry shortens.
func slacken(c *raft.Config) {
	c.HeartbeatTimeout += foundingSlack
	c.ElectionTimeout += foundingSlack
}
