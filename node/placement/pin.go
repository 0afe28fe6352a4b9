package placement

import (
	"slices"
)

// shardPin runs SHARD.PIN: the controller leaves the place of a pinned shard alone.
func shardPin(m *Map, args []string) (*Map, error) {
	s, named, err := shardAt(m, args)
	if err != nil {
		return nil, err
	}
	if args[2] != "0" && args[2] != "1" {
		return refuse("%.40q is neither 0 nor 1", args[2])
	}
	pinned := args[2] == "1"
	if s.Pinned == pinned {
		return m, nil
	}
	if named != s.Version {
		return stale("shard "+args[0], s.Version, named)
	}
	m = m.next()
	s = m.Shard(s.ID)
	s.Pinned, s.Version = pinned, m.Version
	return m, nil
}

// shardMove runs SHARD.MOVE: a replica moves from a node to another one, and the shard is pinned, because it
// would move back otherwise.
func shardMove(m *Map, args []string) (*Map, error) {
	s, _, err := shardAt(m, args)
	if err != nil {
		return nil, err
	}
	from, to := args[2], args[3]
	if from == to {
		return refuse("the replica is at %.40q already", to)
	}
	if !s.HasReplica(from) {
		if s.HasReplica(to) && s.Pinned {
			return m, nil // done before
		}
		return refuse("shard %d has no replica at %.40q", s.ID, from)
	}
	if n := m.Node(to); n != nil && n.State == Active && n.Drained {
		return refuse("node %s is drained", to)
	}
	ids := slices.Clone(s.Replicas)
	ids[slices.Index(ids, from)] = to
	next, err := shardReplicas(m, append(args[:2:2], ids...))
	if err != nil {
		return nil, err
	}
	next.Shard(s.ID).Pinned = true
	return next, nil
}
