package shard

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"millrace/raftlog"
	"millrace/raftlog/disk"
)

// diagnose runs those checks of millrace doctor that need no cluster map on a disk that a crash has left.
func diagnose(fs vfs.FS) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("doctor: %w", err)
		}
	}()
	log, err := raftlog.OpenReadOnly("raftlog", raftlog.Options{FS: fs})
	if err != nil {
		return err
	}
	defer log.Close()
	state, err := disk.Open("state", disk.Options{Name: "state", NoWAL: true, ReadOnly: true, FS: fs})
	if err != nil {
		return err
	}
	defer state.Close()
	problems := []error{log.Verify(), state.VerifyTables(), state.CheckLevels(nil)}
	parts, err := log.Check(func(_ uint32, text string) { problems = append(problems, errors.New(text)) }, nil)
	for i := range parts {
		if parts[i].Shard == testShard {
			cfg := Config{ID: testShard, LastSlot: 99, Log: log.Store(testShard), State: state.DB, StagingDir: "staging", FS: fs}
			problems = append(problems, Inspect(cfg, &parts[i]))
		}
	}
	return errors.Join(append(problems, err)...)
}

// diagnosed returns fs, and fails the test if diagnose finds a problem there.
func (c *testCluster) diagnosed(fs vfs.FS) vfs.FS {
	c.t.Helper()
	if err := diagnose(fs); err != nil {
		c.t.Error(err)
	}
	return fs
}

// replayCopy replays the log on copies of the state and the staged files, as the tools do to read the cluster map. The
// copy must reach index must.
func (cl *clone) replayCopy(must uint64) error {
	cfg := *cl.cfg
	cfg.FS, cfg.Machine = vfs.NewMem(), newListMachine(0)
	scratch, err := disk.Open("scratch", disk.Options{Name: "scratch", FS: cfg.FS})
	if err != nil {
		return err
	}
	defer scratch.Close()
	cfg.State = scratch.DB
	it, err := cl.state.NewIter(nil)
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		err = errors.Join(err, scratch.Set(it.Key(), it.Value(), nil))
	}
	_, cloneErr := vfs.Clone(cl.cfg.FS, cfg.FS, cfg.StagingDir, cfg.StagingDir)
	if err := errors.Join(err, it.Close(), cloneErr, Replay(cfg)); err != nil {
		return err
	}
	for l := new(raft.Log); cl.store.GetLog(must, l) == nil && l.Type == raft.LogNoop; {
		must-- // the record of an election is in the log, but never reaches the state
	}
	if got, err := AppliedOf(scratch, 0); err != nil || got < must {
		return errors.Join(fmt.Errorf("it has %d, and acknowledged %d", got, must), err)
	}
	return nil
}
