package placement

import (
	"slices"
	"strconv"

	"millrace/internal/base/level"
)

// planMeta plans at most one step for the meta group: it creates the shards once enough
// nodes have joined, and otherwise adjusts the members of the meta group.
func (p *planner) planMeta() {
	v := p.status(MetaShard)
	// The founders of the shards need the map to open their replicas, so they get it first.
	// Otherwise the shards would have no majority yet, and their first elections would fail.
	if v != nil && len(p.m.Shards) == 0 && p.addNewcomers(&v.Status) || p.createShards() || v == nil {
		return
	}
	switch st := &v.Status; {
	case p.removeStrangers(st):
	case p.finishLeaving(st):
	case p.undrain():
	case p.revive():
	case p.declareDead():
	case p.removeDead(st):
	case p.addNewcomers(st):
	default:
		p.adjustVoters(v)
	}
}

// createShards plans SHARDS.CREATE once the expected number of nodes has joined.
func (p *planner) createShards() bool {
	if len(p.m.Shards) > 0 || len(p.nodes) < p.m.Settings.Expect {
		return false
	}
	p.propose(MetaShard, "the expected nodes have joined",
		"SHARDS.CREATE", strconv.FormatUint(p.m.Version, 10))
	return true
}

// removeStrangers takes a non-voter out of the meta group that is removed or not in the
// map.
func (p *planner) removeStrangers(st *ShardStatus) bool {
	for i := range st.Servers {
		s := &st.Servers[i]
		if n := p.m.Node(s.ID); !s.Voter && (n == nil || n.State == Removed) {
			p.member(StepRemove, MetaShard, st, s.ID, "it is not a node of the cluster")
			return true
		}
	}
	return false
}

// finishLeaving marks a leaving node as removed once gossip does not reach it any more,
// it has no vote in the meta group and does not answer there either, and it holds no replica of a
// data shard.
func (p *planner) finishLeaving(st *ShardStatus) bool {
	for _, id := range p.m.joined(func(n *Node) bool { return n.State == Leaving && !p.w.Alive[n.ID] }) {
		if s := st.Server(id); (s == nil || !s.Voter && !s.Answered) && p.holdsNothing(id) {
			p.changeNode(id, Leaving, Removed, "the node was leaving and is gone")
			return true
		}
	}
	return false
}

// changeNode plans to change the state of a node, unless it is in another state than from by then.
// Versions without level 2 do not know that condition.
func (p *planner) changeNode(id string, from, to NodeState, why string) {
	if p.m.Level < level.Operations {
		p.propose(MetaShard, why, "NODE.STATE", id, to.String())
		return
	}
	p.propose(MetaShard, why, "NODE.CHANGE", id, from.String(), to.String())
}

// undrain ends the drain of a node whose time is over.
func (p *planner) undrain() bool {
	for _, id := range p.m.joined(func(n *Node) bool { return n.DrainedUntilMS > 0 && p.w.NowMS >= n.DrainedUntilMS }) {
		p.propose(MetaShard, "the time of its drain is over", "NODE.UNDRAIN", id, strconv.FormatUint(p.m.Node(id).DrainedUntilMS, 10))
		return true
	}
	return false
}

// revive makes a dead node that has come back an active one.
func (p *planner) revive() bool {
	for _, id := range p.m.joined(func(n *Node) bool { return n.State == Dead && p.w.Alive[n.ID] }) {
		p.changeNode(id, Dead, Active, "the node has come back")
		return true
	}
	return false
}

// replacing reports whether a dead node still has a replica that another node can take over. The
// replicas of a shard without a leader wait until it has one, and the next dead node does not wait for
// them.
func (p *planner) replacing() bool {
	return slices.ContainsFunc(p.m.Shards, func(s Shard) bool {
		return p.status(s.ID) != nil && slices.ContainsFunc(p.m.Nodes, func(n Node) bool {
			return n.State == Dead && s.ShouldHost(n.ID)
		})
	})
}

// declareDead declares a silent node dead, one after the other. If half of the nodes are silent, the network is a likelier
// cause than the nodes, and nothing is done.
func (p *planner) declareDead() bool {
	silent := p.m.joined(func(n *Node) bool { return n.State == Active && p.w.Silent[n.ID] && !p.w.Alive[n.ID] })
	if 2*len(silent) >= len(p.nodes) || p.replacing() {
		return false
	}
	for _, id := range silent {
		if p.m.keepsWaiting(p.m.Node(id)) == "" {
			p.propose(MetaShard, "the node has been silent for long", "NODE.DEAD", id)
			return true
		}
	}
	return false
}

