package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"millrace/admin"
)

// catchUp remembers whether the replicas of this node have caught up since the process started.
type catchUp struct {
	done   atomic.Bool
	asking sync.Mutex // held while the leaders are asked, because everybody may request /readyz
}

// CaughtUp returns nil once the leaders of all shards have reached this node's replicas and found them
// up to date. From then on it always returns nil, so that a burst of writes does not take the node
// out of a load balancer.
//
// Ready does not wait for that, because a node that is behind can forward commands. But a program that
// restarts one node after the other must wait: until then, the next node's shards have no majority without it.
func (n *Node) CaughtUp(ctx context.Context) error {
	return n.catchUp.check(n.id, func() []admin.ShardStatus {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		return n.shardStatuses(ctx, n.maps.Table())
	})
}

// check returns why node id has not caught up yet, or nil. ask returns the shards as their leaders see them.
func (c *catchUp) check(id string, ask func() []admin.ShardStatus) error {
	if c.done.Load() {
		return nil
	}
	if !c.asking.TryLock() {
		return fmt.Errorf("%w: the leaders are being asked whether this node has caught up", errNotReady)
	}
	defer c.asking.Unlock()
	shards := ask()
	if len(shards) == 0 {
		return fmt.Errorf("%w: the node is in no cluster yet", errNotReady)
	}
	for i := range shards {
		if why := behind(&shards[i], id); why != "" {
			return fmt.Errorf("%w: %s: %s", errNotReady, shards[i].Name(), why)
		}
	}
	c.done.Store(true)
	return nil
}

// behind returns why a shard cannot count on its replica on node id, or "" if it can or has none there.
func behind(s *admin.ShardStatus, id string) string {
	if s.Leader == "" {
		return "no leader answers"
	}
	for _, r := range s.Replicas {
		switch {
		case r.Node != id:
		case r.Halted:
			return "the replica on this node has halted"
		case !r.Reached:
			return "the leader does not reach this node"
		case !r.Healthy():
			return fmt.Sprintf("the replica on this node is %d records behind", r.Lag)
		}
	}
	return ""
}
