package placement

import (
	"cmp"
	"slices"
	"strconv"
)

// planShard plans at most one step for a data shard. The order matters: the map follows
// the nodes that are there, then the Raft configuration follows the map, and only when
// both are at rest does the leadership move.
func (p *planner) planShard(s *Shard) {
	v := p.status(s.ID)
	switch {
	case v == nil:
	case p.succeed(s, &v.Status):
	case !s.Founded:
		p.propose(s.ID, "the shard has its first leader", "SHARD.FOUNDED", strconv.FormatUint(uint64(s.ID), 10))
	case p.fill(s):
	case p.trim(s, &v.Status):
	case p.vacate(s, &v.Status):
	case p.settle(s, v):
	case p.split(s, &v.Status):
	case p.autoSplit(s, &v.Status):
	case p.take(s, p.moves):
	case p.bringHome(s, v):
	case p.handOver(s):
	case p.evenLeaders(s, v):
	default:
		p.moveBack(s, v)
	}
}

// count adds a replica of s to those of node id, or takes it away if by is -1.
func (p *planner) count(s *Shard, id string, by int) {
	p.replicas[id] += by
	p.bytes[id] += int64(by) * p.size(s)
}

// setReplicas plans to place the shard's replicas on the nodes ids.
func (p *planner) setReplicas(s *Shard, ids []string, why string) {
	for _, id := range s.Replicas {
		p.count(s, id, -1)
	}
	for _, id := range ids {
		p.count(s, id, 1)
	}
	argv := []string{"SHARD.REPLICAS", strconv.FormatUint(uint64(s.ID), 10), strconv.FormatUint(s.Version, 10)}
	p.propose(s.ID, why, append(argv, ids...)...)
}

// fill adds replicas to a shard that has fewer than desired, as far as there are nodes.
// It does not choose a node that gossip does not reach.
func (p *planner) fill(s *Shard) bool {
	ids := slices.Clone(s.Replicas)
	for len(ids) < p.m.Settings.Replicas {
		id := p.leastLoaded(s, ids)
		if id == "" {
			break
		}
		ids = append(ids, id)
	}
	if len(ids) == len(s.Replicas) {
		return false
	}
	p.setReplicas(s, ids, "nodes for more replicas have joined")
	return true
}

// trim takes replicas from a shard that has more than desired. The leader stays, and of the others those
// that are healthy, in different places, and on nodes with few replicas.
func (p *planner) trim(s *Shard, st *ShardStatus) bool {
	if len(s.Replicas) <= p.m.Settings.Replicas {
		return false
	}
	rank := func(id string) int {
		o := st.Server(id)
		switch {
		case !p.active(id):
			return 3
		case o == nil || !o.Voter || !st.caughtUp(o, PromoteWithin):
			return 2
		case id != st.Leader:
			return 1
		}
		return 0
	}
	var ids []string
	for rest := s.Replicas; len(ids) < p.m.Settings.Replicas; {
		best := slices.MinFunc(rest, func(a, b string) int {
			return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(p.closeness(a, ids), p.closeness(b, ids)), cmp.Compare(p.replicas[a], p.replicas[b]))
		})
		ids, rest = append(ids, best), without(rest, best)
	}
	p.setReplicas(s, ids, "fewer replicas are wanted")
	return true
}

// leastLoaded returns the node that should get a replica of s beside those on others: one with room on its
// disk, of several the one that is the least close to them, then the one with the fewest replicas, then the fewest bytes, or the first to
// join. Nodes that have one, are drained or are not reached by gossip are left out. If no node remains, it
// returns "".
func (p *planner) leastLoaded(s *Shard, others []string) string {
	best := ""
	var least [4]int64
	for _, id := range p.nodes {
		if !p.mayGet(s, id) || slices.Contains(others, id) {
			continue
		}
		rank := [4]int64{0, int64(p.closeness(id, others)), int64(p.replicas[id]), p.bytes[id]}
		if !p.hasRoom(s, id) {
			rank[0] = 1
		}
		if best == "" || slices.Compare(rank[:], least[:]) < 0 {
			best, least = id, rank
		}
	}
	return best
}

// lacksCopies reports whether the shard has fewer replicas on active nodes than there could be.
// Such shards come before those that are only unevenly placed.
func (p *planner) lacksCopies(s *Shard) bool {
	copies := 0
	for _, id := range s.Replicas {
		if p.active(id) {
			copies++
		}
	}
	return copies < min(p.m.Settings.Replicas, len(p.nodes))
}

