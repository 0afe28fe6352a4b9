package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"millrace/admin"
)

// Bounds of the time between two checks of awaitCatchUp.
const (
	minCatchUpPause = 100 * time.Millisecond
	maxCatchUpPause = 5 * time.Second
)

// catchUp remembers how far this node has come since the process started.
type catchUp struct {
	knewLeaders atomic.Bool // it has known a leader of every shard at the same time
	done        atomic.Bool // the leaders have found its replicas up to date
	asking      sync.Mutex  // held while the leaders are asked, because everybody may request /readyz
}

// awaitCatchUp checks the node until it has caught up or ctx ends, so that its readiness in a later outage does
// not depend on whether somebody has asked before. The pauses grow, because a catch-up can take hours.
func (n *Node) awaitCatchUp(ctx context.Context) error {
	for asked := 0; ; {
		if n.Ready() == nil {
			if n.CaughtUp(ctx) == nil {
				return nil
			}
			asked++
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(min(time.Duration(1+asked/4)*minCatchUpPause, maxCatchUpPause)):
		}
	}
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
