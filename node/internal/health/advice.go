package health

import (
	"fmt"
	"slices"
	"strings"

	"millrace/admin"
	"millrace/node/placement"
)

// advisor reports the nodes that are silent, lack replicas or leave. A node is one cause, so it gets one
// problem and one remedy, however many shards it affects. A remedy names only a command that the cluster accepts now.
type advisor struct {
	st    *admin.Status
	table *placement.Table
	nodes map[string]*attendance // of each node of the status
	unled bool                   // a shard or the meta group has no leader
}

// attendance tells how a node takes part in the shards that have a leader.
type attendance struct {
	alive   bool     // gossip reaches it
	answers bool     // at least one of its replicas has answered
	silent  []string // the names of the shards whose voter on it has not answered
	lacking []string // of those whose replica on it is no member yet, or is silent and has no vote
	unvoted []string // of those that lack voters, and whose replica on it answers and is to get a vote
	members int      // the number of its replicas, with that of the meta group
}

// down reports whether nothing answers on the node. Gossip misses a node only seconds after its end.
func (a *attendance) down() bool { return a != nil && !a.answers && (!a.alive || a.members > 0) }

// wantedNodes returns the nodes that should have a replica of a shard.
func wantedNodes(t *placement.Table, shard uint32) []string {
	return slices.DeleteFunc(slices.Clone(t.Replicas(shard)), func(id string) bool { return t.Node(id).State == placement.Dead })
}

func newAdvisor(st *admin.Status, t *placement.Table) *advisor {
	a := &advisor{st: st, table: t, nodes: make(map[string]*attendance)}
	for i := range st.Nodes {
		a.nodes[st.Nodes[i].ID] = &attendance{alive: st.Nodes[i].Alive}
	}
	for i := range st.Shards {
		if st.Shards[i].Leader == "" {
			a.unled = true
		} else {
			a.count(&st.Shards[i])
		}
	}
	return a
}

// count adds a shard to the attendance of its nodes.
func (a *advisor) count(s *admin.ShardStatus) {
	for _, r := range s.Replicas {
		at := a.nodes[r.Node]
		if at == nil {
			continue
		}
		at.members++
		switch {
		case r.Reached || r.Halted:
			at.answers = true
		case r.Voter:
			at.silent = append(at.silent, s.Name())
		default:
			at.lacking = append(at.lacking, s.Name())
		}
	}
	for _, id := range a.nextVoters(s) {
		a.nodes[id].unvoted = append(a.nodes[id].unvoted, s.Name())
	}
	for _, id := range wantedNodes(a.table, s.ID) {
		if at := a.nodes[id]; at != nil && !s.Has(id) {
			at.lacking = append(at.lacking, s.Name())
		}
	}
}

// nextVoters returns the active nodes whose replicas of s answer and wait for a vote, if s has too few voters.
func (a *advisor) nextVoters(s *admin.ShardStatus) (ids []string) {
	voters := 0
	for _, r := range s.Replicas {
		if r.Voter {
			voters++
		} else if r.Reached && slices.Contains(a.table.Replicas(s.ID), r.Node) && a.table.Node(r.Node).State == placement.Active {
			ids = append(ids, r.Node)
		}
	}
	if voters >= a.table.Map().RequiredVoters(s.ID) {
		return nil
	}
	return ids
}

// explains reports whether the problem of a node tells why s lacks copies or voters: that node is down, or waits for its vote.
func (a *advisor) explains(s *admin.ShardStatus) bool {
	return len(a.nextVoters(s)) > 0 ||
		slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return a.nodes[r.Node].down() }) ||
		slices.ContainsFunc(wantedNodes(a.table, s.ID), func(id string) bool { return a.nodes[id].down() })
}

// problems adds the problems of all nodes.
func (a *advisor) problems(to *admin.Problems) {
	for i := range a.st.Nodes {
		ns := &a.st.Nodes[i]
		at, of, active := a.nodes[ns.ID], admin.OfNode(ns.ID), ns.State == placement.Active.String()
		if !active {
			a.departure(ns, to)
		}
		switch {
		case !active && at.down():
		case !ns.Alive && at.down():
			to.Add(admin.NodeUnreachable.WithRemedy(a.forLost(ns)), of, "node %.8s: gossip does not reach it", ns.ID)
		case !ns.Alive:
			remedy := "if that lasts, let TCP and UDP pass to " + a.table.Node(ns.ID).GossipAddr
			to.Add(admin.NodeUnreachable.WithRemedy(remedy), of, "node %.8s answers, but gossip does not reach it", ns.ID)
		case at.down():
			to.Add(admin.ReplicaSilent, of, "node %.8s (%s) does not answer, although gossip has not missed it", ns.ID, ns.PeerAddr)
		case len(at.silent) > 0:
			remedy := "wait if the node has just started; otherwise read its log"
			to.Add(admin.ReplicaSilent.WithRemedy(remedy), of, "node %.8s does not answer for %s", ns.ID, someShards(at.silent))
		case len(at.lacking) > 0:
			to.Add(admin.ReplicaMissing, of, "node %.8s has no replica of %s yet", ns.ID, someShards(at.lacking))
		case len(at.unvoted) > 0:
			to.Add(admin.ReplicaMissing.WithRemedy("wait, and stop no other node before"), of, "node %.8s has no vote in %s yet", ns.ID, someShards(at.unvoted))
		}
	}
}

