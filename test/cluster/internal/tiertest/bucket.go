package tiertest

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"millrace/internal/objstore/s3test"
	"millrace/test/cluster"
)

// Bucket is a mock of S3 for the cold entries of a cluster.
type Bucket struct {
	*s3test.Server
	Flag string // --tier with its address
}

// Segments returns the names of all objects but markers and holds, in order.
func (b *Bucket) Segments() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.Objects())), func(name string) bool {
		return strings.HasPrefix(name, "markers/") || strings.HasPrefix(name, "holds/")
	})
}

// hasParts reports whether the bucket has parts of an unfinished upload.
func (b *Bucket) hasParts() bool {
	reply := httptest.NewRecorder()
	b.ServeHTTP(reply, httptest.NewRequest(http.MethodGet, "/bucket?uploads", nil))
	return strings.Contains(reply.Body.String(), "<UploadId>")
}

// StoredBytes returns the size of the objects in the bucket.
func (b *Bucket) StoredBytes() (sum int64) {
	for _, size := range b.Objects() {
		sum += size
	}
	return sum
}

// StartBucket starts an empty bucket, which ends with the test.
func StartBucket(t *testing.T) *Bucket {
	s := s3test.Start()
	t.Cleanup(s.Close)
	return &Bucket{s, "--tier=" + s.URL()}
}

// Start starts a cluster with a new bucket and a tier-grace of one second.
func Start(t *testing.T, o cluster.Options) (*cluster.Cluster, *Bucket) {
	t.Helper()
	b := StartBucket(t)
	o.Args = append([]string{"--ballast=0", b.Flag}, o.Args...)
	c := cluster.Start(t, o)
	cluster.MustOperate(t, c.Nodes[0], "CLUSTER SET tier-grace 1s")
	return c, b
}

// AwaitNoGarbage waits until the bucket has only the segments of key, and the garbage list is empty.
func AwaitNoGarbage(t *testing.T, b *Bucket, n *cluster.Node, key string) {
	t.Helper()
	c := cluster.AdminConn(t, n)
	cluster.Eventually(t, "the garbage is deleted", func() bool {
		st, err := c.Tier()
		return err == nil && len(st.Gaps) == 0 && st.Garbage == 0 && !b.hasParts() &&
			int64(len(b.Segments())) == max(PolicyNumber(n, key, "cold-segments"), 0)
	})
}
