package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"millrace/admin"
	"millrace/test/chaos/check"
	"millrace/test/chaos/workload"
	"millrace/test/cluster"
)

// restPatience is the time after which even a busy machine is no excuse for a cluster that is not at rest.
const restPatience = 5 * time.Minute

// unrest is a reason why the cluster is not at rest. The zero value says that it is.
type unrest struct {
	invariant string // that is broken if the reason stays: L5 or L6
	text      string
}

func unhealed(format string, args ...any) unrest { return unrest{"L5", fmt.Sprintf(format, args...)} }

// awaitRest calls look until it finds no unrest. Unrest after the time within breaks L3, which is a bound of time.
// Unrest after the time patience breaks its own invariant, and ends the wait.
func awaitRest(p *check.Problems, within, patience time.Duration, look func() unrest) {
	for began, late := time.Now(), false; ; time.Sleep(200 * time.Millisecond) {
		u := look()
		switch took := time.Since(began); {
		case u == unrest{}:
			return
		case took > patience:
			p.Add(u.invariant, "%v after healing and without load: %s", patience, u.text)
			return
		case took > within && !late:
			late = true
			p.Add("L3", "%v after healing and without load: %s", within, u.text)
		}
	}
}

// notAtRest returns the first unrest: a shard has no leader or a replica is not level with it (L5), or a node uses
// more resources than before the first fault, apart from a tolerance (L6).
func (c *chaos) notAtRest() unrest {
	for i, n := range c.cluster.Nodes {
		st, err := c.cluster.Status(n)
		if err != nil {
			return unhealed("node %d: %v", i+1, err)
		}
		for _, s := range st.Shards {
			if s.Leader == "" {
				return unhealed("node %d: shard %d has no leader", i+1, s.ID)
			}
			for _, r := range s.Replicas {
				if !r.Reached || r.Lag > 0 {
					return unhealed("node %d: shard %d: a replica is not level: %+v", i+1, s.ID, r)
				}
			}
		}
		u, err := uses(c.cluster, n)
		if err != nil {
			return unhealed("node %d: %v", i+1, err)
		}
		if u.above(c.base[i]) {
			return unrest{"L6", fmt.Sprintf("node %d uses %v; before the first fault it used %v", i+1, u, c.base[i])}
		}
	}
	return unrest{}
}

// splitFrom reports whether s has the first slot of a shard that was split since the clients were told of it.
func (c *chaos) splitFrom(s admin.ShardStatus, shard uint32) bool {
	return slices.ContainsFunc(c.env.Slots, func(old workload.Slots) bool {
		return old.Shard == shard && s.ID > 0 && s.FirstSlot == old.First
	})
}

// replicas returns the indexes of the nodes that have a replica of a shard. Only the leader tells them, so it
// asks again while the shard has none: a leadership may just return to its preferred node.
func (c *chaos) replicas(shard uint32) (nodes []int) {
	awaitRest(c.problems, levelWithin, restPatience, func() unrest {
		st, err := c.cluster.Status(c.cluster.Nodes[0])
		if err != nil && !errors.Is(err, cluster.ErrUnhealthy) {
			return unhealed("the status of node 1: %v", err)
		}
		if nodes = c.hosts(st, shard); len(nodes) == 0 {
			return unhealed("shard %d has no replica", shard)
		}
		return unrest{}
	})
	return nodes
}

// hosts returns the indexes of the nodes that have a replica of a shard, or of what it was split into.
func (c *chaos) hosts(st admin.Status, shard uint32) []int {
	var out []int
	for _, s := range st.Shards {
		if s.ID != shard && !c.splitFrom(s, shard) {
			continue
		}
		for _, r := range s.Replicas {
			for i, n := range c.cluster.Nodes {
				if n.ID() == r.Node {
					out = append(out, i)
				}
			}
		}
	}
	return out
}
