package resources

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/router/room"
	"millrace/test/cluster"
)

// TestBacklogDrainsOnLargeDisks lets producers push on after pops have stopped. The reserve is so large that a truncated log does
// not give it back. Once the producers have ended, a worker must get each job and be able to keep it, without more room.
func TestBacklogDrainsOnLargeDisks(t *testing.T) {
	cluster.SkipIfShort(t)
	const producers, jobsEach, jobBytes, nameBytes = 8, 16, 1 << 20, 8
	disks := []string{cluster.LargeDisk(t), cluster.LargeDisk(t), cluster.LargeDisk(t)}
	c := cluster.Start(t, cluster.Options{Hosts: func(i int) cluster.Host { return cluster.Host{Dir: filepath.Join(disks[i], "node")} }})
	c.WaitHealthy()
	ctx := t.Context()
	cl := redis.NewClient(&redis.Options{Addr: c.Nodes[0].Addr.Client, DB: 1, ReadTimeout: cluster.ExecTimeout, MaxRetries: -1})
	defer cl.Close()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(cl.LPush(ctx, "queue", "first").Err())
	must(cl.RPop(ctx, "queue").Err())
	for _, disk := range disks {
		cluster.FillDisk(t, disk, cluster.LargeReserveBytes*40/100)
	}
	cluster.Eventually(t, "pops are refused", func() bool { return redis.HasErrorPrefix(cl.RPop(ctx, "queue").Err(), "NOSPACE") })
	var pushing sync.WaitGroup
	for p := range producers {
		pushing.Go(func() {
			for i := range jobsEach {
				job := make([]byte, jobBytes)
				rand.Read(job)
				copy(job, fmt.Sprintf("%*d", nameBytes, p*jobsEach+i))
				if err := cl.LPush(ctx, "queue", job).Err(); err != nil {
					t.Errorf("a push within its share: %v", err)
				}
			}
		})
	}
	pushing.Wait()
	ended := time.Now()

	st, _ := c.Status(c.Nodes[0]) // it fails, because the cluster is not healthy
	held := slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == admin.WorkersHeld.Code })
	if !held || strings.Contains(fmt.Sprint(st.Problems), "delete") {
		t.Errorf("while workers are held, status says %v", st.Problems)
	}
	for done := make(map[string]bool); len(done) < producers*jobsEach; {
		job, err := cl.RPop(ctx, "queue").Result()
		if redis.HasErrorPrefix(err, "NOSPACE") && time.Since(ended) < 6*room.CalmTime {
			time.Sleep(200 * time.Millisecond)
			continue
		}
		must(err)
		if len(done) == 0 {
			t.Logf("the worker has resumed after %v", time.Since(ended).Round(time.Second))
		}
		must(cl.HSet(ctx, "unacked", "tag", job).Err())
		must(cl.HDel(ctx, "unacked", "tag").Err())
		done[job[:nameBytes]] = true
	}
}
