package node

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/node/internal/space"
	"millrace/node/placement"
	"millrace/raftlog/disk"
	"millrace/shard"
	"millrace/shard/epoch"
	"millrace/shard/witness"
)

func TestMayRetire(t *testing.T) {
	for _, tc := range []struct {
		name string
		term uint64 // last term that this replica has seen
		st   shard.Status
		want bool
	}{
		{"moved away", 5, shard.Status{Ready: true, Term: 5, Voters: []string{"a", "b"}}, true},
		{"a later leader", 5, shard.Status{Ready: true, Term: 6, Voters: []string{"a"}}, true},
		{"a leader of an older term", 6, shard.Status{Ready: true, Term: 5, Voters: []string{"a"}}, false},
		{"a voter", 5, shard.Status{Ready: true, Term: 5, Voters: []string{"a", "me"}}, false},
		{"a non-voter", 5, shard.Status{Ready: true, Term: 5, Voters: []string{"a"}, Nonvoters: []string{"me"}}, false},
		{"a replica that has met no leader", 0, shard.Status{Ready: true, Term: 5, Voters: []string{"a"}}, true},
		{"a leader that has yet to apply what is committed", 5, shard.Status{Term: 5, Voters: []string{"a", "b"}}, false},
		{"a shard that was split", 5, shard.Status{End: &shard.End{}, Term: 5, Voters: []string{"a", "b"}}, true},
		{"a member of a shard that was split", 5, shard.Status{End: &shard.End{}, Term: 5, Voters: []string{"a", "me"}}, false},
		{"a leader that knows no members", 5, shard.Status{Ready: true, Term: 5}, false},
	} {
		if got := mayRetire("me", tc.term, tc.st); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

// echoLog answers for a leader that does not exist, with the log of n's own replica, which leads or is empty.
func echoLog(n *Node) func(context.Context, string, uint32) (witness.View, error) {
	return func(_ context.Context, _ string, id uint32) (witness.View, error) {
		v := n.replicas.Get(id).LogView()
		if len(v.Voters) == 0 {
			v.Log = new(epoch.List)
		}
		return v, nil
	}
}

// openLed opens a replica of s, and waits until it leads.
func openLed(t *testing.T, n *Node, s *placement.Shard) {
	t.Helper()
	if err := n.hosting.open(s); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(startTimeout); !n.replicas.Get(s.ID).Status().Ready; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the shard has no leader")
		}
	}
}

