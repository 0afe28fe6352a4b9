package backups

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/internal/base/tick"
	"millrace/test/cluster"
)

// watchLag looks ten times a second how old the latest moment of a repository is. stop prints these lags.
func watchLag(t *testing.T, repo string) (stop func()) {
	r := openRepository(t, repo, nil)
	ctx, cancel := context.WithCancel(t.Context())
	var lags []time.Duration
	var watching sync.WaitGroup
	watching.Go(func() {
		for tick.Sleep(ctx, 100*time.Millisecond) {
			if p, err := r.Find(ctx, "latest"); err == nil { // there is none before the first backup
				lags = append(lags, time.Since(p.Time).Round(time.Millisecond))
			}
		}
	})
	t.Cleanup(watching.Wait)
	return func() {
		cancel()
		watching.Wait()
		if slices.Sort(lags); len(lags) > 0 {
			t.Logf("the lag of the archive in %d looks: p50 %v, p99 %v", len(lags), lags[len(lags)/2], lags[len(lags)*99/100])
		}
	}
}

var (
	archiveMoments = flag.Int("archive-moments", 6, "moments that TestArchive restores")
	archiveEvery   = flag.String("archive-every", "300ms", "time between two segments of TestArchive")
)

// TestArchive archives a cluster under load, while a leader is killed and a shard is split. An ID has the time of its
// record, so each moment must have exactly the entries up to it. The last one becomes a new cluster, which outlives its first node.
func TestArchive(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, repo := cluster.Start(t, cluster.Options{Shards: 2}), filepath.Join(t.TempDir(), "repo")
	cluster.WaitReplicas(t, c, 3)
	addr := "--addr=" + strings.Join(c.Addrs(), ",")
	cluster.MustExec(t, 0, "acl", "set", "ann", "on", addr, "--yes")
	cluster.MustExec(t, 0, "backup", "init", repo)
	l := cluster.StartLoad("archive", 8, c.Nodes[0].Addr.Client)
	stop := cluster.Background(t, c.Binary(), "backup", "archive", repo, addr, "--every", *archiveEvery)
	stopWatching := watchLag(t, repo)
	type backup struct{ Time, Until time.Time }
	var backups []backup
	archived := func(least int) {
		now := time.Now()
		cluster.Eventually(t, "the archive reaches the present", func() bool {
			json.Unmarshal([]byte(cluster.MustExec(t, 0, "backup", "list", repo, "-o", "json")), &backups)
			return len(backups) >= least && slices.ContainsFunc(backups, func(b backup) bool { return b.Until.After(now.Add(time.Second)) })
		})
	}
	archived(1)
	leader := c.Leader(c.Nodes[0], 1)
	c.Kill(leader)
	c.Restart(leader)
	c.WaitHealthy()
	archived(1)
	cluster.MustExec(t, 0, "shard", "split", "2", addr)
	archived(2)
	cluster.MustExec(t, 0, "backup", "create", repo, addr) // it must not hide the archive from a restore or a prune
	archived(3)
	l.End(t, c)
	archived(3)
	for _, n := range c.Nodes {
		cluster.Eventually(t, "the status shows the archive", func() bool {
			st, err := c.Status(n)
			return err == nil && st.Archive != nil && !st.Archive.Behind
		})
	}
	stopWatching()
	stop()
	all := cluster.IDsOf(t, c.Nodes[0], l.Streams)
	c.Close()

	for i := range *archiveMoments {
		b := backups[i%len(backups)]
		at, file := b.Time, filepath.Join(t.TempDir(), "out.jsonl")
		if i >= len(backups) {
			at = at.Add(rand.N(b.Until.Sub(b.Time) + 1))
		}
		cluster.MustExec(t, 0, "export", file, "--from-backup", repo, "--at", at.Format(time.RFC3339Nano))
		lines, _ := os.ReadFile(file)
		var got []string
		for line := range bytes.Lines(lines) {
			var e struct{ ID, Key string }
			if json.Unmarshal(line, &e); e.ID != "" {
				got = append(got, e.ID+" "+e.Key)
			}
		}
		slices.Sort(got)
		if n, _ := slices.BinarySearch(all, fmt.Sprint(at.UnixMilli()+1)); !slices.Equal(got, all[:n]) {
			t.Errorf("at %v: %d entries, want %d", at, len(got), n)
		}
	}

	dir := filepath.Join(t.TempDir(), "data")
	cluster.MustExec(t, 0, "backup", "prune", repo, "--keep-last=1", "--keep-daily=0", "--yes")
	cluster.MustExec(t, 0, "backup", "restore", repo, dir)
	cluster.MustExec(t, 0, "doctor", "--data", dir)
	c = cluster.StartOn(t, dir)
	c.Add()
	last := c.Add()
	cluster.WaitReplicas(t, c, 3)
	c.Kill(c.Nodes[0])
	cluster.Eventually(t, "the others lead", func() bool {
		_, err := cluster.AdminConn(t, last).Do("DBSIZE")
		return err == nil
	})
	if got := cluster.IDsOf(t, last, l.Streams); !slices.Equal(got, all) || !strings.Contains(cluster.MustExec(t, 0, "acl", "list", "--addr", last.Addr.Client), "ann") {
		t.Errorf("the new cluster has %d of %d entries, or lacks the user", len(got), len(all))
	}
}
