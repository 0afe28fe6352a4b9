package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"millrace/admin"
	"millrace/test/chaos/workload"
	"millrace/test/cluster"
)

// atRest checks L3: within a minute after the last fault is healed, every shard has a
// leader, all replicas are level with it, and no node uses more resources than before the
// first fault, apart from a tolerance.
func (c *chaos) atRest() error {
	deadline := time.Now().Add(levelWithin)
	for {
		wrong := c.notLevel()
		if wrong == "" {
			return nil
		}
		if time.Now().After(deadline) {
			c.problems.Add("L3", "%v after healing and without load: %s", levelWithin, wrong)
			return nil
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// notLevel describes the first thing that is not at rest. It returns "" when all is.
func (c *chaos) notLevel() string {
	for i, n := range c.cluster.Nodes {
		st, err := c.cluster.Status(n)
		if err != nil {
			return fmt.Sprintf("node %d: %v", i+1, err)
		}
		for _, s := range st.Shards {
			if s.Leader == "" {
				return fmt.Sprintf("node %d: shard %d has no leader", i+1, s.ID)
			}
			for _, r := range s.Replicas {
				if !r.Reached || r.Lag > 0 {
					return fmt.Sprintf("node %d: shard %d: a replica is not level: %+v", i+1, s.ID, r)
				}
			}
		}
		u, err := uses(c.cluster, n)
		if err != nil {
			return fmt.Sprintf("node %d: %v", i+1, err)
		}
		if u.above(c.base[i]) {
			return fmt.Sprintf("node %d uses %v; before the first fault it used %v", i+1, u, c.base[i])
		}
	}
	return ""
}

// splitFrom reports whether s has the first slot of a shard that was split since the clients were told of it.
func (c *chaos) splitFrom(s admin.ShardStatus, shard uint32) bool {
	return slices.ContainsFunc(c.env.Slots, func(old workload.Slots) bool {
		return old.Shard == shard && s.ID > 0 && s.FirstSlot == old.First
	})
}

// replicas returns the indexes of the nodes that have a replica of a shard. Only the leader tells them, so it
// asks again while the shard has none: a leadership may just return to its preferred node.
func (c *chaos) replicas(shard uint32) []int {
	for deadline := time.Now().Add(levelWithin); ; time.Sleep(200 * time.Millisecond) {
		st, err := c.cluster.Status(c.cluster.Nodes[0])
		if err != nil && !errors.Is(err, cluster.ErrUnhealthy) {
			c.problems.Add("L3", "the status of node 1: %v", err)
			return nil
		}
		if out := c.hosts(st, shard); len(out) > 0 {
			return out
		}
		if time.Now().After(deadline) {
			c.problems.Add("L3", "shard %d has no replica", shard)
			return nil
		}
	}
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
