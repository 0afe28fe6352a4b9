package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// The spread keys lie on all shards and stay there while all clients are tested. Each client
// looks for them with a scan, before and after a node is killed.
const (
	spreadKeys    = 60
	spreadPattern = "spread-*"
)

// spread sets the spread keys.
func spread(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: c.Addrs()[0]})
	defer client.Close()
	for i := range spreadKeys {
		if err := client.Set(t.Context(), fmt.Sprintf("spread-%d", i), "v", 0).Err(); err != nil {
			t.Fatal(err)
		}
	}
}

// errMissed says that a scan of all masters missed keys, because a leadership moved meanwhile.
var errMissed = errors.New("the masters have too few keys")

// once returns the keys that a cluster client found on all masters, each once. A master shows
// all keys to a connection that has not asked for the topology, and most clients ask on one
// connection only (docs/design/keyspace.md).
func once(keys []string) ([]string, error) {
	slices.Sort(keys)
	if keys = slices.Compact(keys); len(keys) < spreadKeys {
		return nil, errMissed
	}
	return keys, nil
}

// checkScan scans until the client answers, and checks that it found each spread key once.
func (s *session) checkScan() {
	s.t.Helper()
	var found []string
	s.must("scan", func(ctx context.Context) (err error) {
		found, err = s.q.scan(ctx, spreadPattern)
		return err
	})
	slices.Sort(found)
	if len(found) != spreadKeys || len(slices.Compact(slices.Clone(found))) != spreadKeys {
		s.t.Errorf("a scan found %d keys, want %d: %s", len(found), spreadKeys, strings.Join(found, " "))
	}
}
