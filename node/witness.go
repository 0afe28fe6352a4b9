package node

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/base/durable"
	"millrace/internal/base/level"
	"millrace/internal/base/tick"
	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/shard/witness"
)

const (
	// confirmEvery is the time between two looks whether leaders have confirmed all replicas of this node.
	confirmEvery = 100 * time.Millisecond
	// The marks of peers are saved within markStartsEvery after a peer has started, and otherwise within marksEvery.
	markStartsEvery = time.Second
	marksEvery      = 5 * time.Second
)

// logWitness connects the node's witness.Witness with its directory, its replicas and its peers. It implements witness.Party.
type logWitness struct {
	*witness.Witness // nil until start; peers are served only afterwards
	members          *members
	replicas         *replicas
	isNew            bool     // the node had no cluster at its start
	remembered       []string // the nodes whose addresses gossip had at the start
}

// start counts this start of the node.
func (w *logWitness) start(dir string, d *disks, log *slog.Logger) error {
	path := filepath.Join(dir, datadir.WitnessFile)
	stored, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return datadir.Classify(err)
	}
	w.isNew, w.remembered = w.members.dir.ClusterID() == "", remembered(dir)
	started, err := witness.Start(witness.Config{
		Stored: stored, Save: func(b []byte) error { return durable.WriteFile(path, b) },
		Cluster: w.members.dir.ClusterID, Found: d.log.Found(), Synced: d.log.Position, Circle: w.circle, Logger: log,
		KeepsStarts: func() bool { return w.members.level() >= level.StartsAreKept },
	})
	if err != nil {
		return datadir.Classify(err)
	}
	if w.Witness = started; d.lost != nil {
		w.NoteForgot(d.lost.Error())
	}
	return nil
}

// run ends the node's doubt once all its replicas are confirmed, and saves the marks of its peers.
func (w *logWitness) run(ctx context.Context) error {
	for saved := time.Now(); ; {
		pause := markStartsEvery
		if d := w.Doubt(); d != nil && w.confirmed(d) {
			w.Confirm(d)
		} else if d != nil {
			pause = confirmEvery
		}
		all := time.Since(saved) >= marksEvery
		if all {
			saved = time.Now()
		}
		t := w.members.maps.Table()
		w.Flush(all, func(id string) bool { n := t.Node(id); return n != nil && n.State == placement.Removed })
		if !tick.Sleep(ctx, tick.Until(pause)) {
			return nil
		}
	}
}

// confirmed reports whether d has ended for all replicas that this node has or should have. The meta group comes first,
// because a node that has forgotten a replica learns of it only from a current map.
func (w *logWitness) confirmed(d *witness.Doubt) bool {
	if meta := w.replicas.get(placement.MetaShard); meta == nil || !meta.Confirmed(d) {
		return false
	}
	t, open := w.members.maps.Table(), w.replicas.all()
	for _, s := range t.Shards() {
		if open[s.ID] == nil && s.ShouldHost(w.members.id) {
			return false
		}
	}
	for _, r := range open {
		if !r.Confirmed(d) {
			return false
		}
	}
	return true
}

// mapConfirmed reports whether a leader has brought this node's map up to date since the start.
func (w *logWitness) mapConfirmed() bool {
	d, meta := w.Doubt(), w.replicas.get(placement.MetaShard)
	return meta != nil && meta.Halted() == nil && (d == nil || meta.Confirmed(d))
}

// LogView implements witness.Party.
func (w *logWitness) LogView(id uint32) witness.View {
	if r := w.replicas.get(id); r != nil {
		return r.LogView()
	}
	return witness.View{}
}

// maxConflicts bounds the conflicts in a report, which has to fit into a frame.
const maxConflicts = 256

// Report implements witness.Party.
func (w *logWitness) Report() witness.Report {
	r := w.Witness.Report()
	r.Unconfirmed = r.Unconfirmed && w.votesLate()
	for _, h := range w.replicas.halted() {
		s := w.replicas.get(h.shard)
		if s == nil {
			continue
		}
		if c, ok := errors.AsType[witness.ConflictError](s.Halted()); ok && len(r.Conflicts) < maxConflicts {
			r.Conflicts = append(r.Conflicts, witness.Conflict{Shard: h.shard, Text: c.Error()})
		}
	}
	return r
}

// votesLate reports whether the node's doubt still restricts the votes of a replica. The doubt itself may last much longer,
// because it also waits for the snapshot of a new replica.
func (w *logWitness) votesLate() bool {
	for _, r := range w.replicas.all() {
		if v := r.LogView(); v.Doubts && slices.Contains(v.Voters, w.members.id) {
			return true
		}
	}
	return false
}

// reports asks the other nodes about their logs. A node that does not answer has an empty report; the status says elsewhere that it is silent.
func (w *logWitness) reports(ctx context.Context, t *placement.Table) logReports {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	nodes := t.Nodes()
	all := make(logReports, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		if all[i].node = node.ID; node.ID != w.members.id {
			wg.Go(func() { all[i].Report, _ = w.members.peers.Report(ctx, node.ID) })
		}
	}
	wg.Wait()
	return all
}

// own returns the report of this node.
func (w *logWitness) own() logReports { return logReports{{w.members.id, w.Report()}} }

// logReports are the reports of some nodes.
type logReports []struct {
	node string
	witness.Report
}

// problems adds what the nodes have reported.
func (all logReports) problems(to *admin.Problems) {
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

// unconfirmed adds the nodes that cannot yet stand in for another one after their crash, although their replicas are hardly behind.
func (all logReports) unconfirmed(to *admin.Problems) {
	for _, r := range all {
		if r.Unconfirmed {
			to.Add(admin.ReplicaBehind, admin.OfNode(r.node), "node %.8s has not yet caught up with all its leaders since its start", r.node)
		}
	}
}

// inConflict reports whether a node has reported a conflict of its replica of a shard.
func (all logReports) inConflict(node string, shard uint32) bool {
	for _, r := range all {
		if r.node == node {
			return slices.ContainsFunc(r.Conflicts, func(c witness.Conflict) bool { return c.Shard == shard })
		}
	}
	return false
}

func shardName(id uint32) string { return (&admin.ShardStatus{ID: id}).Name() }
