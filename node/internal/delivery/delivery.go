package delivery

import (
	"context"
	"time"

	"millrace/internal/protocol/call"
	"millrace/node/internal/peer"
	"millrace/node/internal/replicas"
)

// Delivery brings calls and probes to a node's replicas. It is the one place that decides
// whether a request is handled by a replica of this node or sent over node/internal/peer. A sender
// only names the node; for example, on node a:
//
//	Submit("a", c, d)   the replica of shard c.Shard on this node takes c and d
//	Submit("b", c, d)   c and d travel to b, and b's replica takes them
//
// Clients' commands (router), the node's own calls to leaders (leadercall.Caller), and the
// questions that shards ask about other replicas all pass through here. Requests that come
// in from other nodes go straight to the replicas, and never travel any further.
type Delivery struct {
	self  string
	local *replicas.Set
	peers *peer.Peers
	trips *roundTrips

	takesFrom func(shard uint32, leader string) bool
}

// New returns the delivery of the node self. takesFrom reports whether that node accepts the leadership of a shard from a leader.
func New(self string, local *replicas.Set, peers *peer.Peers, takesFrom func(shard uint32, leader string) bool) *Delivery {
	return &Delivery{self: self, local: local, peers: peers, trips: &roundTrips{links: peers.Stats}, takesFrom: takesFrom}
}

// Submit implements call.Nodes.
func (d *Delivery) Submit(node string, calls ...*call.Call) {
	if d.isLocal(node) {
		d.local.Submit(calls...)
		return
	}
	d.peers.Submit(node, d.local.Tracer.Follow("forward", calls)...)
}

// KeepsNoReplies implements replybuf.Carrier. So no wrapper of a call's Done may use the reply after it has passed it on.
func (d *Delivery) KeepsNoReplies() {}

// Cancel implements call.Nodes.
func (d *Delivery) Cancel(node string, c *call.Call) {
	if d.isLocal(node) {
		d.local.Cancel(c)
		return
	}
	d.peers.Cancel(node, c)
}

// Probe implements shard.Prober: it asks a node how far its replica of a shard is.
func (d *Delivery) Probe(ctx context.Context, node string, shard uint32) (call.Probe, error) {
	if d.isLocal(node) {
		p := d.local.Probe(shard)
		p.Draining = p.Hosted && !d.takesFrom(shard, p.Leader)
		return p, nil
	}
	return d.peers.Probe(ctx, node, shard)
}

// RoundTrip tells shards how far another node is, so that they size their records by it.
func (d *Delivery) RoundTrip(node string) (time.Duration, bool) { return d.trips.to(node, time.Now()) }

// isLocal reports whether node is this node.
func (d *Delivery) isLocal(node string) bool { return node == d.self }
