package node

import (
	"context"
	"fmt"

	"millrace/internal/protocol/call"
	"millrace/node/internal/gossip"
	"millrace/node/placement"
)

// world lets the placement controller see the cluster and change it.
type world struct {
	*shardClient
	meta *metaGroup
}

// Map implements placement.World.
func (w world) Map() *placement.Map { return w.meta.machine.Map() }

// Members implements placement.World.
func (w world) Members() []placement.Member {
	out := []placement.Member{{ID: w.members.id, Alive: !w.members.leaving(), Disk: w.members.space.disk()}}
	for _, m := range w.members.gossip.Members() {
		if m.ID != w.members.id {
			out = append(out, placement.Member{ID: m.ID, Alive: m.Alive && !m.Meta.Draining, Disk: diskOf(&m.Meta)})
		}
	}
	return out
}

// diskOf returns the disk of another node.
func diskOf(m *gossip.Meta) placement.Disk {
	total := uint64(m.DiskMiB) << 20
	return placement.Disk{Used: total / 100 * uint64(m.DiskUsed), Total: total}
}

// ShardStatus implements placement.World.
func (w world) ShardStatus(ctx context.Context, id uint32) (placement.ShardStatus, error) {
	return w.placementStatus(ctx, id)
}

// Propose implements placement.World.
func (w world) Propose(ctx context.Context, argv []string) error { return w.meta.propose(ctx, argv) }

// AddNonvoter implements placement.World.
func (w world) AddNonvoter(ctx context.Context, id uint32, node string, configIndex uint64) error {
	return w.change(ctx, id, configIndex, "ADDNONVOTER", node)
}

// AddVoter implements placement.World.
func (w world) AddVoter(ctx context.Context, id uint32, node string, configIndex uint64) error {
	return w.change(ctx, id, configIndex, "ADDVOTER", node)
}

// Remove implements placement.World.
func (w world) Remove(ctx context.Context, id uint32, node string, configIndex uint64) error {
	return w.change(ctx, id, configIndex, "REMOVE", node)
}

// Split implements placement.World.
func (w world) Split(ctx context.Context, id uint32, end placement.End, configIndex uint64) error {
	_, err := w.caller.do(ctx, id, call.Admin, words([]string{"SPLIT", fmt.Sprint(end.At), fmt.Sprint(configIndex), fmt.Sprint(end.Heir)})...)
	return err
}