// TestRetireThinksAgain hands a shard back while its replica is closed for removal. The
// first retire therefore keeps the replica, and only the second one removes it.
func TestRetireThinksAgain(t *testing.T) {
	checkGoroutines(t)
	n, err := Open(testConfig(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
	}()
	n.hosting.common.AskLog = echoLog(n)
	s := &placement.Shard{ID: 1, Last: placement.Slots - 1, Founders: []string{n.members.ID}}
	openLed(t, n, s)
	gone := shard.Status{Ready: true, Term: math.MaxUint64, Voters: []string{"other"}}
	back := gone
	back.Nonvoters = []string{n.members.ID}
	answers := []shard.Status{gone, back, gone, gone}
	n.hosting.status = func(context.Context, uint32) (shard.Status, error) {
		if runs := n.replicas.Get(1) != nil; runs != (len(answers)%2 == 0) {
			t.Errorf("with %d answers left, the replica runs: %v", len(answers), runs)
		}
		st := answers[0]
		answers = answers[1:]
		return st, nil
	}
	for _, want := range []bool{true, false} {
		if err := n.hosting.retire(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		if kept, err := n.hosting.onDisk(1); kept != want || err != nil {
			t.Errorf("kept: %v, %v; want %v", kept, err, want)
		}
		if _, err := os.Stat(retirement{Shard: 1}.path(n.cfg.DataDir)); err == nil {
			t.Error("the mark is still there")
		}
		if want {
			openLed(t, n, s)
		}
	}
	if len(answers) != 0 {
		t.Errorf("the leader was asked %d times too few", len(answers))
	}

	// A replica that was opened, but never added to its shard, is removed as well.
	s.Founders, answers = nil, []shard.Status{gone, gone}
	if err := n.hosting.open(s); err != nil {
		t.Fatal(err)
	}
	if err := n.hosting.retire(t.Context(), s); err != nil || n.replicas.Get(1) != nil || len(answers) != 0 {
		t.Errorf("an empty replica stays: %v", err)
	}
}

// crampedFS has no room for tables while full is set. Removing the ballast makes room.
type crampedFS struct {
	vfs.FS
	full atomic.Bool
}

func (f *crampedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if f.full.Load() && filepath.Ext(name) == ".sst" {
		return nil, &os.PathError{Op: "create", Path: name, Err: syscall.ENOSPC}
	}
	return f.FS.Create(name, c)
}

func (f *crampedFS) Remove(name string) error {
	err := f.FS.Remove(name)
	if err == nil && filepath.Base(name) == "ballast" {
		f.full.Store(false)
	}
	return err
}

// openCramped opens a node on a crampedFS, with a replica of s that its leader does not know any more.
func openCramped(t *testing.T, s *placement.Shard) (*Node, *crampedFS) {
	t.Helper()
	c := testConfig(t.TempDir())
	c.BallastBytes = 0
	n, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	fs := &crampedFS{FS: n.space.FS}
	meta := n.replicas.Get(placement.MetaShard)
	n.replicas.Put(placement.MetaShard, nil)
	if err := errors.Join(meta.Close(), n.disks.close()); err != nil {
		t.Fatal(err)
	}
	n.space.FS = fs
	if n.disks, err = openDisks(fs, c.DataDir, diskBudget{c.MemoryBytes, n.limits.files.tables}, n.log, n.fatal, n.space.DiskFull); err != nil {
		t.Fatal(err)
	}
	n.hosting.disks, n.hosting.common.AskLog = n.disks, echoLog(n)
	t.Cleanup(func() {
		fs.full.Store(false)
		if err := n.close(); err != nil {
			t.Error(err)
		}
	})
	s.Founders = []string{n.members.ID}
	openLed(t, n, s)
	n.hosting.status = func(context.Context, uint32) (shard.Status, error) {
		return shard.Status{Ready: true, Term: math.MaxUint64, Voters: []string{"other"}}, nil
	}
	return n, fs
}

// TestRetireOnFullDisk shows that a removal without room for a flush does not hold the round up, and that
// the ballast makes the room.
func TestRetireOnFullDisk(t *testing.T) {
	s := &placement.Shard{ID: 1, Last: 99}
	n, fs := openCramped(t, s)
	h := n.hosting
	fs.full.Store(true)
	if err := h.retire(t.Context(), s); err != nil || n.replicas.Get(1) == nil {
		t.Fatalf("without a ballast, the replica does not stay: %v", err)
	}
	if err := h.open(&placement.Shard{ID: 2, First: 100, Last: 199}); err != nil || n.replicas.Get(2) != nil {
		t.Errorf("a new replica begins in a round that has put a removal off: %v", err)
	}
	if err := os.WriteFile(filepath.Join(n.cfg.DataDir, "ballast"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(startTimeout); n.replicas.Get(1) != nil && time.Now().Before(deadline); {
		if err := errors.Join(h.reconcile(t.Context()), h.retire(t.Context(), s)); err != nil {
			t.Fatal(err)
		}
	}
	if kept, err := h.onDisk(1); kept || err != nil {
		t.Errorf("with a ballast, the replica stays: %v", err)
	}
}

// TestDiskFillsDuringRetire fills the disk after the map was flushed. The removal's own flush gets the ballast's room.
func TestDiskFillsDuringRetire(t *testing.T) {
	s := &placement.Shard{ID: 1, Last: 99}
	n, fs := openCramped(t, s)
	if err := os.WriteFile(filepath.Join(n.cfg.DataDir, "ballast"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	status := n.hosting.status
	n.hosting.status = func(ctx context.Context, id uint32) (shard.Status, error) {
		if n.replicas.Get(id) == nil { // the second question
			fs.full.Store(true)
			if err := n.disks.state.Set([]byte("unflushed"), nil, pebble.NoSync); err != nil {
				t.Error(err)
			}
		}
		return status(ctx, id)
	}
	if err := n.hosting.retire(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	if kept, err := n.hosting.onDisk(1); kept || err != nil || fs.full.Load() {
		t.Errorf("kept: %v, %v; the disk is full: %v", kept, err, fs.full.Load())
	}
}

// TestFinishRetiringRefuses shows that a mark with wrong content ends the start, and that a
// mark that was never set is removed.
func TestFinishRetiringRefuses(t *testing.T) {
	h := &hosting{dir: t.TempDir()}
	mark := retirement{Shard: 3}.path(h.dir)
	for content, fine := range map[string]bool{"": false, `{"shard":4}`: false, "{": false} {
		if err := os.WriteFile(mark, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := h.finishRetiring(); (err == nil) != fine {
			t.Errorf("%q: %v", content, err)
		}
	}
	if err := os.Rename(mark, mark+".new"); err != nil {
		t.Fatal(err)
	}
	if err := h.finishRetiring(); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(h.dir); len(left) != 0 {
		t.Errorf("files left: %v", left)
	}
}

// TestRemovalWithoutRoomEnds shows that a removal whose flush keeps failing ends the process, but not while only compactions fail.
func TestRemovalWithoutRoomEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		room, began := make(chan struct{}), time.Now()
		var ended time.Duration
		h := &hosting{space: &space.Disk{FS: vfs.NewMem(), Log: slog.New(slog.DiscardHandler)}, disks: &disks{fatal: func(class disk.Class, _ error) {
			if class != disk.Starved {
				t.Errorf("the process ends with %v", class)
			}
			ended = time.Since(began)
			close(room)
		}}}
		go func() {
			for range 60 {
				time.Sleep(space.Interval / 2)
				h.space.DiskFull(syscall.ENOSPC)
				time.Sleep(space.Interval / 2)
			}
			h.disks.stateFailure.Store(&disk.Failure{Err: syscall.EMFILE})
		}()
		if err := h.withRoom(func() error { <-room; return nil }); err != nil {
			t.Error(err)
		}
		if waited := ended - 60*space.Interval; waited < maxRemovalWait || waited > maxRemovalWait+space.Interval {
			t.Errorf("the process ends %v after the first failed flush", waited)
		}
	})
}
