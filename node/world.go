package node

import (
	"context"
	"fmt"

	"millrace/internal/protocol/call"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/shardclient"
	"millrace/node/placement"
)

// world lets the placement controller see the cluster and change it.
type world struct {
	*shardclient.Client
	meta *metaGroup
}

// Map implements placement.World.
func (w world) Map() *placement.Map { return w.meta.machine.Map() }

// Members implements placement.World.
func (w world) Members() []placement.Member {
	out := []placement.Member{{ID: w.meta.members.ID, Alive: !w.meta.members.Leaving(), Disk: w.meta.members.Space.Usage()}}
	for _, m := range w.meta.members.Gossip.Members() {
		if m.ID != w.meta.members.ID {
			out = append(out, placement.Member{ID: m.ID, Alive: m.Alive && !m.Meta.Draining, Disk: members.DiskOf(&m.Meta)})
		}
	}
	return out
}

// ShardStatus implements placement.World.
func (w world) ShardStatus(ctx context.Context, id uint32) (placement.ShardStatus, error) {
	return w.PlacementStatus(ctx, id)
}

// Propose implements placement.World.
func (w world) Propose(ctx context.Context, argv []string) error { return w.meta.propose(ctx, argv) }

// AddNonvoter implements placement.World.
func (w world) AddNonvoter(ctx context.Context, id uint32, node string, configIndex uint64) error {
	return w.Change(ctx, id, configIndex, "ADDNONVOTER", node)
}

// AddVoter implements placement.World.
func (w world) AddVoter(ctx context.Context, id uint32, node string, configIndex uint64) error {
	return w.Change(ctx, id, configIndex, "ADDVOTER", node)
}

// Remove implements placement.World.
func (w world) Remove(ctx context.Context, id uint32, node string, configIndex uint64) error {
	return w.Change(ctx, id, configIndex, "REMOVE", node)
}

// Split implements placement.World.
func (w world) Split(ctx context.Context, id uint32, end placement.End, configIndex uint64) error {
	_, err := w.Caller.Do(ctx, id, call.Admin, leadercall.Words([]string{"SPLIT", fmt.Sprint(end.At), fmt.Sprint(configIndex), fmt.Sprint(end.Heir)})...)
	return err
}