// someShards lists the first maxNamed names.
func someShards(names []string) string {
	if len(names) > maxNamed {
		return fmt.Sprintf("%s and %d other shards", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}

// forLost returns the remedy for an active node that is down.
func (a *advisor) forLost(lost *admin.NodeStatus) string {
	if a.unled {
		return "start it" // nothing can be copied without a leader, and no-leader names the last resort
	}
	const lead = "start it. If it is lost for good, "
	needed, heir := a.table.Map().Settings.Replicas, ""
	for i := range a.st.Nodes {
		n := &a.st.Nodes[i]
		if n.State != placement.Active.String() || !n.Alive || a.nodes[n.ID].down() {
			continue
		}
		needed--
		if n.Replicas == 0 && !n.Drained && UnfitHeirs(*a.st, lost.ID, n.ID) == "" {
			heir = n.ID
		}
	}
	switch {
	case needed <= 0 && heir != "" && lost.Replicas > 0:
		return lead + fmt.Sprintf("run millrace node replace %.8s %.8s", lost.ID, heir)
	case needed <= 0 && UnfitHeirs(*a.st, lost.ID, "") == "":
		return lead + fmt.Sprintf("run millrace node decommission %.8s", lost.ID)
	}
	nodes, flags := "a new node on an empty directory", ""
	if needed > 1 {
		nodes = fmt.Sprintf("%d new nodes on empty directories", needed)
	}
	if self := a.table.Node(a.st.NodeID); self != nil {
		flags = " " + self.GossipAddr
	}
	if lost.Locality != "" {
		flags += " --locality " + lost.Locality
	}
	return lead + fmt.Sprintf("start %s with --join%s, and then run millrace node replace %.8s NEW", nodes, flags, lost.ID)
}

// departure adds how far a leaving or dead node has given up its replicas.
func (a *advisor) departure(ns *admin.NodeStatus, to *admin.Problems) {
	at, dead := a.nodes[ns.ID], ns.State == placement.Dead.String()
	k, what := admin.NodeLeaves, "leaves the cluster"
	switch {
	case dead:
		k, what = admin.NodeIsDead, "is dead"
	case at.down():
		what = "is down, leaves the cluster"
	}
	if at.down() && (!dead || at.members > 0) {
		k.Severity = admin.Warning
	}
	progress := ns.Needed()
	switch {
	case progress != "":
		k.Remedy = a.forMoves(ns)
	case dead:
		progress, k.Remedy = "other nodes have its replicas", fmt.Sprintf("start it. If it is lost for good, run millrace node forget %.8s", ns.ID)
	case at.down():
		progress, k.Remedy = "has no replicas any more", "wait: it is removed in a moment"
	default:
		progress, k.Remedy = "can be stopped", fmt.Sprintf("stop it, or keep it with millrace node undrain %.8s", ns.ID)
	}
	if ns.WaitsFor != "" {
		progress += fmt.Sprintf(" (%s): %s", admin.Size(ns.Bytes), ns.WaitsFor)
	}
	to.Add(k, admin.OfNode(ns.ID), "node %.8s %s, and %s", ns.ID, what, progress)
}

// forMoves returns the remedy for a node that still has replicas or a vote to give up.
func (a *advisor) forMoves(ns *admin.NodeStatus) string {
	m, blocker := a.table.Map(), a.blocker(ns.ID)
	switch {
	case a.unled:
		return "that goes on when all shards have leaders"
	case blocker != "":
		return fmt.Sprintf("that goes on when node %.8s is back or taken out", blocker)
	case ns.State == placement.Dead.String() && len(m.Active()) < m.Settings.Replicas:
		return "start it, or add a node for its replicas"
	case m.Settings.MovesPaused:
		return "a copy that needs a snapshot waits for millrace cluster set moves on"
	case a.nodes[ns.ID].down():
		return "wait, and stop no other node before it has gone"
	}
	return fmt.Sprintf("wait until it can be stopped, or keep it with millrace node undrain %.8s", ns.ID)
}

// blocker returns a node that is down and is to get a replica of the leaver, or "".
func (a *advisor) blocker(leaver string) string {
	for i := range a.st.Shards {
		s := &a.st.Shards[i]
		if s.ID == placement.MetaShard || !s.Has(leaver) {
			continue
		}
		heirs := a.table.Replicas(s.ID)
		if ready, absent := takers(s, a.st.Nodes); len(ready) == 0 && slices.Contains(heirs, leaver) {
			heirs = absent
		}
		for _, id := range heirs {
			votes := slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return r.Node == id && r.Voter })
			if !votes && a.nodes[id].down() {
				return id
			}
		}
	}
	return ""
}
