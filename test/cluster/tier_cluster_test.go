package cluster

import (
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/internal/objstore/s3test"
)

// tierBucket is a mock of S3 for the cold entries of a cluster.
type tierBucket struct {
	*s3test.Server
	flag string // --tier with its address
}

func startTierBucket(t *testing.T) *tierBucket {
	s := s3test.Start()
	t.Cleanup(s.Close)
	return &tierBucket{s, "--tier=" + s.URL()}
}

// segments returns the names of all objects but markers and holds, in order.
func (b *tierBucket) segments() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.Objects())), func(name string) bool {
		return strings.HasPrefix(name, "markers/") || strings.HasPrefix(name, "holds/")
	})
}

// startTiered starts a cluster with a new bucket and a tier-grace of one second.
func startTiered(t *testing.T, o Options) (*Cluster, *tierBucket) {
	t.Helper()
	b := startTierBucket(t)
	o.Args = append([]string{"--ballast=0", b.flag}, o.Args...)
	c := Start(t, o)
	mustOperate(t, c.Nodes[0], "CLUSTER SET tier-grace 1s")
	return c, b
}

// tierValueBytes is the size of a tierValue. 256 entries make a MiB.
const tierValueBytes = 4 << 10

// tierValue returns the value of the entry i-0, which cannot be compressed.
func tierValue(i int) string {
	var seed [32]byte
	copy(seed[:], strconv.Itoa(i))
	b := make([]byte, tierValueBytes)
	rand.NewChaCha8(seed).Read(b)
	return string(b)
}

func tierID(i int) string { return fmt.Sprint(i, "-0") }

// addTierEntries adds the entries from first-0 to last-0, each with its tierValue in the field v.
func addTierEntries(t *testing.T, n *Node, key string, first, last int) {
	t.Helper()
	cl := client(n.Addr.Client)
	defer cl.Close()
	for first <= last {
		p := cl.Pipeline()
		for ; first <= last && p.Len() < 128; first++ {
			p.Do(t.Context(), "XADD", key, tierID(first), "v", tierValue(first))
		}
		if _, err := p.Exec(t.Context()); err != nil {
			t.Fatalf("XADD before %d: %v", first, err)
		}
	}
}

// fillCold gives a new stream the entries from 1-0 to last-0, and waits until less than a MiB of them is hot.
func fillCold(t *testing.T, n *Node, key string, last int) {
	t.Helper()
	addTierEntries(t, n, key, 1, last)
	wantReply(t, n, "XCFGSET "+key+" LOCAL-MAXBYTES 1mb", "OK")
	awaitUploads(t, n, key)
}

// awaitUploads waits until a stream has cold entries, and is within its LOCAL-MAXBYTES.
func awaitUploads(t *testing.T, n *Node, key string) {
	t.Helper()
	eventually(t, key+" is within its local limit", func() bool {
		return policyNumber(n, key, "cold-entries") > 0 && policyNumber(n, key, "local-bytes") <= policyNumber(n, key, "local-maxbytes")
	})
}

// policyNumber returns a field of XINFO STREAM key POLICY, or -1 if the command fails or the field is no number.
func policyNumber(n *Node, key, field string) int64 {
	number := int64(-1)
	_, rest, _ := strings.Cut(reply(n, "XINFO STREAM "+key+" POLICY"), field+":")
	fmt.Sscan(strings.TrimSuffix(rest, "]"), &number)
	return number
}

// wantTierEntries checks that XRANGE finds exactly the entries from first-0 to last-0.
func wantTierEntries(t *testing.T, n *Node, key string, first, last int) {
	t.Helper()
	cl := client(n.Addr.Client)
	defer cl.Close()
	wantPages(t, first, last, func(after string) ([]redis.XMessage, error) {
		return cl.XRangeN(t.Context(), key, "("+after, "+", 200).Result()
	})
}

// wantPages checks that next returns the entries from first-0 to last-0, and then none. It gets the last ID so far.
func wantPages(t *testing.T, first, last int, next func(after string) ([]redis.XMessage, error)) {
	t.Helper()
	for i, after := first, "0-0"; ; {
		page, err := next(after)
		if err != nil || len(page) == 0 && i != last+1 {
			t.Fatalf("the entries end after %s, want %d-0: %v", after, last, err)
		}
		if len(page) == 0 {
			return
		}
		for _, m := range page {
			if v, _ := m.Values["v"].(string); m.ID != tierID(i) || v != tierValue(i) {
				t.Fatalf("%s with the value %.16s… follows %s, want %s", m.ID, hex.EncodeToString([]byte(v)), after, tierID(i))
			}
			i, after = i+1, m.ID
		}
	}
}
