package backups

import (
	"context"
	"flag"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
	"millrace/transfer/backup"
)

var backupFaults = flag.Bool("backup-faults", false, "run all cases of the tests that break a backup")

// beforePut is a store that calls a function before it writes a file.
type beforePut struct {
	backup.Store
	call func(name string)
}

func (b beforePut) Put(ctx context.Context, name string, content []byte) error {
	b.call(name)
	return b.Store.Put(ctx, name, content)
}

// openRepository opens the repository in dir. call may be nil.
func openRepository(t *testing.T, dir string, call func(name string)) *backup.Repository {
	store, _ := backup.OpenStore(dir) // cannot fail for a path
	if call != nil {
		store = beforePut{store, call}
	}
	r, err := backup.Open(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestBackupLosesNode kills the leader of the meta group, or of a shard, before a file of a backup is written. The node starts again at once, or
// only after the next backup. The backup is whole or has no manifest, its views are closed, and the next one succeeds.
// make backup-faults tries each file with each leader.
func TestBackupLosesNode(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 2})
	cluster.WaitReplicas(t, c, 3)
	addNoise(t, c, 1000)
	if !*backupFaults {
		loseNode(t, c, 0, 2, staysDead) // before the views are opened
		loseNode(t, c, 2, 3, restarts)  // after that, so that a view is lost
		return
	}
	for shard := range uint32(3) {
		for file := int64(1); loseNode(t, c, shard, file, restarts); {
			file++
		}
		for _, file := range []int64{1, 2, 3, 8} { // a lost view costs 20 s, in which the backup waits for its node
			loseNode(t, c, shard, file, staysDead)
		}
	}
}

// fate says whether a killed node starts again at once.
type fate bool

const restarts, staysDead fate = true, false

// loseNode returns false if the backup has fewer files.
func loseNode(t *testing.T, c *cluster.Cluster, shard uint32, file int64, then fate) bool {
	ctx, repo := t.Context(), t.TempDir()
	cluster.MustExec(t, 0, "backup", "init", repo)
	var source backup.Source
	for _, addr := range c.Addrs() {
		source.Nodes = append(source.Nodes, func(ctx context.Context) (*admin.Conn, error) {
			nc, err := net.Dial("tcp", addr)
			if err != nil {
				return nil, err
			}
			return admin.NewConn(ctx, nc, 0), nil
		})
	}
	victim := c.Leader(c.Nodes[0], shard)
	var files atomic.Int64
	r := openRepository(t, repo, func(string) {
		if files.Add(1) == file {
			c.Kill(victim)
			if then == staysDead {
				return
			}
			if err := c.Launch(victim); err != nil {
				t.Error(err)
			}
		}
	})
	_, failure := r.Create(ctx, source)
	t.Logf("the leader of shard %d is killed at file %d of %d: %v", shard, file, files.Load(), failure)
	more := files.Load() >= file
	files.Store(file)
	if all, err := r.Backups(ctx); err != nil || (len(all) == 1) != (failure == nil) {
		t.Fatalf("%d manifests, %v", len(all), err)
	}
	if then == restarts {
		c.WaitHealthy()
	}
	noViews(t, cluster.Others(c, victim)[0])
	if failure != nil {
		cluster.MustExec(t, 0, "backup", "create", repo, "--addr", cluster.AddrList(c))
	}
	if then == staysDead {
		c.Restart(victim)
		c.WaitHealthy()
	}
	out := filepath.Join(t.TempDir(), "all.jsonl")
	cluster.MustExec(t, 0, "export", out, "--from-backup", repo)
	if n := strings.Count(cluster.ReadFile(t, out), `"id":`); n != 1000 {
		t.Fatalf("the backup has %d entries", n)
	}
	return more
}

