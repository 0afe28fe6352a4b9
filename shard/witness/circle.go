package witness

import (
	"maps"
	"slices"
)

// Circle is what a node knows of the nodes that may have a replica of a shard. A replica asks them before it relies on the
// voters in its own log. The lists may name a node twice, and may name the node itself.
type Circle struct {
	// Nodes are all that are worth asking. Awaited are those that should have a replica.
	Nodes, Awaited []string
	// Partial says that the node was told of addresses at which it has not reached anybody yet.
	Partial bool
	// Unplaced says that the cluster map may be outdated, or does not have the shard.
	Unplaced bool
}

// Circle returns the present circle of a shard.
func (w *Witness) Circle(shard uint32) Circle {
	if w.cfg.Circle == nil {
		return Circle{}
	}
	return w.cfg.Circle(shard)
}

// Peers returns the nodes that have ever spoken to this one, and are not gone.
func (w *Witness) Peers() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(w.state.Peers)), maps.Keys(w.heard))
}

// Alarm returns a channel that is closed when the node next finds that it has forgotten something.
func (w *Witness) Alarm() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.alarm
}
