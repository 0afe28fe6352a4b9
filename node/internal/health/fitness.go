package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/base/mutant"
	"millrace/node/internal/fitness"
)

// fitnessProblems gives each node its reason not to lead, and adds the problems that the reports show.
func fitnessProblems(reports fitness.Reports, nodes []admin.NodeStatus, to *admin.Problems) {
	if mutant.StatusBlind {
		return
	}
	broken := admin.LinkBroken
	for i := range nodes {
		if r := reports[nodes[i].ID]; r.Reason == fitness.Drained && len(r.Suspects) == 0 {
			broken.Remedy = fmt.Sprintf("run millrace node undrain %.8s, because that node reaches both and could lead; then %s", r.Node, admin.LinkBroken.Remedy)
		}
	}
	for i := range nodes {
		id := nodes[i].ID
		r := reports[id]
		nodes[i].Unfit = string(r.Reason)
		switch {
		case r.Reason == fitness.WrongTier: // a problem of tiered storage names the setting
		case r.Reason == fitness.Recovering:
			to.Add(admin.NodeRecovering, admin.OfNode(id), "node %.8s was unfit to lead, and waits for its leaderships", id)
		case r.Reason == fitness.OldAddress:
			to.Add(admin.NodeRecovering.WithRemedy("wait for the caches of DNS, a minute at most"), admin.OfNode(id), "node %.8s waits until its name leads to it", id)
		case r.Reason == fitness.SlowDisk:
			to.Add(admin.NodeUnfit, admin.OfNode(id), "node %.8s is unfit to lead: %s, a sync takes %v", id, r.Reason, r.Sync.Round(time.Millisecond))
		case r.Reason == fitness.NarrowLink && len(r.Queues)+len(r.Jams) > 0:
			longest := slices.Max(slices.Collect(maps.Values(r.AtWorst().Queues)))
			to.Add(admin.NodeUnfit, admin.OfNode(id), "node %.8s is unfit to lead: %s, its messages wait for up to %v", id, r.Reason, longest.Round(time.Millisecond))
		case r.Reason == fitness.FailingFlush:
			to.Add(admin.NodeUnfit.WithRemedy("make room on its disk, or raise its limit of open files; its log says which"), admin.OfNode(id), "node %.8s is unfit to lead: %s", id, r.Reason)
		case r.Reason == fitness.HungDisk, r.Reason.Grade() == fitness.Impaired:
			to.Add(admin.NodeUnfit, admin.OfNode(id), "node %.8s is unfit to lead: %s", id, r.Reason)
		}
		for _, other := range slices.Sorted(maps.Keys(r.Faults)) {
			if other < id && reports[other].Faults[id] != fitness.Fit {
				continue // the other end names it
			}
			state := "is broken"
			if r.Faults[other] == fitness.FlappingLink {
				state = "flaps"
			}
			to.Add(broken, admin.OfNode(id), "the link between the nodes %.8s and %.8s %s", id, other, state)
		}
	}
}

// explainsOutage reports whether p can be why a shard's leader does not answer in time.
func explainsOutage(p admin.Problem) bool {
	switch p.Code {
	case admin.NotReady.Code, admin.NoLeader.Code, admin.ShardHalted.Code, admin.SyncStuck.Code,
		admin.NodeUnreachable.Code, admin.ReplicaSilent.Code, admin.LinkBroken.Code, admin.NodeUnfit.Code:
		return true
	}
	return false
}

// outageProblems keeps a status from being healthy while clients fail, whatever the cause. It adds nothing if a cause is listed.
// No other problem may hide an outage, because status --ignore can leave that problem out.
func outageProblems(reports fitness.Reports, to *admin.Problems) {
	if mutant.StatusBlind || slices.ContainsFunc(*to, explainsOutage) {
		return
	}
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		var names []string
		for _, shard := range reports[id].Outages {
			names = append(names, (&admin.ShardStatus{ID: shard}).Name())
		}
		if len(names) > 0 {
			to.Add(admin.ClientsFail, admin.OfNode(id), "the clients of node %.8s get no answer from %s", id, someShards(names))
		} else if full := reports[id].Full; len(full) > 0 { // late answers end an outage, although the clients have given up
			to.Add(admin.ClientsFail, admin.OfNode(id), "the clients of node %.8s wait behind a full link to node %.8s", id, full[0])
		}
	}
}

// VotersWithout returns the healthy voters of a shard other than node id, and the number of all its voters.
func VotersWithout(s *admin.ShardStatus, id string) (healthy []string, all int) {
	for _, r := range s.Replicas {
		if r.Voter {
			all++
		}
		if r.Voter && r.Node != id && r.Healthy() {
			healthy = append(healthy, r.Node)
		}
	}
	return healthy, all
}
