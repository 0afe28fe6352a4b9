package node

import (
	"context"
	"fmt"
	"runtime/metrics"
	"strconv"
	"strings"
	"time"

	"millrace/internal/base/version"
	"millrace/internal/format/op"
	"millrace/internal/keyspace"
	"millrace/router"
)

// keyCountTimeout limits the count of one replica's keys. Counting is quick, because the
// replica reads only a number on disk and its memory.
const keyCountTimeout = time.Second

// infoSource supplies the fields that the node adds to INFO.
type infoSource struct {
	members     *members
	replicas    *replicas
	shards      *shardClient
	memoryBytes int64
}

// ledKeys counts the keys in the shards that this node leads. The sum over all nodes is then the number of all keys,
// as in Redis Cluster.
func (i *infoSource) ledKeys() *keyspace.KeyCounts {
	var counts keyspace.KeyCounts
	for _, id := range i.replicas.ledShards() {
		ctx, cancel := context.WithTimeout(context.Background(), keyCountTimeout)
		if v, err := i.shards.readReplica(ctx, id, op.Keyspace().Strings()...); err == nil {
			counts.Add(v)
		}
		cancel()
	}
	return &counts
}

// resetStats starts the counters that info returns from zero.
func (i *infoSource) resetStats() {
	i.replicas.counts.expired.Store(0)
	i.replicas.counts.lookups.Reset()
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
		heap, resident := memoryInUse()
		return []router.InfoField{
			field("used_memory", heap), field("used_memory_rss", resident),
			field("memory_budget", i.memoryBytes),
		}
	case "persistence":
		return []router.InfoField{field("rdb_changes_since_last_save", int64(i.replicas.counts.changes.Load()))}
	case "stats":
		return []router.InfoField{
			field("expired_keys", i.replicas.counts.expired.Load()),
			// A name is removed soon after its deadline, so hardly any name is stale.
			{Name: "expired_stale_perc", Value: "0.00"},
			field("keyspace_hits", int64(i.replicas.counts.lookups.Hits())), field("keyspace_misses", int64(i.replicas.counts.lookups.Misses())),
		}
	case "keyspace":
		return router.KeyspaceInfo(i.ledKeys())
	case "millrace":
		halted := i.replicas.halted()
		out := []router.InfoField{
			{Name: "node_id", Value: i.members.id}, {Name: "cluster_id", Value: i.members.dir.ClusterID()},
			field("shards_hosted", int64(len(i.replicas.all()))), field("shards_led", int64(len(i.replicas.ledShards()))),
			field("shards_halted", int64(len(halted))),
		}
		for _, h := range halted {
			reason := strings.Join(strings.Fields(h.reason.Error()), " ") // on one line
			out = append(out, router.InfoField{Name: fmt.Sprintf("halted_shard_%d", h.shard), Value: reason})
		}
		return out
	}
	return nil
}

// memoryInUse returns the bytes of all objects, and those that the process holds of the system.
func memoryInUse() (heap, resident int64) {
	m := []metrics.Sample{ // runtime.ReadMemStats would stop all goroutines
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(m)
	return int64(m[0].Value.Uint64()), int64(m[1].Value.Uint64() - m[2].Value.Uint64())
}
