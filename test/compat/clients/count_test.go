package clients

import (
	"context"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"millrace/test/cluster"
)

// counters are cluster-aware clients that add up DBSIZE of all masters, and then count what SCAN
// finds on them. The programs get the address of a node and print both numbers.
var counters = []struct {
	name    string
	program []string
	count   func(ctx context.Context, addr string) (size, scanned int64, err error)
}{
	{"go-redis", nil, countGoRedis},
	{"rueidis", nil, countRueidis},
	{"redis-py", []string{systemPython, "-c", `
import sys, redis
host, port = sys.argv[1].split(":")
c = redis.cluster.RedisCluster(host=host, port=int(port))
print(c.dbsize(target_nodes="primaries"), len(list(c.scan_iter(count=7))))`}, nil},
	{"redis-rb", []string{"ruby", "-e", `
require "redis"
c = Redis.new(cluster: ["redis://" + ARGV[0]])
puts "#{c.dbsize} #{c.scan_each(count: 7).to_a.size}"`}, nil},
	{"node-redis", []string{"node", "-e", `
const redis = require("redis");
(async () => {
  const c = redis.createCluster({ rootNodes: [{ url: "redis://" + process.argv[1] }] });
  await c.connect();
  let size = 0, scanned = 0;
  for (const { client } of c.getMasters()) {
    size += await client.dbSize();
    for await (const _ of client.scanIterator({ COUNT: 7 })) scanned++;
  }
  console.log(size, scanned);
  await c.quit();
})();`}, nil},
	{"phpredis", []string{"php", "-r", `
$c = new RedisCluster(null, [$argv[1]]);
$size = $scanned = 0;
foreach ($c->_masters() as $node) {
  $size += $c->dbSize($node);
  $cursor = null;
  while (($keys = $c->scan($cursor, $node, "*", 7)) !== false) $scanned += count($keys);
}
echo "$size $scanned\n";`}, nil},
}

// TestCounts counts keys with cluster-aware clients while every connection sees one node. Each key
// counts once.
func TestCounts(t *testing.T) {
	c := cluster.Start(t, cluster.Options{Args: []string{"--keyspace-scope", "node"}})
	spread(t, c)
	awaitShares(t, c)
	t.Setenv("NODE_PATH", "/usr/share/nodejs") // see nodeRedis
	for _, cl := range counters {
		t.Run(cl.name, func(t *testing.T) {
			if cl.program != nil {
				needs(t, cl.program[0])
				cl.count = func(ctx context.Context, addr string) (int64, int64, error) { return runCounter(ctx, cl.program, addr) }
			}
			// While a leadership moves, a shard may be met twice or not at all.
			for deadline := time.Now().Add(sessionPatience); ; time.Sleep(100 * time.Millisecond) {
				size, scanned, err := cl.count(t.Context(), c.Addrs()[0])
				if err == nil && size == spreadKeys && scanned == spreadKeys {
					return
				}
				if time.Now().After(deadline) {
					t.Fatalf("DBSIZE adds up to %d, SCAN finds %d keys, %v, want %d", size, scanned, err, spreadKeys)
				}
			}
		})
	}
}

// awaitShares waits until at least two nodes have a share of the spread keys.
func awaitShares(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for deadline := time.Now().Add(sessionPatience); ; time.Sleep(100 * time.Millisecond) {
		shares := 0
		for _, addr := range c.Addrs() {
			one := redis.NewClient(&redis.Options{Addr: addr})
			if n, err := one.DBSize(t.Context()).Result(); err == nil && 0 < n && n < spreadKeys {
				shares++
			}
			one.Close()
		}
		if shares > 1 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d nodes have a share of the keys", shares)
		}
	}
}

// runCounter runs a program and reads the numbers that it prints.
func runCounter(ctx context.Context, program []string, addr string) (size, scanned int64, err error) {
	out, err := exec.CommandContext(ctx, program[0], append(program[1:len(program):len(program)], addr)...).Output()
	if err != nil {
		return 0, 0, err
	}
	a, b, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
	if size, err = strconv.ParseInt(a, 10, 64); err != nil {
		return 0, 0, err
	}
	scanned, err = strconv.ParseInt(b, 10, 64)
	return size, scanned, err
}

func countGoRedis(ctx context.Context, addr string) (size, scanned int64, err error) {
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}})
	defer c.Close()
	var found atomic.Int64 // ForEachMaster calls its function concurrently
	err = c.ForEachMaster(ctx, func(ctx context.Context, one *redis.Client) error {
		it := one.Scan(ctx, 0, "", 7).Iterator()
		for range it.Vals(ctx) {
			found.Add(1)
		}
		return it.Err()
	})
	if err == nil {
		size, err = c.DBSize(ctx).Result() // of all masters
	}
	return size, found.Load(), err
}

func countRueidis(ctx context.Context, addr string) (size, scanned int64, err error) {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, DisableCache: true})
	if err != nil {
		return 0, 0, err
	}
	defer c.Close()
	for _, node := range c.Nodes() {
		n, err := node.Do(ctx, node.B().Dbsize().Build()).AsInt64()
		if err != nil {
			return 0, 0, err
		}
		size += n
		for cursor := uint64(0); ; {
			e, err := node.Do(ctx, node.B().Scan().Cursor(cursor).Count(7).Build()).AsScanEntry()
			if err != nil {
				return 0, 0, err
			}
			scanned += int64(len(e.Elements))
			if cursor = e.Cursor; cursor == 0 {
				break
			}
		}
	}
	return size, scanned, nil
}
