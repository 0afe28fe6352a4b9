package backups

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"hash/fnv"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

var (
	backupMiB   = flag.Int("backup-mib", 0, "run TestBackupAtSize, with so many MiB in entries of 4 KiB")
	backupRates = flag.String("backup-rates", "4,8,16,64", "values of --rate at which it compares latencies for a minute")
)

// TestBackupAtSize takes a backup beside 10,000 XADDs a second, a second one after 1 % was added, and restores that. It prints
// latencies, sizes and times. make backup-size runs it.
func TestBackupAtSize(t *testing.T) {
	if *backupMiB == 0 {
		t.Skip("needs -backup-mib: see make backup-size")
	}
	c, repo := cluster.Start(t, cluster.Options{}), filepath.Join(t.TempDir(), "repo")
	cluster.WaitReplicas(t, c, 3)
	tool := func(args ...string) time.Duration {
		began := time.Now()
		if out, err := exec.Command(c.Binary(), args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return time.Since(began).Round(100 * time.Millisecond)
	}
	create := func() { t.Logf("a backup took %v", tool("backup", "create", repo, "--addr", cluster.AddrList(c))) }
	tool("backup", "init", repo)
	addNoise(t, c, *backupMiB<<8)
	t.Log("while compactions end:", pacedWrites(t, c, 1000, func() { time.Sleep(20 * time.Second) }))
	for rate := range strings.SplitSeq(*backupRates, ",") {
		compareAtRate(t, c, rate)
	}
	t.Log("beside a whole backup:", pacedWrites(t, c, 1000, create))
	addNoise(t, c, *backupMiB<<8/100)
	create()
	var backups []struct {
		Bytes    int64 `json:"bytes"`
		NewBytes int64 `json:"new_bytes"`
	}
	if err := json.Unmarshal([]byte(cluster.MustExec(t, 0, "backup", "list", repo, "-o", "json")), &backups); err != nil {
		t.Fatal(err)
	}
	t.Logf("the second backup has %d MiB, and sent %d", backups[1].Bytes>>20, backups[1].NewBytes>>20)
	c.Close()
	t.Logf("the restore took %v", tool("backup", "restore", repo, filepath.Join(t.TempDir(), "data")))
}

// compareAtRate prints the latencies with and without a backup. They drift by more than a tenth within
// minutes, so the backup is stopped and continued every three seconds.
func compareAtRate(t *testing.T, c *cluster.Cluster, rate string) {
	repo := filepath.Join(t.TempDir(), "repo")
	cluster.MustExec(t, 0, "backup", "init", repo)
	defer os.RemoveAll(repo)
	tool := exec.Command(c.Binary(), "backup", "create", repo, "--rate", rate, "--addr", cluster.AddrList(c))
	if err := tool.Start(); err != nil {
		t.Fatal(err)
	}
	defer tool.Wait()
	defer tool.Process.Signal(os.Interrupt)
	var with, without latencies
	turn := func(sum *latencies, then os.Signal) {
		l := pacedWrites(t, c, 1000, func() { time.Sleep(3 * time.Second) })
		sum.times, sum.took = append(sum.times, l.times...), sum.took+l.took
		tool.Process.Signal(then)
	}
	for range 10 {
		turn(&with, syscall.SIGSTOP)
		turn(&without, syscall.SIGCONT)
	}
	if done, _ := filepath.Glob(filepath.Join(repo, "backups", "*")); len(done) > 0 {
		t.Logf("--rate %s needs more data, because the backup has ended", rate)
		return
	}
	if locks, _ := filepath.Glob(filepath.Join(repo, "locks", "*")); len(locks) == 0 {
		t.Fatalf("the backup with --rate %s has failed", rate)
	}
	t.Logf("--rate %s, %.1f MiB/s written\nwith:    %v\nwithout: %v", rate, float64(cluster.BytesIn(repo)>>20)/with.took.Seconds(), with, without)
}

// addNoise adds n entries of 4 KiB to 100 streams.
func addNoise(t *testing.T, c *cluster.Cluster, n int) {
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	p := cl.Pipeline()
	for i := range n {
		if p.Do(t.Context(), "XADD", fmt.Sprint("noise", i%100), "*", "v", cluster.Noise(4<<10)); p.Len() == 500 || i == n-1 {
			if _, err := p.Exec(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// latencies are the times of the pipelines of pacedWrites.
type latencies struct {
	times []time.Duration
	took  time.Duration
}

// pacedDepth is the number of XADDs in such a pipeline.
const pacedDepth = 10

func (l latencies) String() string {
	all := slices.Sorted(slices.Values(l.times))
	return fmt.Sprintf("%.0f XADDs a second, p50 %v, p99 %v", float64(pacedDepth*len(all))/l.took.Seconds(), all[len(all)/2], all[len(all)*99/100])
}

// pacedWrites sends 10,000 XADDs a second to ten streams of about maxLen entries, until work returns.
func pacedWrites(t *testing.T, c *cluster.Cluster, maxLen int, work func()) (l latencies) {
	const writers, every = 10, 10 * time.Millisecond
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	times, began := make([][]time.Duration, writers), time.Now()
	for w := range writers {
		running.Go(func() {
			cl := cluster.NewClient(c.Nodes[w%len(c.Nodes)].Addr.Client)
			defer cl.Close()
			cl.Ping(t.Context()) // so that no time includes the connecting
			for next := began.Add(every * time.Duration(w) / writers); ctx.Err() == nil; next = next.Add(every) {
				time.Sleep(time.Until(next))
				sent := time.Now()
				if _, err := cl.Pipelined(t.Context(), func(p redis.Pipeliner) error {
					for range pacedDepth {
						p.Do(t.Context(), "XADD", fmt.Sprint("paced", w), "MAXLEN", "~", maxLen, "*", "f", "v")
					}
					return nil
				}); err != nil {
					t.Error(err)
				}
				times[w] = append(times[w], time.Since(sent).Round(10*time.Microsecond))
			}
		})
	}
	defer func() { // also if work ends the test
		stop()
		running.Wait()
		l = latencies{slices.Concat(times...), time.Since(began)}
	}()
	work()
	return l
}

// TestRestoreToOtherSizes restores a backup of three nodes to five nodes with twice the shards, and a backup
// of those to one node. All three clusters export the same lines.
func TestRestoreToOtherSizes(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	restored := func(from *cluster.Cluster) *cluster.Cluster {
		repo, dir := filepath.Join(t.TempDir(), "repo"), filepath.Join(t.TempDir(), "data")
		cluster.MustExec(t, 0, "backup", "init", repo)
		cluster.MustExec(t, 0, "backup", "create", repo, "--addr", cluster.AddrList(from))
		from.Close()
		cluster.MustExec(t, 0, "backup", "restore", repo, dir)
		return cluster.StartOn(t, dir)
	}
	three := cluster.Start(t, cluster.Options{Shards: 2})
	addNoise(t, three, 1000)
	leavePending(t, three, "noise0")
	want := exported(t, three)

	five := restored(three)
	for range 4 {
		five.Add()
	}
	cluster.WaitReplicas(t, five, 3)
	cluster.SplitNext(t, five)
	cluster.SplitNext(t, five)
	five.WaitHealthy()
	cluster.WantSameCopies(t, five)
	if got := exported(t, five); got != want {
		t.Errorf("five nodes export %s, want %s", got, want)
	}
	if got := exported(t, restored(five)); got != want {
		t.Errorf("one node exports %s, want %s", got, want)
	}
}

// exported returns the number of lines in an export, and a sum of them that does not depend on their order.
func exported(t *testing.T, c *cluster.Cluster) string {
	name := filepath.Join(t.TempDir(), "all.jsonl")
	cluster.MustExec(t, 0, "export", name, "--addr", cluster.AddrList(c))
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	lines, sum := 0, uint64(0)
	for s := bufio.NewScanner(f); s.Scan(); lines++ {
		h := fnv.New64a()
		h.Write(s.Bytes())
		sum += h.Sum64()
	}
	if lines < 1000 {
		t.Fatalf("the export has only %d lines", lines)
	}
	return fmt.Sprintf("%d lines with the sum %x", lines, sum)
}
