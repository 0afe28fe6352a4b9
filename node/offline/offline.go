// Package offline works on the data directory of a node that is not running. [Dump], [Diagnose] and [MakeSurvey] only read it.
// [ApplyRecovery], [SkipRecord] and [Restore] change it, and can be repeated after an interruption.
//
// The directory is locked meanwhile, so no node starts on it. The package opens no socket.
package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/node/datadir"
	"millrace/node/machine"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard"
	"millrace/state"
)

// stoppedNode is the data directory of a node that is not running.
type stoppedNode struct {
	dir   string
	id    datadir.Identity
	lock  io.Closer
	log   *raftlog.DB
	state *disk.DB
}

// openStopped locks dir and reads its identity. openLog and openState open the databases.
func openStopped(dir string) (*stoppedNode, error) {
	id, err := datadir.ReadIdentity(dir)
	if err != nil {
		return nil, cmp.Or(RefuseRestoring(dir), datadir.Classify(err))
	}
	lock, err := datadir.Lock(dir)
	if err != nil {
		return nil, err
	}
	return &stoppedNode{dir: dir, id: id, lock: lock}, nil
}

// RefuseRestoring returns an error if dir, which has no identity, holds a restore that was cut short.
func RefuseRestoring(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, datadir.RestoreFile)); err == nil {
		return fmt.Errorf("%s: %w", dir, datadir.ErrRestoring)
	}
	return nil
}

// openLog opens the Raft logs. fatal is called if a later read or write fails, and must not
// return.
func (o *stoppedNode) openLog(readOnly bool, logger *slog.Logger, fatal func(disk.Class, error)) (err error) {
	open := raftlog.Open
	if readOnly {
		open = raftlog.OpenReadOnly
	}
	o.log, err = open(filepath.Join(o.dir, datadir.RaftlogDir), raftlog.Options{Logger: logger, Fatal: fatal, CacheBytes: -1})
	return datadir.Classify(err)
}

// openState opens the state in the same way as openLog.
func (o *stoppedNode) openState(readOnly bool, logger *slog.Logger, fatal func(disk.Class, error)) (err error) {
	o.state, err = disk.Open(filepath.Join(o.dir, datadir.StateDir), disk.Options{Name: "state", NoWAL: true, ReadOnly: readOnly, Logger: logger, Fatal: fatal, NoRetry: true})
	return datadir.Classify(err)
}

// readMap returns the cluster map at the end of the meta group's log, or nil if there is no
// map. After a crash the state may be behind the log. So readMap copies the state of the
// meta group to memory and replays the log on the copy; the directory stays unchanged. It also copies
// a snapshot that was received, and may not be installed yet.
func (o *stoppedNode) readMap() (_ *placement.Map, err error) {
	mem := vfs.NewMem()
	scratch, err := disk.Open("scratch", disk.Options{Name: "scratch", FS: mem})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, scratch.Close()) }()
	if err := o.copyMeta(scratch); err != nil {
		return nil, err
	}
	cfg, err := o.replica(nil, placement.MetaShard, nil)
	if err != nil {
		return nil, err
	}
	source := pebblekv.Reader{R: scratch.DB}
	staged := fmt.Sprint(placement.MetaShard)
	if _, err := vfs.Clone(cfg.FS, mem, filepath.Join(cfg.StagingDir, staged), mem.PathJoin(datadir.StagingDir, staged)); err != nil {
		return nil, err
	}
	cfg.State, cfg.FS, cfg.StagingDir = scratch.DB, mem, datadir.StagingDir
	cfg.Machine = metaMachine(source)
	if err := shard.Replay(cfg); err != nil {
		return nil, err
	}
	m, err := placement.ReadMap(source)
	if err != nil {
		return nil, datadir.Corrupt(err)
	}
	return m, nil
}

// metaMachine returns the machine of the meta group whose state is in source.
func metaMachine(source kv.Reader) shard.Machine {
	return machine.Meta(placement.NewMachine(func(read func(kv.Reader) error) error { return read(source) }))
}

// copyMeta copies the state of the meta group to another database.
func (o *stoppedNode) copyMeta(to *disk.DB) error {
	lo, hi := kv.SlotBounds(placement.MetaSlot, placement.MetaSlot)
	it, err := o.state.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = to.Set(it.Key(), it.Value(), pebble.NoSync)
	}
	return errors.Join(err, it.Error(), it.Close())
}

// replica returns the configuration of a replica, for functions of package shard that work
// on a stopped one. m may be nil for the meta group.
func (o *stoppedNode) replica(m *placement.Map, id uint32, logger *slog.Logger) (shard.Config, error) {
	cfg := shard.Config{
		ID: id, NodeID: o.id.NodeID, Log: o.log.Store(id), State: o.state.DB,
		StagingDir: filepath.Join(o.dir, datadir.StagingDir), FS: vfs.Default, Logger: logger,
	}
	if id == placement.MetaShard {
		cfg.FirstSlot, cfg.LastSlot = placement.MetaSlot, placement.MetaSlot
		cfg.Machine = metaMachine(pebblekv.Reader{R: o.state.DB})
		return cfg, nil
	}
	first, last, ok := slotsOf(m, id)
	if !ok {
		return cfg, fmt.Errorf("shard %d is not in this node's copy of the cluster map", id)
	}
	cfg.FirstSlot, cfg.LastSlot, cfg.Machine = first, last, machine.Plain(state.New(first, last))
	cfg.Level = func() uint8 { return m.Level }
	return cfg, nil
}

// close closes the databases that are open, and unlocks the directory.
func (o *stoppedNode) close() error { return errors.Join(o.closeDatabases(), o.lock.Close()) }

// closeDatabases is close without the release of the lock.
func (o *stoppedNode) closeDatabases() error {
	var errs []error
	if o.state != nil {
		errs = append(errs, o.state.Close())
	}
	if o.log != nil {
		errs = append(errs, o.log.Close())
	}
	return errors.Join(errs...)
}

// voters returns the IDs of the voters in a replica's last configuration. It is never nil, so that it is a list in JSON.
func voters(p *raftlog.Part) []string {
	ids := []string{}
	for _, s := range p.Configuration.Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}