// vacate replaces one replica on a node that is leaving or dead, or that went away before the replica had
// a vote. A second one has to wait until the first has been replaced, so that a shard has at most one new
// replica at a time. A silent one comes first, because until it has gone the majority needs every other voter.
func (p *planner) vacate(s *Shard, st *ShardStatus) bool {
	settled := p.m.isSettled(s, st)
	for _, id := range st.silentFirst(s.Replicas) {
		i, old := slices.Index(s.Replicas, id), st.Server(id)
		voter := old != nil && old.Voter
		stranded := !voter && p.w.Away[id]
		if p.active(id) && !stranded || voter && !settled {
			continue
		}
		why := "node " + shortID(id) + " is " + p.stateOf(id)
		if stranded {
			why = "node " + shortID(id) + " is away, and its new replica has no vote yet"
		}
		ids := slices.Clone(s.Replicas)
		if heir := p.heir(s, st, id); heir != "" {
			ids[i] = heir
			p.setReplicas(s, ids, why)
			return true
		}
		// The shard may have one replica less only if no other active node exists. A node
		// that is merely unreachable at the moment is waited for.
		if n := p.m.Node(id); n != nil && (n.State == Active || n.State == Dead) {
			continue // it may come back
		}
		ids = slices.Delete(ids, i, i+1)
		outside := slices.ContainsFunc(p.nodes, func(a string) bool { return !slices.Contains(ids, a) })
		if !outside && slices.ContainsFunc(ids, p.active) {
			p.setReplicas(s, ids, why+", and no other node can take its replica")
			return true
		}
	}
	return false
}

// heir returns the node that takes over the replica of the shard on the node leaves: one that still has its data, because the
// map did without it for a while, or else the least loaded one.
func (p *planner) heir(s *Shard, st *ShardStatus, leaves string) string {
	for i := range st.Servers {
		if o := &st.Servers[i]; o.Voter && !s.HasReplica(o.ID) && p.mayLead(o.ID) && p.w.Alive[o.ID] && st.caughtUp(o, PromoteWithin) {
			return o.ID
		}
	}
	return p.leastLoaded(s, without(s.Replicas, leaves))
}

// isSettled reports whether the shard's Raft configuration matches the map: every replica of the map is
// a member and votes, and there are no other members. If the cluster has too few nodes for all replicas,
// one of an even number may be without a vote.
func (m *Map) isSettled(s *Shard, st *ShardStatus) bool {
	followers := 0
	for i := range st.Servers {
		if !s.HasReplica(st.Servers[i].ID) {
			return false
		}
		if !st.Servers[i].Voter {
			followers++
		}
	}
	waiting := followers == 1 && len(s.Replicas)%2 == 0 && len(s.Replicas) < m.Settings.Replicas
	return len(st.Servers) == len(s.Replicas) && (followers == 0 || waiting)
}

// mayVote reports whether one more replica of a shard may get a vote. An even number of voters survives
// no more failures than the odd number below it, and has one more node that can fail. So the number is
// even only for a moment, because another replica is ready to vote or a voter will be removed; or for
// good, if an even number of replicas is desired.
func (p *planner) mayVote(s *Shard, st *ShardStatus) bool {
	voters, surplus, ready := 0, 0, 0
	for i := range st.Servers {
		switch o := &st.Servers[i]; {
		case o.Voter && s.HasReplica(o.ID):
			voters++
		case o.Voter:
			surplus++
		case st.caughtUp(o, PromoteWithin):
			ready++
		}
	}
	return surplus > 0 || voters%2 == 0 || ready > 1 || voters+1 == p.m.Settings.Replicas
}

