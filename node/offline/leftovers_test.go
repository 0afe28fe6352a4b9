package offline_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	"github.com/redis/go-redis/v9"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/node/datadir"
	"millrace/node/machine"
	"millrace/node/offline"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard"
	"millrace/state"
)

// cutAt is the slot at which shard 1 is split into 2 and 3. The key b is below it, and the key a is not.
const cutAt = 8192

// edited returns a copy of the directory from, in which edit has changed shard 1 or the map.
func edited(t *testing.T, from string, edit func(cfg shard.Config, log *raftlog.DB) error) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(dir, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	id, idErr := datadir.ReadIdentity(dir)
	log, logErr := raftlog.Open(filepath.Join(dir, datadir.RaftlogDir), raftlog.Options{})
	db, err := disk.Open(filepath.Join(dir, datadir.StateDir), disk.Options{Name: "state", NoWAL: true})
	if err := errors.Join(idErr, logErr, err); err != nil {
		t.Fatal(err)
	}
	const last = placement.Slots - 1
	err = edit(shard.Config{
		ID: 1, NodeID: id.NodeID, LastSlot: last, Machine: machine.Plain(state.New(0, last)), Log: log.Store(1), State: db.DB,
		StagingDir: filepath.Join(dir, datadir.StagingDir), FS: vfs.Default, Level: func() uint8 { return id.Format },
	}, log)
	if err := errors.Join(err, db.Flush(), db.Close(), log.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

// splitInMap runs the first steps of the split of shard 1 on the map.
func splitInMap(cfg shard.Config, steps int) error {
	source := pebblekv.Reader{R: cfg.State}
	m, err := placement.ReadMap(source)
	if err != nil {
		return err
	}
	machine := placement.NewMachine(func(read func(kv.Reader) error) error { return read(source) })
	b := cfg.State.NewIndexedBatch()
	defer b.Close()
	m = m.Clone()
	m.Shard(1).Founded = true // the node may have stopped before its controller said so
	if err := b.Set(placement.MapKey(), m.Append(nil), nil); err != nil {
		return err
	}
	for _, line := range []string{
		fmt.Sprint("SHARD.SPLIT 1 ", m.Shard(1).Version, " ", cutAt), fmt.Sprint("SHARD.ENDED 1 ", cutAt, " 2 ", cfg.NodeID), "SHARD.GONE 1",
	}[:steps] {
		if replies, _, err := machine.Apply(pebblekv.NewBatch(b), 0, [][][]byte{bytes.Fields([]byte(line))}); err != nil || replies[0].IsErr() {
			return errors.Join(fmt.Errorf("%s: %v", line, replies), err)
		}
	}
	return errors.Join(machine.Flush(pebblekv.NewBatch(b)), b.Commit(pebble.NoSync))
}

// wantSound fails the test unless doctor and dump accept dir.
func wantSound(t *testing.T, dir string) {
	t.Helper()
	if up, err := offline.Diagnose(dir, nil); err != nil || !up.Healthy {
		t.Fatalf("doctor: %+v, %v", up.Checks, err)
	}
	if err := offline.Dump(dir, io.Discard, offline.DumpOptions{Log: true, State: true}); err != nil {
		t.Fatalf("dump: %v", err)
	}
}

// recoverAlone recovers dir as if each shard had had two further voters.
func recoverAlone(t *testing.T, dir string) error {
	t.Helper()
	s, err := offline.MakeSurvey(dir)
	if err != nil {
		t.Fatal(err)
	}
	for i := range s.Replicas {
		s.Replicas[i].Voters = []string{s.NodeID, testID('a'), testID('b')}
	}
	plan, err := offline.PlanRecovery([]offline.Survey{s}, false)
	if err != nil {
		return err
	}
	return offline.ApplyRecovery(dir, plan, slog.New(slog.DiscardHandler))
}

// The log of an heir begins with two writes. A kill between them is no loss, neither for doctor nor for a start.
func TestCutBeginningOfHeir(t *testing.T) {
	t.Parallel()
	whole := filepath.Join(t.TempDir(), "data")
	withNode(t, whole, func(c *redis.Client) { do(t, c, "SET", "b", "left") })
	dir := edited(t, whole, func(cfg shard.Config, _ *raftlog.DB) error {
		return errors.Join(shard.ForceEnd(cfg, cutAt, 2), splitInMap(cfg, 2))
	})
	log, err := raftlog.Open(filepath.Join(dir, datadir.RaftlogDir), raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(log.Store(2).SetUint64([]byte("CurrentTerm"), 1), log.Close()); err != nil {
		t.Fatal(err)
	}
	wantSound(t, dir)
	withNode(t, dir, func(c *redis.Client) {
		if got := do(t, c, "GET", "b"); got != "left" {
			t.Errorf("after the start: %s", got)
		}
	})
}

// TestCutSplit stops a split at each step of the map and of the replica. The directory is sound, and a recovery keeps its data.
func TestCutSplit(t *testing.T) {
	whole := filepath.Join(t.TempDir(), "data")
	withNode(t, whole, func(c *redis.Client) {
		do(t, c, "SET", "a", "right")
		do(t, c, "SET", "b", "left")
	})
	running := func(shard.Config) error { return nil }
	ended := func(cfg shard.Config) error { return shard.ForceEnd(cfg, cutAt, 2) }
	followed := func(cfg shard.Config) error { // by the first record of a new leader
		var l raft.Log
		err := ended(cfg)
		last, _ := cfg.Log.LastIndex()
		err = errors.Join(err, cfg.Log.GetLog(last, &l))
		l.Index++
		return errors.Join(err, cfg.Log.StoreLog(&l))
	}
	discarded := func(cfg shard.Config) error { return errors.Join(ended(cfg), cfg.Log.Remove()) }
	for name, tc := range map[string]struct {
		steps   int
		replica func(shard.Config) error
		termed  bool // heir 2 has written its term, but not its marker
		lost    bool
	}{
		"only the replica has ended":       {steps: 1, replica: followed},
		"only the map has the end":         {steps: 2, replica: running},
		"the heirs have no logs":           {steps: 2, replica: ended},
		"an heir has only its term":        {steps: 2, replica: ended, termed: true},
		"the parent is gone from the map":  {steps: 3, replica: ended},
		"the parent is gone from the disk": {steps: 3, replica: discarded},
		"the parent had left this node":    {steps: 3, replica: running, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := edited(t, whole, func(cfg shard.Config, log *raftlog.DB) (err error) {
				if tc.termed {
					err = log.Store(2).SetUint64([]byte("CurrentTerm"), 1)
				}
				return errors.Join(err, tc.replica(cfg), splitInMap(cfg, tc.steps))
			})
			wantSound(t, dir)
			err := recoverAlone(t, dir)
			if tc.lost && errors.Is(err, offline.ErrPlan) {
				return
			}
			if tc.lost || err != nil {
				t.Fatalf("recovery: %v", err)
			}
			wantSound(t, dir)
			withNode(t, dir, func(c *redis.Client) {
				if got := do(t, c, "GET", "b") + " " + do(t, c, "GET", "a"); got != "left right" {
					t.Errorf("after the recovery: %s", got)
				}
			})
		})
	}
}

// TestCutRemoval stops the removal of a replica after its state is gone. That is sound only with the mark, and no recovery goes on from it.
func TestCutRemoval(t *testing.T) {
	dir := edited(t, stopped(t), func(cfg shard.Config, _ *raftlog.DB) error {
		lo, hi := kv.SlotBounds(cfg.FirstSlot, cfg.LastSlot)
		return errors.Join(shard.Force(cfg, nil), cfg.State.Excise(context.Background(), pebble.KeyRange{Start: lo, End: hi}))
	})
	if up, err := offline.Diagnose(dir, nil); err != nil || up.Healthy {
		t.Errorf("without the mark: %+v, %v", up.Checks, err)
	}
	if err := os.WriteFile(filepath.Join(dir, datadir.RetirePrefix+"1"), []byte(`{"shard":1,"first_slot":0,"last_slot":16383}`), 0o600); err != nil {
		t.Fatal(err)
	}
	wantSound(t, dir)
	if err := recoverAlone(t, dir); !errors.Is(err, offline.ErrPlan) {
		t.Errorf("recovery: %v", err)
	}
}

// TestCutBeginning stops a first start and a restore after the identity was written.
func TestCutBeginning(t *testing.T) {
	dir := t.TempDir()
	d, err := datadir.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	d.Close()
	wantSound(t, dir)
	if err := os.Rename(filepath.Join(dir, datadir.IdentityFile), filepath.Join(dir, datadir.RestoreFile)); err != nil {
		t.Fatal(err)
	}
	_, err = offline.Diagnose(dir, nil)
	for _, err := range []error{err, offline.Dump(dir, io.Discard, offline.DumpOptions{})} {
		if err == nil || !strings.Contains(err.Error(), "backup restore again") {
			t.Errorf("half a restore: %v", err)
		}
	}
}

// TestConflictIsShown checks that doctor fails on a conflict without calling it damage, and that a recovery can still use the directory.
func TestConflictIsShown(t *testing.T) {
	const text = "it has the records 23 to 106"
	dir := edited(t, stopped(t), func(cfg shard.Config, _ *raftlog.DB) error { return cfg.Log.Set([]byte("Conflict"), []byte(text)) })
	up, err := offline.Diagnose(dir, nil)
	if err != nil || up.Healthy {
		t.Fatalf("%+v, %v", up.Checks, err)
	}
	for _, c := range up.Checks {
		if isConflict := c.Name == "conflicts"; isConflict != (c.Problems != nil) || isConflict && !strings.Contains(c.Problems[0], text) {
			t.Errorf("%+v", c)
		}
	}
	if _, err := offline.MakeSurvey(dir); err != nil {
		t.Error(err)
	}
}

// TestCutLog cuts the log's segment in half. Doctor reports that as a start does.
func TestCutLog(t *testing.T) {
	dir := stopped(t)
	paths, _ := filepath.Glob(filepath.Join(dir, datadir.RaftlogDir, "*.seg"))
	for _, path := range paths {
		b, err := os.ReadFile(path)
		if err == nil {
			err = os.Truncate(path, int64(len(bytes.TrimRight(b, "\x00"))/2))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if up, err := offline.Diagnose(dir, nil); err != nil || up.Healthy || !strings.Contains(fmt.Sprint(up.Checks), "other voters mend it") {
		t.Errorf("%+v, %v", up.Checks, err)
	}
}
