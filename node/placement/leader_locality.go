package placement

import (
	"fmt"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/node/internal/locality"
)

// The setting leader-locality names the places in which the leaders of data shards should be: their home. It only narrows
// the choice of a shard's preferred leader. Elections ignore it, and a transfer waits for PreferredSteady like any other.
// No rule but a drain or the loss of the replica takes the preference away from home, so the rules cannot undo each other.

// atHome reports whether node id is within the leader-locality. Without the setting, every node is.
func (m *Map) atHome(id string) bool {
	n := m.Node(id)
	return n != nil && locality.Within(n.Locality, m.Settings.LeaderLocality)
}

func (m *Map) checkLeaderLocality() error {
	if m.Settings.LeaderLocality != "" && m.Level < level.LeaderLocality {
		return fmt.Errorf("leader-locality at level %d", m.Level)
	}
	return CheckLocality(m.Settings.LeaderLocality)
}

// setLeaderLocality changes the setting leader-locality. The value off takes it back.
func setLeaderLocality(m *Map, places string) (*Map, error) {
	err := CheckLocality(places)
	isWithin := func(id string) bool { return locality.Within(m.Node(id).Locality, places) }
	switch {
	case m.Level < level.LeaderLocality:
		return refuse("leader-locality needs feature level %d, and the cluster is at %d: see millrace cluster upgrade status", level.LeaderLocality, m.Level)
	case strings.EqualFold(places, "off"):
		places = ""
	case places == "":
		return refuse("leader-locality needs a place like region=eu, or off")
	case err != nil:
		return refuse("%v", err)
	case places != m.Settings.LeaderLocality && !slices.ContainsFunc(m.Active(), isWithin):
		return refuse("no active node is in %.80q: millrace node list shows the --locality of each", places)
	}
	if places == m.Settings.LeaderLocality {
		return m, nil
	}
	m = m.next()
	m.Settings.LeaderLocality = places
	return m, nil
}

// bringHome prefers a healthy replica at home if the preferred leader is elsewhere. It does the same if the preferred leader
// is at home but has failed, and a node elsewhere has won the election. A pin does not hold it back, because SHARD.MOVE
// pins the shard that it brings home, and a drain takes the preference from a pinned shard too.
func (p *planner) bringHome(s *Shard, v *ShardView) bool {
	if p.m.Settings.LeaderLocality == "" {
		return false
	}
	served := p.mayPrefer(v, s.Preferred) || p.m.atHome(v.Status.Leader)
	if p.m.atHome(s.Preferred) && served {
		return false
	}
	best := p.bestLeader(s, v)
	if !p.m.atHome(best) {
		return false
	}
	p.prefer(s, best, "leaders are kept in "+p.m.Settings.LeaderLocality)
	return true
}

// leavesHome reports whether a move from one node to another would leave the leader-locality.
func (p *planner) leavesHome(from, to string) bool { return p.m.atHome(from) && !p.m.atHome(to) }

// displaces reports whether a move of a replica would cost a shard some of its spread, or its last replica at home.
func (p *planner) displaces(s *Shard, from, to string) bool {
	return p.closer(s, from, to) || p.leavesHome(from, to) && !slices.ContainsFunc(without(s.Replicas, from), p.m.atHome)
}
