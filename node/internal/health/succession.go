package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/node/internal/members"
	"millrace/node/internal/membership"
	"millrace/node/internal/ownaudit"
	"millrace/node/placement"
)

// A node that loses its directory comes back with a new ID under its old address, and the directory may come back too. The map
// then has several nodes with that address. The one that runs has displaced the others.

// successionInterval is the time between two attempts to replace a displaced node.
const successionInterval = time.Second

// displaced returns the other nodes that have the peer address of this one, also the removed ones.
func displaced(m *placement.Map, ms *members.Roster) (all []*placement.Node) {
	self := m.Node(ms.ID)
	for i := range m.Nodes {
		n := &m.Nodes[i]
		// A directory that has just moved may have been given the address of a node that merely starts later.
		taken := self != nil && n != self && n.PeerAddr == self.PeerAddr && !ms.Moved
		if membership.Judge(membership.Facts{AddressTaken: taken}) == membership.Lost {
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

// lostCopy returns why a shard has not made up for the replicas of the nodes that this one has displaced, or "".
func lostCopy(m *placement.Map, s *admin.ShardStatus, ms *members.Roster) string {
	for _, r := range s.Replicas {
		if m.Node(r.Node) == nil { // it may be one that has taken this node's place meanwhile
			return fmt.Sprintf("this node's map lacks node %.8s", r.Node)
		}
	}
	for _, old := range displaced(m, ms) {
		if longAgo := ms.Restarted && old.State == placement.Removed && !isNextVoter(m, s, ms.ID); longAgo {
			continue
		}
		_, voters := VotersWithout(s, ms.ID)
		switch needed := counts(m, s, old.ID); {
		case needed && old.State == placement.Active:
			return fmt.Sprintf("it lacks the copy of node %.8s, which had this address; millrace status names the next step", old.ID)
		case needed, s.Leader != "" && voters < m.RequiredVoters(s.ID):
			return fmt.Sprintf("the copy of node %.8s, which had this address, is being replaced", old.ID)
		}
	}
	return ""
}

// isNextVoter reports whether s lacks only the vote of node id, and is about to get it. A displaced node may be removed a step before that.
// Other votes can be hours away, because they wait for a copy, a pause or another node. The copy of the map is small, and never paused.
func isNextVoter(m *placement.Map, s *admin.ShardStatus, id string) bool {
	awaitsVote := slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool {
		return r.Node == id && !r.Voter && (s.ID == placement.MetaShard || hasCopy(&r))
	})
	_, voters := VotersWithout(s, "")
	return awaitsVote && m.Node(id).State == placement.Active && voters+1 == m.RequiredVoters(s.ID)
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

// Succession replaces the nodes that this one has displaced.
type Succession struct {
	Health *Checker
	Audit  *ownaudit.Log
	All    bool // the setting auto-replace
}

// mayReplace reports whether this node may replace old without a person. Without auto-replace, it only clears up after a
// start on an empty directory that was taken back.
func (s Succession) mayReplace(m *placement.Map, old *placement.Node) bool {
	if old.State == placement.Leaving || old.State == placement.Removed {
		return false
	}
	self := m.Node(s.Health.env.Members.ID)
	cameLater := self.State == placement.Active && old.Joined > self.Joined
	holdsData := slices.ContainsFunc(m.Shards, func(shard placement.Shard) bool { return shard.ShouldHost(old.ID) })
	isLeftover := cameLater && !holdsData
	return s.All || isLeftover
}

// Run replaces the nodes that this one has displaced, and returns when there are none left or ctx ends.
func (s Succession) Run(ctx context.Context) error {
	ms, warned := s.Health.env.Members, ""
	for tick.Sleep(ctx, successionInterval) {
		current := s.Health.env.Logs.MapConfirmed() // before the map is read: a directory that returns has one from before its absence
		m := ms.Table().Map()
		if self := m.Node(ms.ID); !current || self == nil || self.PeerAddr != ms.Addrs.Peer {
			continue
		}
		waiting := slices.DeleteFunc(displaced(m, ms), func(n *placement.Node) bool { return !s.mayReplace(m, n) })
		if len(waiting) == 0 {
			return nil
		}
		if err := s.replace(ctx, m, waiting[0].ID); err == nil {
			ms.Log.Warn("this node replaces the one that had its address", "old", waiting[0].ID[:8])
		} else if err.Error() != warned && ctx.Err() == nil {
			warned = err.Error()
			ms.Log.Warn("this node cannot replace the one that had its address yet", "old", waiting[0].ID[:8], "error", err)
		}
	}
	return nil
}

func (s Succession) replace(ctx context.Context, m *placement.Map, old string) error {
	st, self := s.Health.StatusInTime(ctx), s.Health.env.Members.ID
	if why := irreplaceable(m, st.Shards, old); why != "" {
		return fmt.Errorf("%w: %s", admin.ErrUnsafe, why)
	}
	if returned := s.Health.env.Members.Restarted && m.Node(self).State == placement.Leaving; returned { // old had begun to replace it
		if err := s.Health.env.Shards.ChangeMap(ctx, "NODE.STATE", self, placement.Active.String()); err != nil {
			return err
		}
		st = s.Health.StatusInTime(ctx)
	}
	// "1" accepts fewer nodes than replicas, because there are as many as before the loss.
	leave := []string{"NODE.LEAVE", old, "1"}
	if UnfitHeirs(st, old, self) == "" { // otherwise, as in another zone, the controller places the replicas
		leave = append(leave, self)
	}
	return s.Audit.Replacement(ctx, old, self, func() error { return s.Health.env.Shards.ChangeMap(ctx, leave...) })
}
