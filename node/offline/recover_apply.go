package offline

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/durable"
	"millrace/internal/kv/pebblekv"
	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard"
)

// ApplyRecovery changes a survivor's data directory as the plan says. If it fails, it can be
// repeated until it succeeds; until then, a node does not start on the directory. It takes
// these steps:
//
//  1. Write the plan to datadir.RecoveryFile, as a mark.
//  2. Change the replicas.
//  3. Save the new cluster's ID as the node's identity.
//  4. Remove the mark.
func ApplyRecovery(dir string, plan RecoveryPlan, logger *slog.Logger) (err error) {
	if err := plan.check(); err != nil {
		return err
	}
	o, err := openStopped(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.close()) }()
	switch {
	case o.id.ClusterID == plan.NewCluster:
		logger.Info("the plan was applied to this directory before")
		return removeMark(dir)
	case o.id.ClusterID != plan.OldCluster:
		return fmt.Errorf("%w: the directory is of cluster %.8s, but the plan is for %.8s", ErrPlan, o.id.ClusterID, plan.OldCluster)
	case !slices.Contains(plan.Survivors, o.id.NodeID):
		return fmt.Errorf("%w: node %.8s was not surveyed", ErrPlan, o.id.NodeID)
	}
	mark, err := json.MarshalIndent(plan, "", "  ")
	if err != nil {
		return err
	}
	again, err := begun(dir, mark)
	if err != nil {
		return err
	}
	parts, err := o.openForRecovery(logger)
	if err != nil {
		return err
	}
	if !again {
		if err := o.checkFit(&plan, parts); err != nil {
			return err
		}
		if err := durable.WriteFile(filepath.Join(dir, datadir.RecoveryFile), mark); err != nil {
			return err
		}
	}
	if err := o.apply(&plan, parts, again, logger); err != nil {
		return err
	}
	if err := o.log.AcceptLoss(); err != nil { // the plan has compared this log with those of the other survivors
		return err
	}
	id := o.id
	id.ClusterID = plan.NewCluster
	if err := id.Save(dir); err != nil {
		return err
	}
	return removeMark(dir)
}

// begun reports whether the plan in mark was begun in dir before. It returns an error if
// another plan was begun: applied to different survivors, two plans would split the cluster.
func begun(dir string, mark []byte) (bool, error) {
	b, err := os.ReadFile(filepath.Join(dir, datadir.RecoveryFile))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case !bytes.Equal(b, mark):
		return false, fmt.Errorf("%w: another plan was begun in this directory", ErrPlan)
	}
	return true, nil
}

// exitOnFailure returns a function that ends the process when a disk fails, as a running
// node does.
func exitOnFailure(logger *slog.Logger) func(disk.Class, error) {
	return func(class disk.Class, err error) {
		logger.Error("the recovery ends: "+class.String(), "error", err)
		os.Exit(class.ExitCode())
	}
}

// openForRecovery opens both databases for writing, and returns the shards in the logs.
func (o *stoppedNode) openForRecovery(logger *slog.Logger) ([]raftlog.Part, error) {
	fatal := exitOnFailure(logger)
	if err := o.openLog(false, logger, fatal); err != nil {
		return nil, err
	}
	if err := o.openState(false, logger, fatal); err != nil {
		return nil, err
	}
	return o.log.Check(func(uint32, string) {}, nil)
}

