package faults

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// TestDamagedBlobFile flips a bit in a blob file of a new cluster. doctor, dump and a start name the file. If the operator
// lets the node start anyway, a read of the entries ends the node with exit code 12 instead of answering.
func TestDamagedBlobFile(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	n := c.Nodes[0]
	cl := cluster.NewClient(n.Addr.Client)
	for i := range 20 {
		if err := cl.XAdd(t.Context(), &redis.XAddArgs{Stream: "s", Values: []string{"v", cluster.Payload(0, i)}}).Err(); err != nil {
			t.Fatal(err)
		}
	}
	cl.Close()
	c.Terminate(n)
	c.Restart(n) // the entries are flushed by now, with or without a WAL
	c.Terminate(n)
	path := cluster.LargestFile(t, filepath.Join(n.Dir, "state", "*.blob"))
	flip(t, path)
	if code, out := cluster.Exec(t, "doctor", "--data", n.Dir); code != 12 || !strings.Contains(out, filepath.Base(path)) {
		t.Errorf("the doctor exits with %d:\n%s", code, out)
	}
	if code, out := cluster.Exec(t, "dump", "--data", n.Dir); code != 12 || !strings.Contains(out, filepath.Base(path)) || strings.Contains(out, "goroutine") {
		t.Errorf("dump exits with %d:\n%s", code, out)
	}
	refused(t, 12, freshArgs(n.Dir), filepath.Base(path))
	if err := writeFile(n.Dir, "accept-loss", ""); err != nil {
		t.Fatal(err)
	}
	c.Restart(n)
	c.WaitHealthy()
	cl = cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	if entries, err := cl.XRange(t.Context(), "s", "-", "+").Result(); err == nil {
		t.Errorf("%d entries were read", len(entries))
	}
	if code := c.Ended(n); code != 12 || !strings.Contains(c.LogTail(n, 10), filepath.Base(path)) {
		t.Errorf("exit code %d\n%s", code, c.LogTail(n, 10))
	}
}