// settle takes one step from the present Raft configuration towards the replicas of the
// map. A new replica is first a non-voter, then a voter; once all replicas of the map are
// voters, the other voters are removed one at a time. One that is silent goes just before the new one votes.
func (p *planner) settle(s *Shard, v *ShardView) bool {
	st := &v.Status
	before := len(p.steps)
	for i := range st.Servers {
		if o := &st.Servers[i]; !o.Voter && !s.HasReplica(o.ID) {
			p.member(StepRemove, s.ID, st, o.ID, "the map does not want this non-voter")
			return true
		}
	}
	for _, id := range s.Replicas {
		if st.Server(id) == nil && p.w.Alive[id] {
			p.member(StepAddNonvoter, s.ID, st, id, "the map wants a replica on this node")
			return true
		}
	}
	var surplus []string
	for i := range st.Servers {
		if o := &st.Servers[i]; !s.HasReplica(o.ID) {
			surplus = append(surplus, o.ID)
		}
	}
	all := true
	for _, id := range s.Replicas {
		if o := st.Server(id); o == nil || !o.Voter {
			all = false
			if st.caughtUp(o, PromoteWithin) && p.removeSilent(s.ID, v, surplus) {
				return true
			}
			if p.mayVote(s, st) && p.addVoter(s.ID, v, id, "the replica has caught up") {
				return true
			}
		}
	}
	if !all || len(surplus) == 0 {
		return false
	}
	heirs := s.Replicas
	if s.Preferred != "" {
		heirs = append([]string{s.Preferred}, heirs...)
	}
	p.removeVoter(s.ID, v, p.spare(st, surplus), heirs, "the map does not want this replica any more")
	return len(p.steps) > before
}

// unsettled reports whether the shard's replicas differ from the map, or its leader has
// not answered.
func (p *planner) unsettled(s *Shard) bool {
	v := p.status(s.ID)
	return v == nil || !s.Founded || !p.m.isSettled(s, &v.Status)
}

// evenLeaders moves the preference for a shard's leader to a node that leads at least two
// shards fewer, unless that node would become the busier one. Each move makes a difference smaller, so the moves come to an end.
func (p *planner) evenLeaders(s *Shard, v *ShardView) bool {
	st, best := &v.Status, p.bestLeader(s, v)
	if best == "" || best == s.Preferred {
		return false
	}
	why := "leaders are being spread evenly over the nodes"
	preferred := st.Server(s.Preferred)
	follows := preferred != nil && !preferred.Voter && p.m.isSettled(s, st) // it stays without a vote
	if s.Preferred == "" || !p.mayLead(s.Preferred) || follows {
		why = "the shard had no preferred leader that may lead"
	} else if p.preferred[s.Preferred] < p.preferred[best]+2 || s.Pinned || p.leavesHome(s.Preferred, best) || !p.mayEvenOut(s, v, best) {
		return false
	}
	p.prefer(s, best, why)
	return true
}

// bestLeader returns the healthy replica of s whose node leads the fewest shards, or "" if none is healthy.
// Those in the leader-locality come first.
func (p *planner) bestLeader(s *Shard, v *ShardView) string {
	best := ""
	for _, id := range s.Replicas {
		if !p.mayPrefer(v, id) || p.leavesHome(best, id) {
			continue
		}
		if best == "" || p.leavesHome(id, best) || p.preferred[id] < p.preferred[best] {
			best = id
		}
	}
	return best
}

// mayPrefer reports whether the leadership can go to the replica on node id.
func (p *planner) mayPrefer(v *ShardView, id string) bool {
	o := v.Status.Server(id)
	if !p.mayLead(id) || o == nil || !o.Voter || !v.Status.caughtUp(o, PromoteWithin) {
		return false
	}
	// With a leader-locality, a node that takes no leadership must not keep the preference from its neighbours.
	return p.m.Settings.LeaderLocality == "" || !o.Draining && p.w.Alive[id]
}

// prefer plans that node id should lead the shard.
func (p *planner) prefer(s *Shard, id, why string) {
	busy := p.busyOf(s)
	p.preferred[s.Preferred]--
	p.busy[s.Preferred] -= busy
	p.preferred[id]++
	p.busy[id] += busy
	p.propose(s.ID, why, "SHARD.PREFER", strconv.FormatUint(uint64(s.ID), 10), strconv.FormatUint(s.Version, 10), id)
}

// moveBack hands the leadership to the preferred replica once that replica has been caught
// up for a while. It waits while the leader copies the shard, because the next one would begin again.
func (p *planner) moveBack(s *Shard, v *ShardView) {
	id := s.Preferred
	if id == "" || id == v.Status.Leader || !v.PreferredSteady || !p.w.Alive[id] {
		return
	}
	copies := slices.ContainsFunc(v.Status.Servers, func(o Server) bool { return o.Snapshot != nil })
	if v.Status.CanTakeOver(id) && (!copies || !p.mayLead(v.Status.Leader)) {
		p.transfer(s.ID, v, id, "the preferred leader is healthy again")
	}
}
