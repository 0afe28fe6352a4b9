package operator

import (
	"context"
	"slices"

	"millrace/admin"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// nodeCanLeave answers the moves that NODE DECOMMISSION with the same words would cause now, or its refusal. It changes nothing.
func (o *Service) nodeCanLeave(ctx context.Context, argv []string) resp.Value {
	has, refusal := subcommand.Switches(argv[1:], "fewer", "force")
	if refusal != nil {
		return *refusal
	}
	id, err := o.Members.NodeNamed(argv[0])
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	leave, err := o.leaveCommand(ctx, id, has)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	return subcommand.Reply(forecastMoves(o.Members.Table().Map(), o.Status(ctx), id, leave))
}

// forecastMoves returns the things that the node leaver gives up after the command leave of the meta group.
func forecastMoves(m *placement.Map, st admin.Status, leaver string, leave []string) ([]admin.Move, error) {
	w := placement.Observed{Shards: map[uint32]placement.ShardView{}, Alive: map[string]bool{}, Disks: map[string]placement.Disk{}}
	moves := []admin.Move{}
	for _, n := range st.Nodes {
		w.Alive[n.ID], w.Disks[n.ID] = n.Alive, placement.Disk{Used: n.DiskUsedBytes, Total: n.DiskBytes}
		if n.ID == leaver && n.MetaVoter {
			moves = append(moves, admin.Move{What: "vote", From: leaver, Note: "the other nodes keep the cluster map"})
		}
	}
	for _, s := range st.Shards {
		if s.Leader != "" {
			w.Shards[s.ID] = placement.ShardView{Status: placement.ShardStatus{Leader: s.Leader, Bytes: s.Bytes}}
		}
	}
	next, err := placement.Forecast(m, w, leaver, leave)
	if err != nil {
		return nil, err
	}
	for _, s := range st.Shards {
		before, after := m.Shard(s.ID), next.Shard(s.ID)
		if before == nil || !before.HasReplica(leaver) && !s.Has(leaver) {
			continue
		}
		replica := admin.Move{Shard: s.ID, What: "replica", From: leaver}
		switch i := slices.IndexFunc(after.Replicas, func(id string) bool { return !before.HasReplica(id) }); {
		case s.Leader == "":
			replica.Note = "waits until the shard has a leader"
		case after.HasReplica(leaver):
			replica.Note = "waits for a node that is active, reachable and not drained"
		case !before.HasReplica(leaver):
			replica.Note = "is moving already"
		case i < 0:
			replica.Note = "is dropped: the shard has one copy fewer"
		default:
			replica.To, replica.Bytes = after.Replicas[i], s.Bytes
		}
		moves = append(moves, replica)
		if s.Leader == leaver && !after.HasReplica(leaver) {
			moves = append(moves, admin.Move{Shard: s.ID, What: "leadership", From: leaver, To: after.Preferred})
		}
	}
	return moves, nil
}
