package placement

import (
	"errors"
	"strings"
)

// forecastRounds bounds the plans of a forecast. A shard needs one for its first leader, one for the replica, and one for the leadership.
const forecastRounds = 4

// Forecast returns the map after a command that makes the node leaver leave, and after the moves of its replicas and
// leaderships. The error is the refusal of the command. m does not change.
//
// The moves are those that Plan chooses if each copy succeeds. A shard keeps its replica on the leaver if w has no view
// of it, or if no node can take the replica now. Of a view, only the leader and the bytes count.
func Forecast(m *Map, w Observed, leaver string, argv []string) (*Map, error) {
	next, err := m.after(argv)
	if err != nil {
		return nil, err
	}
	seen := w.Shards
	for range forecastRounds {
		w.Shards = settledViews(next, seen)
		for _, step := range Plan(next, w) {
			before, now := m.Shard(step.Shard), next.Shard(step.Shard)
			if step.Kind != StepPropose || before == nil || !before.HasReplica(leaver) {
				continue
			}
			// Other steps even out the nodes, which goes on without a decommission too.
			if now.HasReplica(leaver) && step.Argv[0] != "SHARD.PREFER" || now.Preferred == "" {
				if next, err = next.after(step.Argv); err != nil {
					return nil, err
				}
			}
		}
	}
	return next, nil
}

// after returns the map that a command of the meta group makes of m.
func (m *Map) after(argv []string) (*Map, error) {
	c, err := lookup([][]byte{[]byte(argv[0])})
	if err != nil {
		return nil, err
	}
	next, err := c.change(m, argv[1:])
	if err != nil {
		return nil, errors.New(strings.TrimPrefix(err.Error(), "ERR "))
	}
	return next, nil
}

// settledViews returns the views that the shards in seen have once their members are the replicas of m.
func settledViews(m *Map, seen map[uint32]ShardView) map[uint32]ShardView {
	views := make(map[uint32]ShardView, len(seen))
	for i := range m.Shards {
		s := &m.Shards[i]
		v, led := seen[s.ID]
		if !led {
			continue
		}
		st := ShardStatus{Leader: v.Status.Leader, Bytes: v.Status.Bytes, Commit: 1}
		if !s.HasReplica(st.Leader) {
			st.Leader = s.Replicas[0]
		}
		for _, id := range s.Replicas {
			st.Servers = append(st.Servers, Server{ID: id, Voter: true, Answered: true, LastIndex: 1, Applied: 1})
		}
		views[s.ID] = ShardView{Status: st}
	}
	return views
}
