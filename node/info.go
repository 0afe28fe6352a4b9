package node

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"millrace/internal/base/version"
	"millrace/internal/format/op"
	"millrace/internal/keyspace"
	"millrace/node/internal/members"
	"millrace/node/internal/metrics"
	"millrace/node/internal/replicas"
	"millrace/node/internal/shardclient"
	"millrace/router"
)

// keyCountTimeout limits the count of one replica's keys. Counting is quick, because the
// replica reads only a number on disk and its memory.
const keyCountTimeout = time.Second

// infoSource supplies the fields that the node adds to INFO.
type infoSource struct {
	members     *members.Roster
	replicas    *replicas.Set
	shards      *shardclient.Client
	memoryBytes int64
	vacuums     func() []router.InfoField
}

// ledKeys counts the keys in the shards that this node leads. The sum over all nodes is then the number of all keys,
// as in Redis Cluster.
func (i *infoSource) ledKeys() *keyspace.KeyCounts {
	var counts keyspace.KeyCounts
	for _, id := range i.replicas.LedShards() {
		ctx, cancel := context.WithTimeout(context.Background(), keyCountTimeout)
		if v, err := i.shards.ReadReplica(ctx, id, op.Keyspace().Strings()...); err == nil {
			counts.Add(v)
		}
		cancel()
	}
	return &counts
}

// resetStats starts the counters that info returns from zero.
func (i *infoSource) resetStats() {
	i.replicas.Counts.Expired.Store(0)
	i.replicas.Counts.Lookups.Reset()
}

// fields returns the fields that the node adds to a section of INFO.
func (i *infoSource) fields(section string) []router.InfoField {
	field := func(name string, v int64) router.InfoField {
		return router.InfoField{Name: name, Value: strconv.FormatInt(v, 10)}
	}
	switch section {
	case "server":
		return []router.InfoField{{Name: "millrace_commit", Value: version.Get().Revision()}}
	case "memory":
		heap, resident := metrics.MemoryInUse()
		return []router.InfoField{
			field("used_memory", heap), field("used_memory_rss", resident),
			field("memory_budget", i.memoryBytes),
		}
	case "persistence":
		return append(i.vacuums(), field("rdb_changes_since_last_save", int64(i.replicas.Counts.Changes.Load())))
	case "stats":
		return []router.InfoField{
			field("expired_keys", i.replicas.Counts.Expired.Load()),
			// A name is removed soon after its deadline, so hardly any name is stale.
			{Name: "expired_stale_perc", Value: "0.00"},
			field("keyspace_hits", int64(i.replicas.Counts.Lookups.Hits())), field("keyspace_misses", int64(i.replicas.Counts.Lookups.Misses())),
		}
	case "keyspace":
		return router.KeyspaceInfo(i.ledKeys())
	case "millrace":
		halted := i.replicas.Halted()
		out := []router.InfoField{
			{Name: "node_id", Value: i.members.ID}, {Name: "cluster_id", Value: i.members.Dir.ClusterID()},
			field("shards_hosted", int64(len(i.replicas.All()))), field("shards_led", int64(len(i.replicas.LedShards()))),
			field("shards_halted", int64(len(halted))),
		}
		for _, h := range halted {
			reason := strings.Join(strings.Fields(h.Reason.Error()), " ") // on one line
			out = append(out, router.InfoField{Name: fmt.Sprintf("halted_shard_%d", h.Shard), Value: reason})
		}
		return out
	}
	return nil
}