// removeDead takes a dead non-voter out of the meta group. addNewcomers adds it again when it comes back.
// adjustVoters removes dead voters.
func (p *planner) removeDead(st *ShardStatus) bool {
	for i := range st.Servers {
		s := &st.Servers[i]
		if n := p.m.Node(s.ID); !s.Voter && n != nil && n.State == Dead && !p.w.Alive[s.ID] {
			p.member(StepRemove, MetaShard, st, s.ID, "the node is dead")
			return true
		}
	}
	return false
}

// addNewcomers makes a node that has joined a non-voter of the meta group, so that it
// receives the map. Every node keeps the map.
func (p *planner) addNewcomers(st *ShardStatus) bool {
	for _, id := range p.m.joined(func(n *Node) bool { return n.State != Removed }) {
		if st.Server(id) == nil && p.w.Alive[id] {
			p.member(StepAddNonvoter, MetaShard, st, id, "every node keeps the map")
			return true
		}
	}
	return false
}

// adjustVoters brings the meta group closer to an odd number of voters, all on active
// nodes: 1, 3 or 5, as far as the cluster has nodes. An even number would survive no more
// failures than the odd number below it.
func (p *planner) adjustVoters(v *ShardView) {
	st := &v.Status
	var good, bad []string // voters to keep, and voters to remove
	for i := range st.Servers {
		switch s := &st.Servers[i]; {
		case s.Voter && p.active(s.ID):
			good = append(good, s.ID)
		case s.Voter:
			bad = append(bad, s.ID)
		}
	}
	bad = st.silentFirst(bad)
	target := p.m.metaVoters()
	all, healthy := st.voters("")
	switch {
	case len(good) < target:
		var ready []string
		hope := false // another node may become a voter soon
		for _, id := range p.nodes {
			s := st.Server(id)
			if s != nil && s.Voter {
				continue
			}
			hope = hope || !p.w.Away[id]
			if s != nil && st.caughtUp(s, PromoteWithin) {
				ready = append(ready, id)
			}
		}
		if len(ready) > 0 && p.removeSilent(MetaShard, v, bad) {
			return
		}
		if healthy == all { // otherwise the majority may need the next voter, so the newest node comes last
			slices.SortStableFunc(ready, func(a, b string) int { return p.closeness(a, good) - p.closeness(b, good) })
		}
		// The number may become even only if the next step makes it odd again: another
		// node is ready to become a voter, or a voter will be removed.
		if len(ready) >= 2 || len(ready) == 1 && (len(bad) > 0 || len(good)%2 == 0) {
			p.addVoter(MetaShard, v, ready[0], "the meta group needs "+strconv.Itoa(target)+" voters")
		} else if len(bad) > 0 && !hope {
			// The node is about to be stopped. Its vote would then count against a majority.
			p.removeVoter(MetaShard, v, bad[0], good, "the voter is "+p.stateOf(bad[0])+", and no other node can take its place")
		}
	case len(bad) > 0:
		p.removeVoter(MetaShard, v, bad[0], good, "the voter is "+p.stateOf(bad[0]))
	case len(good) > target:
		surplus := good
		if healthy == all {
			surplus = p.closest(good)
		}
		p.removeVoter(MetaShard, v, p.spare(st, surplus), good, "the meta group needs an odd number of voters; the node becomes a non-voter")
	case healthy == all:
		p.spreadVoters(v, good)
	}
}

// holdsNothing reports whether the map assigns no replica to id, and the leader of every
// shard reports a configuration without it. As long as id is in a configuration, its
// vote may be needed to elect a leader.
func (p *planner) holdsNothing(id string) bool {
	if slices.ContainsFunc(p.m.Ended, func(e Ended) bool { return slices.Contains(e.Replicas, id) }) {
		return false
	}
	return !slices.ContainsFunc(p.m.Shards, func(s Shard) bool {
		v := p.status(s.ID)
		return s.ShouldHost(id) || v == nil || v.Status.Server(id) != nil
	})
}