// noViews waits up to a minute until the leaders of two shards have no views: a node takes those of two backups, and no more.
func noViews(t *testing.T, via *cluster.Node) {
	conn := cluster.AdminConn(t, via)
	defer conn.Close()
	began := time.Now()
	defer func() {
		if took := time.Since(began); took > time.Minute {
			t.Errorf("views were open for %v", took)
		}
	}()
	cluster.Eventually(t, "no view is open", func() bool {
		free := true
		for _, words := range []string{"OPEN a 1", "OPEN a 2", "OPEN b 1", "OPEN b 2", "CLOSE a", "CLOSE b"} {
			_, err := conn.Do(strings.Fields("MILLRACE BACKUP " + words)...)
			free = free && err == nil
		}
		return free
	})
}

// TestBackupOnFullDisk gives create, export, restore and verify --deep too little room. Each says so and ends, and leaves nothing that
// looks whole. create and restore then succeed once there is room.
func TestBackupOnFullDisk(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	const plenty = 1 << 20
	disk, resize := cluster.SmallDisk(t)
	c, repo := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2}), t.TempDir()
	addNoise(t, c, 1000) // 4 MiB
	wantFull := func(env []string, args ...string) {
		t.Helper()
		if code, out := cluster.ExecEnv(t, env, args...); code != 10 || !strings.Contains(out, "no space left") || strings.Contains(out, "goroutine") {
			t.Fatalf("%v: exit code %d\n%s", args, code, out)
		}
	}

	resize(2 << 10)
	cluster.MustExec(t, 0, "backup", "init", disk)
	wantFull(nil, "backup", "create", disk, "--addr", cluster.AddrList(c))
	cluster.MustExec(t, 1, "backup", "verify", disk)
	os.WriteFile(filepath.Join(disk, "rest"), make([]byte, 2<<20), 0o600) // takes the last block
	cluster.MustExec(t, 0, "backup", "prune", disk, "--yes")
	resize(plenty)
	cluster.MustExec(t, 0, "backup", "create", disk, "--addr", cluster.AddrList(c))
	c.Close()
	if err := os.CopyFS(repo, os.DirFS(disk)); err != nil {
		t.Fatal(err)
	}

	small, resize := cluster.SmallDisk(t)
	resize(1 << 10)
	for _, name := range []string{"all.rdb", "all.jsonl"} {
		wantFull(nil, "export", filepath.Join(small, name), "--from-backup", repo)
		if code, out := cluster.ExecEnv(t, []string{"TMPDIR=" + small}, "export", filepath.Join(t.TempDir(), name), "--from-backup", repo); code != 0 {
			t.Errorf("with a TMPDIR of a quarter of the data: exit code %d\n%s", code, out)
		}
		if left, _ := os.ReadDir(small); len(left) > 0 {
			t.Errorf("the export of %s has left %v", name, left)
		}
	}

	// 4 KiB are full before the databases are open, 1 MiB in the first shard, and 3 MiB in the last.
	sizes := []int{4, 1 << 10, 3 << 10}
	if *backupFaults {
		sizes = append(sizes, 8, 12, 16, 24, 32, 64, 128, 256, 512, 2<<10, 3584)
	}
	for _, kiB := range sizes {
		disk, resize := cluster.SmallDisk(t)
		resize(kiB)
		if kiB <= 1<<10 {
			wantFull([]string{"TMPDIR=" + disk}, "backup", "verify", repo, "--deep")
			if n := cluster.BytesIn(disk); n > 0 {
				t.Errorf("with %d KiB, verify has left %d bytes", kiB, n)
			}
		}
		dir := filepath.Join(disk, "data")
		wantFull(nil, "backup", "restore", repo, dir)
		if _, err := os.Stat(filepath.Join(dir, "node.json")); err == nil {
			t.Errorf("with %d KiB, half a restore has an identity", kiB)
		}
		resize(plenty)
		cluster.MustExec(t, 0, "backup", "restore", repo, dir)
		cluster.MustExec(t, 0, "doctor", "--data", dir)
	}

	// A restore finds a missing piece before it writes any state. The largest file is a piece of the state.
	os.Remove(cluster.LargestFile(t, filepath.Join(repo, "pieces", "*", "*")))
	cluster.MustExec(t, 12, "backup", "restore", repo, filepath.Join(disk, "other"))
	if _, err := os.Stat(filepath.Join(disk, "other", "state")); err == nil {
		t.Error("a restore that lacks a piece has begun to write")
	}
}
