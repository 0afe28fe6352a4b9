package health

import (
	"fmt"

	"millrace/admin"
	"millrace/node/internal/locality"
	"millrace/node/placement"
)

// LeadsAway reports whether the controller would take the leadership of a shard from node id for the sake of leader-locality.
func LeadsAway(m *placement.Map, shard uint32, st *placement.ShardStatus, id string) bool {
	s := m.Shard(shard)
	if s == nil || placement.AtHome(m, id) {
		return false
	}
	for _, r := range s.Replicas {
		if placement.AtHome(m, r) && m.Node(r).State == placement.Active && st.CanTakeOver(r) {
			return true
		}
	}
	return false
}

// ShardWaits returns what a shard or the meta group with the status st waits for, or "".
func ShardWaits(m *placement.Map, shard uint32, st *placement.ShardStatus) string {
	why := m.Waits(shard, st)
	if why == "" && LeadsAway(m, shard, st, st.Leader) {
		return fmt.Sprintf("is led by node %.8s, and is to be led in %s", st.Leader, m.Settings.LeaderLocality)
	}
	return why
}

// LedOutside reports whether a data shard has a leader, and that node is outside the leader-locality.
func LedOutside(m *placement.Map, shard uint32, leader string) bool {
	return shard != placement.MetaShard && m.Node(leader) != nil && !placement.AtHome(m, leader)
}

// awayProblems adds one notice for all shards that are led outside the leader-locality.
func awayProblems(shards []admin.ShardStatus, m *placement.Map, to *admin.Problems) {
	away := 0
	for i := range shards {
		if LedOutside(m, shards[i].ID, shards[i].Leader) {
			away++
		}
	}
	if away > 0 {
		to.Add(admin.LeadersAway, admin.OfCluster, "%d of %d shards are led outside %s", away, len(m.Shards), m.Settings.LeaderLocality)
	}
}

// crowdProblems adds that the replicas of a shard could be in more places. It names the place whose loss would stop
// the shard, and need not. The voters of the meta group are reported only if there is one. The problem is always a notice,
// because the controller may never spread the shard, and a rolling restart must go on.
func crowdProblems(s *admin.ShardStatus, m *placement.Map, to *admin.Problems) {
	placed := m.Shard(s.ID)
	if s.ID == placement.MetaShard {
		placed = settledMetaVoters(s, m)
	}
	if placed == nil || !m.Crowded(placed) {
		return
	}
	place := locality.AvoidableMajority(localitiesOf(m, placed.Replicas), localitiesOf(m, m.Active()))
	switch {
	case place != "":
		to.Add(admin.ShardCrowded, admin.OfShard(s.ID), "%s has a majority of its voters in %s, and would stop with that place; they could be spread", s.Name(), place)
	case s.ID != placement.MetaShard:
		to.Add(admin.ShardCrowded, admin.OfShard(s.ID), "shard %d has replicas in one place, and could be in more", s.ID)
	}
}

// settledMetaVoters returns the voters of the meta group as the replicas of a shard, or nil while their number changes.
func settledMetaVoters(s *admin.ShardStatus, m *placement.Map) *placement.Shard {
	var voters []string
	for _, r := range s.Replicas {
		if r.Voter && m.Node(r.Node) != nil {
			voters = append(voters, r.Node)
		}
	}
	if len(voters) != m.RequiredVoters(placement.MetaShard) {
		return nil
	}
	return &placement.Shard{Replicas: voters}
}

func localitiesOf(m *placement.Map, ids []string) []string {
	list := make([]string, len(ids))
	for i, id := range ids {
		list[i] = m.Node(id).Locality
	}
	return list
}
