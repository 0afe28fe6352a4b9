package faults

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"millrace/node/datadir"
	"millrace/node/offline"
	"millrace/test/cluster"
)

// maxImages bounds the copies of one node's directory.
const maxImages = 150

// frozen reports whether no thread of a process runs or is in a system call.
func frozen(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, file := range threads {
		if stat, err := os.ReadFile(file); err == nil && !strings.Contains(string(stat), ") T ") && !strings.Contains(string(stat), ") Z ") {
			return false
		}
	}
	return true
}

// takeImages copies dir, as a kill of p would leave it, whenever a file has come or gone. The copies are below to.
func takeImages(ctx context.Context, t *testing.T, p *os.Process, dir, to string) {
	names := func() string {
		top, _ := filepath.Glob(filepath.Join(dir, "*"))
		databases, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
		staged, _ := filepath.Glob(filepath.Join(dir, "*", "*", "*"))
		return fmt.Sprint(top, databases, staged)
	}
	last := ""
	for n := 0; n < maxImages && ctx.Err() == nil; time.Sleep(200 * time.Microsecond) {
		if now := names(); now == last || !strings.Contains(now, datadir.IdentityFile) {
			continue
		}
		if p.Signal(syscall.SIGSTOP) != nil {
			return
		}
		for !frozen(p.Pid) && ctx.Err() == nil {
			time.Sleep(100 * time.Microsecond)
		}
		_, err := os.Stat(filepath.Join(dir, datadir.IdentityFile))
		if last = names(); err == nil && ctx.Err() == nil {
			n++
			if err := os.CopyFS(filepath.Join(to, fmt.Sprint(filepath.Base(dir), "-", n)), os.DirFS(dir)); err != nil {
				t.Error(err)
			}
		}
		_ = p.Signal(syscall.SIGCONT) // fails if the process has ended
	}
}

// TestToolsAtAnyMoment runs doctor, dump and recover survey on copies of directories that were taken during first starts, a join with
// snapshots, a split and the removal of replicas.
func TestToolsAtAnyMoment(t *testing.T) {
	cluster.SkipIfShort(t)
	dirs, images := t.TempDir(), t.TempDir()
	ctx, stop := context.WithCancel(t.Context())
	var takers sync.WaitGroup
	defer takers.Wait()
	defer stop()
	c := cluster.Start(t, cluster.Options{Shards: 2, Args: []string{"--log-records=64"}, Hosts: func(i int) cluster.Host {
		dir := filepath.Join(dirs, fmt.Sprint("node", i+1))
		return cluster.Host{Dir: dir, Start: func(cmd *exec.Cmd) error {
			err := cmd.Start()
			if err == nil {
				takers.Go(func() { takeImages(ctx, t, cmd.Process, dir, images) })
			}
			return err
		}}
	}})
	first := c.Nodes[0]
	cl := cluster.NewClient(first.Addr.Client)
	defer cl.Close()
	for i := range 200 {
		_ = cl.Set(ctx, fmt.Sprint("k", i), "v", 0).Err() // a pause may cause an election
	}
	for i := range 80 { // so that the map's log is truncated too
		_ = cl.Do(ctx, "MILLRACE", "CLUSTER", "SET", "snapshot-rate", fmt.Sprint(64+i, "MiB")).Err()
	}
	cluster.MustExec(t, 0, "shard", "split", "1", "--yes", "--addr", first.Addr.Client)
	c.Add()
	cluster.WaitReplicas(t, c, 3)
	cluster.MustExec(t, 0, "shard", "split", "2", "--yes", "--addr", first.Addr.Client)
	cluster.Eventually(t, "a replica is removed", func() bool {
		for _, n := range c.Nodes {
			if strings.Contains(c.LogTail(n, 1<<20), "replica was removed") {
				return true
			}
		}
		return false
	})
	stop()
	takers.Wait()
	c.Close()
	all, _ := filepath.Glob(filepath.Join(images, "*"))
	if t.Logf("%d copies", len(all)); len(all) < 20 {
		t.Error("the test shows little")
	}
	for _, dir := range all {
		up, err := offline.Diagnose(dir, nil)
		if err != nil || !up.Healthy {
			t.Errorf("doctor on %s: %+v, %v", filepath.Base(dir), up.Checks, err)
			continue
		}
		if err := offline.Dump(dir, io.Discard, offline.DumpOptions{Log: true, State: true}); err != nil {
			t.Errorf("dump of %s: %v", filepath.Base(dir), err)
		}
		if _, err := offline.MakeSurvey(dir); err != nil && up.ClusterID != "" {
			t.Errorf("survey of %s: %v", filepath.Base(dir), err)
		}
	}
}
