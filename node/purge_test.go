package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"millrace/internal/base/tick"
	"millrace/node/datadir"
	"millrace/node/internal/purge"
)

// skippingClock moves the clock of a node instead of a long sleep.
type skippingClock struct{ *clock }

func (c skippingClock) Now() time.Time { return time.UnixMilli(c.nowMS()) }

func (c skippingClock) Sleep(ctx context.Context, d time.Duration) bool {
	if d > time.Second {
		c.offsetMS.Add(d.Milliseconds())
		d = 0
	}
	return tick.Sleep(ctx, d)
}

// TestPurgeOfColdEntries runs a purge with the node's own keeper, claim and cache. Package purge tests each place.
func TestPurgeOfColdEntries(t *testing.T) {
	n := startTieredNode(t)
	value := make([]byte, 256<<10) // it cannot be compressed, so files show it as it is
	var secret []byte
	for id := range 10 {
		rand.Read(value)
		if id == 1 {
			secret = bytes.Clone(value[1000:1032])
		}
		if err := n.client.Do(t.Context(), "XADD", "s", id+1, "v", value).Err(); err != nil {
			t.Fatal(err)
		}
	}
	n.ask("XCFGSET s LOCAL-MAXBYTES 1048576")
	n.until("the entry is cold", func() bool { return n.policy("s", "cold-entries") > 2 })
	n.ask("XDEL s 2-0")
	want := n.ask("XRANGE s - +")
	cache := filepath.Join(n.n.cfg.DataDir, datadir.TierCacheDir)
	has := func(dir string) (found bool) {
		filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
			content, _ := os.ReadFile(path)
			found = found || bytes.Contains(content, secret)
			return nil
		})
		return found
	}
	if !has(n.bucket) || !has(cache) {
		t.Fatalf("before the purge, the secret is in the bucket: %v, in the cache: %v", has(n.bucket), has(cache))
	}
	env := n.n.purgeEnv()
	env.Clock = skippingClock{&n.n.clock}
	done := make(chan error)
	for range 2 {
		go func() { done <- purge.Shard(t.Context(), env, n.n.members.Table().Shards()[0].ID, nil) }()
	}
	for range 2 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if !has(cache) {
		t.Error("the purge of a shard has emptied the node's cache")
	}
	if err := n.n.tier.Vacuum(t.Context()); err != nil {
		t.Error(err)
	}
	if has(n.bucket) || has(cache) {
		t.Errorf("after the purge, the secret is in the bucket: %v, in the cache: %v", has(n.bucket), has(cache))
	}
	if n.ask("XRANGE s - +") != want {
		t.Error("the other entries have changed")
	}
}
