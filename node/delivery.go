package node

import (
	"context"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/node/internal/peer"
)

// delivery brings calls and probes to a node's replicas. It is the one place that decides
// whether a request is handled by a replica of this node or sent over node/internal/peer. A sender
// only names the node; for example, on node a:
//
//	Submit("a", c, d)   the replica of shard c.Shard on this node takes c and d
//	Submit("b", c, d)   c and d travel to b, and b's replica takes them
//
// Clients' commands (router), the node's own calls to leaders (leaderCaller), and the
// questions that shards ask about other replicas all pass through here. Requests that come
// in from other nodes go to peerHandler, and never travel any further.
type delivery struct {
	self  string
	local *replicas
	peers *peer.Peers
	trips *roundTrips

	fitness *fitnessWatch
}

// Submit implements router.Backend.
func (d *delivery) Submit(node string, calls ...*call.Call) {
	if d.isLocal(node) {
		d.local.Submit(calls...)
		return
	}
	d.peers.Submit(node, d.local.tracer.Follow("forward", calls)...)
}

// KeepsNoReplies implements replybuf.Carrier. So no wrapper of a read's Done may use the reply after it has passed it on.
func (d *delivery) KeepsNoReplies() {}

// Cancel implements router.Backend.
func (d *delivery) Cancel(node string, c *call.Call) {
	if d.isLocal(node) {
		d.local.Cancel(c)
		return
	}
	d.peers.Cancel(node, c)
}

// Probe implements shard.Prober: it asks a node how far its replica of a shard is.
func (d *delivery) Probe(ctx context.Context, node string, shard uint32) (call.Probe, error) {
	if d.isLocal(node) {
		p := d.local.Probe(shard)
		p.Draining = p.Hosted && !d.fitness.takesFrom(shard, p.Leader)
		return p, nil
	}
	return d.peers.Probe(ctx, node, shard)
}

// RoundTrip tells shards how far another node is, so that they size their records by it.
func (d *delivery) RoundTrip(node string) (time.Duration, bool) { return d.trips.to(node, time.Now()) }

// isLocal reports whether node is this node.
func (d *delivery) isLocal(node string) bool { return node == d.self }

// peerHandler answers the requests of other nodes with this node's replicas.
type peerHandler struct {
	*replicas
	expect  int // Config.BootstrapExpect
	fitness *fitnessWatch
}

// Probe implements peer.Handler.
func (h peerHandler) Probe(id uint32) call.Probe {
	p := h.replicas.Probe(id)
	p.Draining = p.Hosted && !h.fitness.takesFrom(id, p.Leader)
	p.Working = p.Working && h.members.level() >= level.Four
	return p
}

// Hello implements peer.Handler.
func (h peerHandler) Hello() peer.HelloInfo {
	return peer.HelloInfo{
		NodeID: h.members.id, ClusterID: h.members.dir.ClusterID(), Version: Version,
		Expect: uint32(h.expect), Lowest: h.members.lowest.Load().(string),
	}
}
