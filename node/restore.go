package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/level"
	"millrace/placement"
	"millrace/shard"
)

// Restore makes dir the data directory of the first node of a new cluster. old is the map of the cluster that was backed up, which
// gives the shards, the users and the settings. fill writes the state of all shards.
//
// dir must be empty, and is empty again after an error. The identity is written last, so that no node starts on half a restore.
func Restore(dir string, old *placement.Map, logger *slog.Logger, fill func(*pebble.DB) error) (err error) {
	if err := level.Check("the backup", old.Level, old.Release); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	o := &offline{dir: dir, id: identity{Format: old.Level, Release: old.Release, NodeID: randomID(), ClusterID: randomID()}}
	if o.lock, err = lockDir(dir); err != nil {
		return err
	}
	files, err := os.ReadDir(dir)
	if err != nil || slices.ContainsFunc(files, func(f os.DirEntry) bool { return f.Name() != lockFile && f.Name() != "lost+found" }) {
		return errors.Join(cmp.Or(err, fmt.Errorf("%s is not empty", dir)), o.close())
	}
	if err := errors.Join(o.restore(old, logger, fill), o.close()); err != nil {
		return errors.Join(err, os.RemoveAll(filepath.Join(dir, stateDir)), os.RemoveAll(filepath.Join(dir, raftlogDir)))
	}
	return o.id.save(dir)
}

func (o *offline) restore(old *placement.Map, logger *slog.Logger, fill func(*pebble.DB) error) error {
	if _, err := o.openForRecovery(logger); err != nil {
		return err
	}
	m := restoredMap(old, o.id)
	if err := cmp.Or(m.Check(), o.state.Set(placement.MapKey(), m.Append(nil), pebble.NoSync)); err != nil {
		return err
	}
	if err := fill(o.state.DB); err != nil {
		return err
	}
	for _, s := range append([]placement.Shard{{ID: placement.MetaShard}}, m.Shards...) {
		cfg, err := o.replica(m, s.ID, logger)
		if err == nil {
			err = shard.Adopt(cfg)
		}
		if err != nil {
			return err
		}
	}
	return o.state.Flush()
}

// restoredMap returns a map in which one node has all shards. The node puts its addresses in when it starts.
func restoredMap(old *placement.Map, id identity) *placement.Map {
	const nowhere = "127.0.0.1:1"
	m, self := old.Clone(), []string{id.NodeID}
	m.ClusterID, m.NextShard, m.Ended, m.Settings.Expect, m.Settings.MovesPaused = id.ClusterID, old.NextID(), nil, 1, false
	m.Nodes = []placement.Node{{ID: id.NodeID, PeerAddr: nowhere, ClientAddr: nowhere, Joined: 1, State: placement.Active, Levels: level.Served, Release: release()}}
	for i, s := range m.Shards {
		m.Shards[i] = placement.Shard{ID: s.ID, First: s.First, Last: s.Last, Version: m.Version, Founded: true, Founders: self, Replicas: self, Preferred: id.NodeID}
	}
	return m
}
