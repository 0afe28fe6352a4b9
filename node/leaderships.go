package node

import (
	"context"
	"time"

	"millrace/internal/tick"
)

const (
	// leadershipsInterval is the time between two checks whether this node should lead nothing.
	leadershipsInterval = time.Second / 2
	// handOverInterval is the time between two attempts to hand over leaderships, so that a shard
	// without another healthy replica is not disturbed all the time.
	handOverInterval = 5 * time.Second
	// findLeadersInterval is the time between two searches for leaders.
	findLeadersInterval = time.Second / 2
)

// drained reports whether an operator has drained this node.
func (n *Node) drained() bool {
	self := n.maps.Table().Node(n.id)
	return self != nil && self.Drained
}

// leadsNothing reports whether other nodes should have the leaderships of this one. Its answers
// to probes say so.
func (n *Node) leadsNothing() bool { return n.leaving() || n.drained() }

// watchLeaderships hands over the leaderships that this node has but should not have, until ctx
// ends. Some may come later, because a drained node can still win an election.
func (n *Node) watchLeaderships(ctx context.Context) error {
	t := time.NewTimer(tick.Until(leadershipsInterval))
	defer t.Stop()
	var tried time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			t.Reset(tick.Until(leadershipsInterval))
		}
		switch {
		case !n.leadsNothing() || n.draining.Load(): // a node that stops hands them over itself
			tried = time.Time{}
		case time.Since(tried) > handOverInterval:
			tried = time.Now()
			hctx, cancel := context.WithTimeout(ctx, transferTimeout)
			n.handOver(hctx)
			cancel()
		}
	}
}

// findLeaders looks for the unknown leaders of shards that this node has no working replica of, until ctx ends. The
// commands of clients would find them. But no client may come before the node is ready, and it is not ready before
// it knows all leaders.
func (n *Node) findLeaders(ctx context.Context) error {
	t := time.NewTimer(tick.Until(findLeadersInterval))
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		var unknown []uint32
		for _, s := range n.maps.Table().Shards() {
			r := n.replicas.get(s.ID)
			if leader, _ := n.leaders.Get(s.ID); leader == "" && (r == nil || r.Halted() != nil) {
				unknown = append(unknown, s.ID)
			}
		}
		n.caller.calls.Resolve(ctx, leaderHintTimeout, unknown)
		t.Reset(tick.Until(findLeadersInterval))
	}
}
