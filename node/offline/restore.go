package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/durable"
	"millrace/internal/base/level"
	"millrace/internal/base/version"
	"millrace/internal/kv/pebblekv"
	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/shard"
	"millrace/state"
)

// BeginRestore marks dir as the target of a restore, so that no node starts in it until [Restore] has succeeded. Call it before the
// backup is opened. Otherwise a wrong address of the backup would leave an empty directory, in which a node founds an empty cluster.
func BeginRestore(dir string) error {
	lock, err := lockRestorable(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	return durable.WriteFile(filepath.Join(dir, datadir.RestoreFile), nil)
}

// Restore makes dir the data directory of the first node of a new cluster. old is the map of the cluster that was backed up, which
// gives the shards, the users and the settings. fill writes the state of all shards.
//
// dir must be empty or hold an unfinished restore. After an error it has only the mark of [BeginRestore]. That mark becomes the
// identity at the very end, so that no node starts on half a restore. A disk that fails or is full may end the process.
func Restore(dir string, old *placement.Map, logger *slog.Logger, fill func(*pebble.DB) error) (err error) {
	if err := level.Check("the backup", old.Level, old.Release); err != nil {
		return err
	}
	o := &stoppedNode{dir: dir, id: datadir.Identity{Format: old.Level, Release: old.Release, NodeID: datadir.RandomID(), ClusterID: datadir.RandomID()}}
	if o.lock, err = lockRestorable(dir); err != nil {
		return err
	}
	defer o.lock.Close()
	if err := clearRestore(dir); err != nil {
		return err
	}
	mark := filepath.Join(dir, datadir.RestoreFile)
	if err = o.id.SaveAs(mark); err == nil {
		err = errors.Join(o.restore(old, logger, fill), o.closeDatabases())
	}
	if err == nil {
		err = os.Rename(mark, filepath.Join(dir, datadir.IdentityFile))
	}
	if err != nil {
		return errors.Join(err, clearRestore(dir))
	}
	return durable.SyncDir(dir)
}

// lockRestorable creates and locks dir, which must pass checkRestorable.
func lockRestorable(dir string) (io.Closer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := checkRestorable(dir); err != nil { // before the lock, which is a new file
		return nil, err
	}
	lock, err := datadir.Lock(dir)
	if err != nil {
		return nil, err
	}
	if err := checkRestorable(dir); err != nil { // another process may have had the lock meanwhile
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// checkRestorable returns an error unless dir is empty, or holds only an unfinished restore.
func checkRestorable(dir string) error {
	files, err := os.ReadDir(dir)
	allowed := []string{datadir.LockFile, "lost+found", datadir.RestoreFile + ".new"}
	if slices.ContainsFunc(files, func(f os.DirEntry) bool { return f.Name() == datadir.RestoreFile }) {
		allowed = append(allowed, datadir.RestoreFile, datadir.StateDir, datadir.RaftlogDir, datadir.StagingDir)
	}
	if slices.ContainsFunc(files, func(f os.DirEntry) bool { return !slices.Contains(allowed, f.Name()) }) {
		return fmt.Errorf("%s is not empty", dir)
	}
	return err
}

// clearRestore removes the files of a restore, except for its mark.
func clearRestore(dir string) error {
	for _, name := range []string{datadir.StateDir, datadir.RaftlogDir, datadir.StagingDir, datadir.RestoreFile + ".new"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

func (o *stoppedNode) restore(old *placement.Map, logger *slog.Logger, fill func(*pebble.DB) error) error {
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
	for i := range m.Shards {
		if err := o.takeOver(&m.Shards[i], m.Level); err != nil {
			return err
		}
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
	return nil
}

// takeOver keeps the fences of a shard above those that its lost records have given out. It may be repeated.
func (o *stoppedNode) takeOver(s *placement.Shard, active uint8) error {
	b := o.state.NewIndexedBatch()
	defer b.Close()
	if err := state.TakeOver(pebblekv.NewBatch(b), s.First, s.Last, time.Now().UnixMilli(), active); err != nil {
		return fmt.Errorf("raise the fences of shard %d: %w", s.ID, err)
	}
	return b.Commit(pebble.NoSync)
}

// restoredMap returns a map in which one node has all shards. The node puts its addresses in when it starts.
// The new cluster expects the nodes of the old one, so that it is not healthy with fewer copies.
func restoredMap(old *placement.Map, id datadir.Identity) *placement.Map {
	const nowhere = "127.0.0.1:1"
	release := version.Get().Version
	release = release[:min(len(release), placement.MaxReleaseBytes)]
	m, self := old.Clone(), []string{id.NodeID}
	m.ClusterID, m.NextShard, m.Ended, m.Settings.Expect, m.Settings.MovesPaused = id.ClusterID, old.NextID(), nil, old.IntendedNodes(), false
	m.Tier.Adopted = nil // the old cluster may still run, and use the objects that it has adopted
	m.Nodes = []placement.Node{{ID: id.NodeID, PeerAddr: nowhere, ClientAddr: nowhere, Joined: 1, State: placement.Active, Levels: level.Served, Release: release}}
	for i, s := range m.Shards {
		m.Shards[i] = placement.Shard{ID: s.ID, First: s.First, Last: s.Last, Version: m.Version, Founded: true, Founders: self, Replicas: self, Preferred: id.NodeID}
	}
	return m
}