// removeMark removes datadir.RecoveryFile, if it exists.
func removeMark(dir string) error {
	err := datadir.RemoveFile(filepath.Join(dir, datadir.RecoveryFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// checkFit surveys the replicas again, and compares them with the plan.
func (o *stoppedNode) checkFit(plan *RecoveryPlan, parts []raftlog.Part) error {
	m, err := o.readMap()
	if err != nil {
		return err
	}
	replicas, err := o.surveyReplicas(m, parts)
	if err != nil {
		return err
	}
	return plan.fits(o.id.NodeID, replicas)
}

// fits returns an error if a replica of node has changed since the survey. Nodes may have
// run since then, and have acknowledged records or voted. Where they did, the replica that the plan
// keeps may lack records that one to be removed has.
func (p *RecoveryPlan) fits(node string, replicas []SurveyedReplica) error {
	for _, k := range slices.Concat(p.Keep, p.Drop) {
		if k.Node != node {
			continue
		}
		i := slices.IndexFunc(replicas, func(r SurveyedReplica) bool { return r.Shard == k.Shard })
		if i < 0 {
			return fmt.Errorf("%w: shard %d is not in this directory; survey again", ErrPlan, k.Shard)
		}
		if term, index := replicas[i].LastTerm, replicas[i].LastIndex; term != k.LastTerm || index != k.LastIndex {
			return fmt.Errorf("%w: shard %d ends at term %d, index %d, but was surveyed at term %d, index %d; survey again",
				ErrPlan, k.Shard, term, index, k.LastTerm, k.LastIndex)
		}
	}
	return nil
}

// apply makes each kept replica the only voter of its shard, and removes the others. The
// meta group comes last: its map gives the slots of the other shards.
func (o *stoppedNode) apply(plan *RecoveryPlan, parts []raftlog.Part, again bool, logger *slog.Logger) error {
	m, err := o.readMap()
	if err != nil {
		return err
	}
	if m == nil && !again {
		return fmt.Errorf("%w: the directory has no copy of the cluster map; start an empty node in its place", ErrPlan)
	}
	if m != nil {
		if parts, err = o.finishSplits(m, parts, logger); err != nil {
			return err
		}
	}
	for i := range parts {
		id := parts[i].Shard
		if id == placement.MetaShard || m == nil {
			continue // without a map, an earlier run has already done everything but the meta group
		}
		if m.Shard(id) == nil { // it was split, and other shards have its slots
			if _, err := shard.Discard(o.log.Store(id)); err != nil {
				return err
			}
			continue
		}
		cfg, err := o.replica(m, id, logger)
		if err != nil {
			return err
		}
		switch plan.keeper(id) {
		case "":
			logger.Warn("a shard begins again, empty", "shard", id)
			err = shard.Destroy(cfg)
		case o.id.NodeID:
			logger.Info("a shard goes on from this replica", "shard", id)
			err = shard.Force(cfg, func(*pebble.Batch) error { return o.takeOverReplica(cfg, m.Level) })
		default:
			logger.Info("a replica is removed: another survivor has as much of the shard, or more", "shard", id, "kept", plan.keeper(id))
			err = shard.Forget(cfg)
		}
		if err != nil {
			return err
		}
	}
	if m != nil && m.Tier.Marker != "" { // only the operator knows that no majority of the old cluster runs and reads them
		for _, old := range append([]string{plan.OldCluster}, m.Tier.Adopted...) {
			logger.Warn("the segments of the old cluster are never deleted unless you adopt it", "command", "millrace tier adopt "+old)
		}
	}
	return o.applyMeta(plan, logger)
}

// takeOverReplica is takeOver for the shard of a replica, or for its heirs if its log has ended without the map knowing.
func (o *stoppedNode) takeOverReplica(cfg shard.Config, active uint8) error {
	end, err := shard.EndOf(cfg)
	if err != nil {
		return err
	}
	s := &placement.Shard{ID: cfg.ID, First: cfg.FirstSlot, Last: cfg.LastSlot}
	if end != nil {
		if err := o.takeOver(&placement.Shard{ID: end.Heir + 1, First: end.At, Last: s.Last}, active); err != nil {
			return err
		}
		s.Last = end.At - 1
	}
	return o.takeOver(s, active)
}

// finishSplits takes the replicas of the shards that m has split to their ends, and gives each heir a log. It returns the
// shards that are in the logs then.
func (o *stoppedNode) finishSplits(m *placement.Map, parts []raftlog.Part, logger *slog.Logger) ([]raftlog.Part, error) {
	for i := range parts {
		e := m.EndedShard(parts[i].Shard)
		if _, index := parts[i].End(); e == nil || index == 0 || o.retiring(e.ID) {
			continue
		}
		cfg, err := o.replica(m, e.ID, logger)
		if err == nil {
			err = shard.ForceEnd(cfg, m.Shard(e.Heir+1).First, e.Heir)
		}
		if err == nil {
			err = cfg.Log.Remove()
		}
		if err != nil {
			return nil, err
		}
	}
	heirs, err := o.unbegun(m, parts)
	if err != nil {
		return nil, err
	}
	for _, s := range heirs {
		cfg, err := o.replica(m, s.ID, logger)
		if err == nil {
			err = shard.Adopt(cfg)
		}
		if err != nil {
			return nil, err
		}
	}
	return o.log.Check(func(uint32, string) {}, nil)
}

// applyMeta does the same with the replica of the meta group. Where it is kept, it also gets
// the map of the new cluster.
func (o *stoppedNode) applyMeta(plan *RecoveryPlan, logger *slog.Logger) error {
	cfg, err := o.replica(nil, placement.MetaShard, logger)
	if err != nil {
		return err
	}
	if plan.keeper(placement.MetaShard) != o.id.NodeID {
		return shard.Forget(cfg)
	}
	logger.Info("the cluster goes on from this node's map", "cluster", plan.NewCluster)
	return shard.Force(cfg, func(b *pebble.Batch) error {
		m, err := placement.ReadMap(pebblekv.Reader{R: o.state.DB}) // Force has applied all of the log
		if err != nil {
			return err
		}
		if m == nil {
			return errors.New("there is no map")
		}
		if m, err = plan.rewrite(m); err != nil {
			return err
		}
		return b.Set(placement.MapKey(), m.Append(nil), nil)
	})
}

// rewrite returns the map of the new cluster. It marks the nodes that did not survive as
// removed, and gives each shard one replica, where it is kept. Later the controller adds
// further replicas. rewrite returns m itself if it is already of the new cluster.
func (p *RecoveryPlan) rewrite(m *placement.Map) (*placement.Map, error) {
	if m.ClusterID == p.NewCluster {
		return m, nil
	}
	m = m.Clone()
	m.Version++
	m.ClusterID = p.NewCluster
	m.Tier.Adopted = nil // the old cluster may still run, and use the objects that it has adopted
	for i := range m.Nodes {
		n := &m.Nodes[i]
		n.Drained, n.DrainedUntilMS = false, 0
		if slices.Contains(p.Survivors, n.ID) {
			n.State = placement.Active
		} else {
			n.State = placement.Removed
		}
	}
	m.Ended = nil
	for i := range m.Shards {
		s := &m.Shards[i]
		// Without a parent, an heir that was lost begins as a shard of its own.
		s.Version, s.Parent, s.Cut, s.Heir = m.Version, 0, 0, 0
		if keeper := p.keeper(s.ID); keeper != "" {
			s.Founded, s.Replicas, s.Preferred = true, []string{keeper}, keeper
			continue
		}
		j := slices.IndexFunc(p.Lost, func(l LostShard) bool { return l.Shard == s.ID })
		if j < 0 {
			return nil, fmt.Errorf("%w: the plan leaves shard %d out", ErrPlan, s.ID)
		}
		node := p.Lost[j].Node
		s.Founded, s.Founders, s.Replicas, s.Preferred = false, []string{node}, []string{node}, node
	}
	if err := m.Check(); err != nil {
		return nil, fmt.Errorf("%w: the new map: %w", ErrPlan, err)
	}
	return m, nil
}
