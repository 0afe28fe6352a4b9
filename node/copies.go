package node

import (
	"fmt"

	"millrace/admin"
	"millrace/placement"
)

// This file tells whether the shards have as many copies and voters as they should.

// fewReplicas adds that the map gives a shard fewer replicas than the setting. That is a notice in a cluster
// that never was larger, and otherwise a warning.
func fewReplicas(m *placement.Map, to *admin.Problems) {
	few, k := fewest(m.Shards), admin.FewReplicas
	if few == 0 || few >= m.Settings.Replicas {
		return
	}
	if few < m.RequiredCopies() {
		k.Severity = admin.Warning
		if nodes := len(m.Active()); nodes < m.RequiredCopies() {
			k.Remedy += fmt.Sprintf(". To keep fewer copies on purpose, run millrace cluster set replicas %d --allow-fewer-replicas", nodes)
		} else {
			k.Remedy = "the cluster has the nodes for more; they get their replicas unless they are drained or unreachable"
		}
	}
	to.Add(k, admin.OfCluster, "there are shards with %d of %d replicas", few, m.Settings.Replicas)
}

// fewest returns the least number of replicas that the map gives a shard, or 0 without shards.
func fewest(shards []placement.Shard) int {
	few := 0
	for i := range shards {
		if n := len(shards[i].Replicas); few == 0 || n < few {
			few = n
		}
	}
	return few
}

// copyProblems adds that replicas of a shard still lack their copy or their vote. wanted is the number of nodes
// that the map gives a replica. Votes matter because a write is acknowledged without the replicas that have none.
func copyProblems(s *admin.ShardStatus, wanted int, m *placement.Map, to *admin.Problems) {
	if s.Leader == "" {
		return // nobody knows which replicas there are; see unled
	}
	if n := complete(s); s.ID != placement.MetaShard && n < min(wanted, len(s.Replicas), m.Settings.Replicas) {
		to.Add(admin.ReplicaMissing, admin.OfShard(s.ID), "shard %d: only %d of its replicas have their copy", s.ID, n)
		return
	}
	voters := 0
	for _, r := range s.Replicas {
		if r.Voter {
			voters++
		}
	}
	if want := m.RequiredVoters(s.ID); voters < want {
		to.Add(admin.ReplicaMissing, admin.OfShard(s.ID), "%s has %d of %d voters", s.Name(), voters, want)
	}
}

// complete returns the number of replicas that have their copy. The second of two replicas has it without a vote.
func complete(s *admin.ShardStatus) (n int) {
	for _, r := range s.Replicas {
		if r.Voter || r.Applied > 0 && r.Lag <= admin.HealthyLag {
			n++
		}
	}
	return n
}
