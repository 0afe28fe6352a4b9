package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/placement"
)

// A node that loses its directory comes back with a new ID under its old address. The map then has two nodes with
// that address. The earlier one is the predecessor of the later one.

// successionInterval is the time between two attempts to replace a predecessor.
const successionInterval = time.Second

// predecessors returns the nodes that had the peer address of node id before it joined, also the removed ones.
func predecessors(m *placement.Map, id string) (all []*placement.Node) {
	self := m.Node(id)
	for i := range m.Nodes {
		if n := &m.Nodes[i]; self != nil && n.PeerAddr == self.PeerAddr && n.Joined < self.Joined {
			all = append(all, n)
		}
	}
	return all
}

// counts reports whether a shard counts on the replica of node id. Without a leader, only the map can tell.
func counts(m *placement.Map, s *admin.ShardStatus, id string) bool {
	placed := m.Shard(s.ID)
	return placed != nil && placed.HasReplica(id) || slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return r.Node == id && r.Voter })
}

// lostCopy returns why a shard has not made up for the replicas of the predecessors of this node, or "".
func lostCopy(m *placement.Map, s *admin.ShardStatus, ms *members) string {
	for _, old := range predecessors(m, ms.id) {
		if longAgo := ms.restarted && old.State == placement.Removed; longAgo || ms.moved {
			continue
		}
		_, voters := votersWithout(s, ms.id)
		switch needed := counts(m, s, old.ID); {
		case needed && old.State == placement.Active:
			return fmt.Sprintf("it lacks the copy of node %.8s, which had this address; millrace status names the next step", old.ID)
		case needed, s.Leader != "" && voters < m.RequiredVoters(s.ID):
			return fmt.Sprintf("the copy of node %.8s, which had this address, is being replaced", old.ID)
		}
	}
	return ""
}

// irreplaceable returns why the node old must not be replaced without a person, or "".
func irreplaceable(m *placement.Map, shards []admin.ShardStatus, old string) string {
	for i := range shards {
		switch s := &shards[i]; {
		case slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return r.Node == old && r.Reached }):
			return "it still answers"
		case counts(m, s, old) && !s.Survives(old):
			return s.Name() + " has no healthy majority without it"
		}
	}
	return ""
}

// succession does the work of Config.AutoReplace.
type succession struct{ health *health }

// run replaces this node's predecessors, and returns when it has none left or ctx ends.
func (s succession) run(ctx context.Context) error {
	ms, warned := s.health.members, ""
	for tick.Sleep(ctx, successionInterval) {
		m := ms.maps.Table().Map()
		if self := m.Node(ms.id); self == nil || self.PeerAddr != ms.addrs.Peer {
			continue
		}
		waiting := slices.DeleteFunc(predecessors(m, ms.id), func(n *placement.Node) bool {
			return n.State == placement.Leaving || n.State == placement.Removed
		})
		// A node with data may have been given the address of one that merely starts later.
		if len(waiting) == 0 || ms.moved {
			return nil
		}
		if err := s.replace(ctx, m, waiting[0].ID); err == nil {
			ms.log.Warn("this node replaces the one that had its address", "old", waiting[0].ID[:8])
		} else if err.Error() != warned && ctx.Err() == nil {
			warned = err.Error()
			ms.log.Warn("this node cannot replace the one that had its address yet", "old", waiting[0].ID[:8], "error", err)
		}
	}
	return nil
}

func (s succession) replace(ctx context.Context, m *placement.Map, old string) error {
	st, self := s.health.statusInTime(ctx), s.health.members.id
	if why := irreplaceable(m, st.Shards, old); why != "" {
		return fmt.Errorf("%w: %s", ErrUnsafe, why)
	}
	// "1" accepts fewer nodes than replicas, because there are as many as before the loss.
	leave := []string{"NODE.LEAVE", old, "1"}
	if unfitHeirs(st, old, self) == "" { // otherwise, as in another zone, the controller places the replicas
		leave = append(leave, self)
	}
	return s.health.shards.changeMap(ctx, leave...)
}
