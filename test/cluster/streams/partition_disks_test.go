package streams

import (
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// TestStreamLargerThanAnyDisk writes 1 GiB that cannot be compressed to one name, on four nodes with disks of 768 MiB, and reads it back.
// That is what docs/how-to/sizing.md asks for: 256 MiB of entries, up to 328 MiB for the files of the log, the reserve and the ballast.
func TestStreamLargerThanAnyDisk(t *testing.T) {
	cluster.SkipIfShort(t)
	const nodes, diskKiB, valueBytes, batch = 4, 768 << 10, 16 << 10, 128
	const entries = 1 << 30 / valueBytes
	var disks []string
	for range nodes {
		disk, resize := cluster.SmallDisk(t)
		resize(diskKiB)
		disks = append(disks, disk)
	}
	c := cluster.Start(t, cluster.Options{
		Nodes: nodes, Shards: nodes, Args: []string{"--replicas", "1"},
		Hosts: func(i int) cluster.Host { return cluster.Host{Dir: filepath.Join(disks[i], "node")} },
	})
	awaitOneShardEach(t, c)
	cluster.WantReply(t, c.Nodes[0], "XPART CREATE events 16 BY k", "OK")
	value := func(key string) string {
		var seed [32]byte
		copy(seed[:], key)
		b := make([]byte, valueBytes)
		rand.NewChaCha8(seed).Read(b)
		return string(b)
	}
	usedMiB := func() (used []int64) {
		for _, disk := range disks {
			used = append(used, cluster.BytesIn(disk+"/")>>20)
		}
		return used
	}
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	began := time.Now()
	for first := 0; first < entries; first += batch {
		p := cl.Pipeline()
		for i := first; i < first+batch; i++ {
			key := strconv.Itoa(i)
			p.XAdd(t.Context(), &redis.XAddArgs{Stream: "events", Values: []string{"k", key, "v", value(key)}})
		}
		if _, err := p.Exec(t.Context()); err != nil {
			t.Fatalf("after %d MiB, with %v MiB on the disks: %v", first*valueBytes>>20, usedMiB(), err)
		}
	}
	t.Logf("written in %v; the disks hold %v MiB", time.Since(began).Round(time.Second), usedMiB())
	seen, last := make(map[string]bool), "0-0"
	for len(seen) < entries {
		page, err := cl.XRangeN(t.Context(), "events", "("+last, "+", batch).Result()
		if len(page) == 0 {
			t.Fatalf("after %d of %d entries: %v", len(seen), entries, err)
		}
		for _, m := range page {
			key, _ := m.Values["k"].(string)
			if seen[key] || cluster.CompareIDs(m.ID, last) <= 0 || m.Values["v"] != value(key) {
				t.Fatalf("%s, after %s, with the key %q is repeated, out of order or changed", m.ID, last, key)
			}
			seen[key], last = true, m.ID
		}
	}
	cluster.WantReply(t, c.Nodes[1], "XLEN events", strconv.Itoa(entries))
}
