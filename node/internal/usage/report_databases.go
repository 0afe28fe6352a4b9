package usage

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/internal/format/op"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/node/internal/gather"
	"millrace/node/internal/metrics"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

const (
	// sizeFlushPause is the least time between two flushes for MILLRACE DATABASES, because each makes small tables.
	sizeFlushPause = 10 * time.Second
	// sizeTimeout bounds the wait for such a flush, and that for the numbers of keys.
	sizeTimeout = time.Second
)

// databaseSizes runs MILLRACE DATABASES, and makes the metrics of databases. It walks no keys: a numbered database
// is one slot, and Pebble estimates the bytes of a range of slots from the indexes of its tables.
type databaseSizes struct {
	Env

	flushed atomic.Pointer[time.Time] // when flush last began one; nil: never
}

// shardSizes is the part of each database that is in one shard.
type shardSizes struct {
	Keys  [database.Count]int64 `json:"keys"`
	Bytes [database.Count]int64 `json:"bytes"`
}

func (d *databaseSizes) show(ctx context.Context, _ []string) resp.Value {
	return gather.All(ctx, d.Gatherer, []string{"databases"}, func(parts map[string]map[uint32]shardSizes, _ []string) any {
		byShard := make(map[uint32]shardSizes) // two nodes may both believe that they lead
		all := admin.Databases{Missing: []uint32{}}
		for _, s := range d.Members.Table().Shards() {
			for _, part := range parts {
				if sizes, ok := part[s.ID]; ok {
					byShard[s.ID] = sizes
				}
			}
			if _, ok := byShard[s.ID]; !ok {
				all.Missing = append(all.Missing, s.ID)
			}
		}
		all.Rows = slices.DeleteFunc(sumDatabases(byShard), func(row admin.Database) bool { return row.Keys == 0 })
		return all
	})
}

// part answers the sizes of the shards that this node leads.
func (d *databaseSizes) part(ctx context.Context, _ []string) resp.Value {
	led := d.LedShards()
	keys := d.countKeys(ctx, led) // first, because a read hands the deferred writes of its shard to Pebble
	d.flush()
	return subcommand.Reply(d.sizes(keys), nil)
}

// flush writes the memtables to disk, because Pebble's estimates lack them.
func (d *databaseSizes) flush() {
	last := d.flushed.Load()
	recent := last != nil && time.Since(*last) < sizeFlushPause
	if recent || !d.flushed.CompareAndSwap(last, new(time.Now())) {
		return
	}
	done, _ := d.State.Flusher.Start()
	select {
	case <-done:
	case <-time.After(sizeTimeout):
	}
}

// countKeys returns the numbers of keys in this node's replicas of some shards. It leaves out those that do not answer.
func (d *databaseSizes) countKeys(ctx context.Context, shards []uint32) map[uint32]keyspace.KeyCounts {
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	byShard := make(map[uint32]keyspace.KeyCounts)
	for _, id := range shards {
		if v, err := d.ReadReplica(ctx, id, op.Keyspace().Strings()...); err == nil {
			var counts keyspace.KeyCounts
			counts.Add(v)
			byShard[id] = counts
		}
	}
	return byShard
}

// sizes adds the bytes to the numbers of keys. It leaves out a shard that has no estimate.
func (d *databaseSizes) sizes(keys map[uint32]keyspace.KeyCounts) map[uint32]shardSizes {
	byShard := make(map[uint32]shardSizes)
	for _, s := range d.Members.Table().Shards() {
		counts, ok := keys[s.ID]
		if !ok {
			continue
		}
		var sizes shardSizes
		for db, c := range counts {
			if sizes.Keys[db] = int64(c.Keys); c.Keys > 0 {
				d.Databases.Add(database.Number(db)) // it may have come with a snapshot
			}
		}
		var err error
		if sizes.Bytes, err = d.estimate(s.First, s.Last); err == nil {
			byShard[s.ID] = sizes
		}
	}
	return byShard
}

// estimate returns the bytes of each database in a run of slots.
func (d *databaseSizes) estimate(first, last uint16) (sizes [database.Count]int64, err error) {
	for from, end := kv.SlotBounds(first, last); bytes.Compare(from, end) < 0; {
		db, to := d.Databases.Next(from)
		if to == nil || bytes.Compare(to, end) > 0 {
			to = end
		}
		n, err := d.State.EstimateDiskUsage(from, to)
		if err != nil {
			return sizes, err
		}
		sizes[db] += int64(n)
		from = to
	}
	return sizes, nil
}

// sumDatabases returns a row for each database.
func sumDatabases(byShard map[uint32]shardSizes) []admin.Database {
	rows := make([]admin.Database, database.Count)
	for db := range rows {
		var keys, size int64
		for _, s := range byShard {
			keys, size = keys+s.Keys[db], size+s.Bytes[db]
		}
		rows[db] = admin.Database{DB: db, Keys: keys}
		if size > 0 || keys == 0 {
			rows[db].Bytes = &size
		}
	}
	return rows
}

// collect forces no flush, so the bytes may be a minute old.
func (d *databaseSizes) collect(s metrics.Scrape) {
	led := d.LedShards()
	byShard := d.sizes(d.countKeys(context.Background(), led))
	for _, row := range sumDatabases(byShard) {
		// Database 0 is in all shards. It may have bytes here without keys, because partitions are no keys.
		known := row.DB == 0 && len(byShard) == len(led) || row.DB != 0 && row.Keys > 0
		if !known {
			continue
		}
		s := s.With("db", fmt.Sprint(row.DB))
		s.Gauge("database_keys", float64(row.Keys), "Keys of a database in the shards that this node leads.")
		if row.Bytes != nil {
			s.Gauge("database_bytes", float64(*row.Bytes), "Estimated bytes of a database on disk, in the shards that this node leads, without the writes of the last minute. Absent while it has only such writes.")
		}
	}
}
