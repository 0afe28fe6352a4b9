package node

import (
	"context"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/node/internal/fitness"
	"millrace/node/internal/members"
	"millrace/node/internal/peer"
	"millrace/node/internal/replicas"
	"millrace/node/internal/shardclient"
)

// failover passes on the evidence that a node has died. It is the Watcher of peer.Config.
type failover struct {
	shards  *shardclient.Client
	fitness *fitness.Watch
}

// Suspect tells the replicas, and counts the break against the link.
func (f failover) Suspect(node string) {
	for _, s := range f.shards.Replicas.All() {
		s.Suspect(node)
	}
	f.fitness.Broke(node)
}

// Replaced asks the first replica of the shard that answers. That is this node's own, if it has one.
func (f failover) Replaced(ctx context.Context, node string, shard uint32) bool {
	for _, asked := range f.shards.NodesToAsk(shard) {
		if f.shards.Members.Peers.Lost(asked) {
			continue
		}
		if p, err := f.shards.Delivery.Probe(ctx, asked, shard); err == nil && p.Hosted {
			return p.Leader != "" && p.Leader != node
		}
	}
	return false
}

// peerHandler answers the requests of other nodes with this node's replicas.
type peerHandler struct {
	*replicas.Set
	roster  *members.Roster
	expect  int // Config.BootstrapExpect
	fitness *fitness.Watch
}

// Probe implements peer.Handler.
func (h peerHandler) Probe(id uint32) call.Probe {
	p := h.Set.Probe(id)
	p.Draining = p.Hosted && !h.fitness.TakesFrom(id, p.Leader)
	p.Working = p.Working && h.roster.Level() >= level.ProbesReportWork
	return p
}

// Hello implements peer.Handler.
func (h peerHandler) Hello() peer.HelloInfo {
	return peer.HelloInfo{
		NodeID: h.roster.ID, ClusterID: h.roster.Dir.ClusterID(), Version: Version,
		Expect: uint32(h.expect), Lowest: h.roster.Lowest.Load().(string),
	}
}
