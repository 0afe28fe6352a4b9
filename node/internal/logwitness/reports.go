package logwitness

import (
	"context"
	"slices"
	"sync"

	"millrace/admin"
	"millrace/node/internal/leadercall"
	"millrace/node/placement"
	"millrace/shard/witness"
)

// AskOthers asks the other nodes about their logs. A node that does not answer has an empty report; the status says elsewhere that it is silent.
func (w *Party) AskOthers(ctx context.Context, t *placement.Table) Reports {
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	nodes := t.Nodes()
	all := make(Reports, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		if all[i].node = node.ID; node.ID != w.Members.ID {
			wg.Go(func() { all[i].Report, _ = w.Members.Peers.Report(ctx, node.ID) })
		}
	}
	wg.Wait()
	return all
}

// Own returns the report of this node.
func (w *Party) Own() Reports { return Reports{{w.Members.ID, w.Report()}} }

// Reports are the reports of some nodes.
type Reports []struct {
	node string
	witness.Report
}

// Problems adds what the nodes have reported.
func (all Reports) Problems(to *admin.Problems) {
	for _, r := range all {
		for _, c := range r.Conflicts {
			to.Add(admin.ReplicaConflict, admin.OfShard(c.Shard), "%s has halted on node %.8s: %s", shardName(c.Shard), r.node, c.Text)
		}
		if r.MaybeLost != "" {
			to.Add(admin.WritesMaybeLost, admin.OfNode(r.node), "node %.8s: %s", r.node, r.MaybeLost)
		}
		if r.Forgot != "" {
			to.Add(admin.LogLost, admin.OfNode(r.node), "node %.8s has lost the end of its log: %s", r.node, r.Forgot)
		} else if r.Mended != "" && len(r.Conflicts) == 0 {
			to.Add(admin.LogMended, admin.OfNode(r.node), "node %.8s had lost the end of its log: %s", r.node, r.Mended)
		}
	}
}

// Unconfirmed adds the nodes that cannot yet stand in for another one after their crash, although their replicas are hardly behind.
func (all Reports) Unconfirmed(to *admin.Problems) {
	for _, r := range all {
		if r.Unconfirmed {
			to.Add(admin.ReplicaBehind, admin.OfNode(r.node), "node %.8s has not yet caught up with all its leaders since its start", r.node)
		}
	}
}

// InConflict reports whether a node has reported a conflict of its replica of a shard.
func (all Reports) InConflict(node string, shard uint32) bool {
	for _, r := range all {
		if r.node == node {
			return slices.ContainsFunc(r.Conflicts, func(c witness.Conflict) bool { return c.Shard == shard })
		}
	}
	return false
}

func shardName(id uint32) string { return (&admin.ShardStatus{ID: id}).Name() }
