package node

import "context"

// failover passes on the evidence that a node has died. It is the Watcher of peer.Config.
type failover struct {
	shards  *shardClient
	fitness *fitnessWatch
}

// Suspect tells the replicas, and counts the break against the link.
func (f failover) Suspect(node string) {
	for _, s := range f.shards.replicas.all() {
		s.Suspect(node)
	}
	f.fitness.broke(node)
}

// Replaced asks the first replica of the shard that answers. That is this node's own, if it has one.
func (f failover) Replaced(ctx context.Context, node string, shard uint32) bool {
	for _, asked := range f.shards.nodesToAsk(shard) {
		if f.shards.delivery.peers.Lost(asked) {
			continue
		}
		if p, err := f.shards.delivery.Probe(ctx, asked, shard); err == nil && p.Hosted {
			return p.Leader != "" && p.Leader != node
		}
	}
	return false
}
