package tiering

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

var tierMiB = flag.Int("tier-mib", 192, "MiB that TestTierLargerThanDisks writes; 2048 is the full size")

// TestTierLargerThanDisks writes to one stream on three nodes with disks of 512 MiB, and reads it back in three ways.
// The stream is larger than the cache, so each pass must fetch all cold blocks, and none twice.
func TestTierLargerThanDisks(t *testing.T) {
	cluster.SkipIfShort(t)
	var disks []string
	for range 3 {
		disk, resize := cluster.SmallDisk(t)
		resize(512 << 10)
		disks = append(disks, disk)
	}
	c, b := tiertest.Start(t, cluster.Options{
		Shards: 1, Args: []string{"--tier-cache=64MiB"},
		Hosts: func(i int) cluster.Host { return cluster.Host{Dir: filepath.Join(disks[i], "node")} },
	})
	var peakBytes int64
	measure := func() {
		for _, disk := range disks {
			peakBytes = max(peakBytes, cluster.BytesIn(disk+"/"))
		}
	}
	n, last, began := cluster.Others(c, c.Leader(c.Nodes[0], 1))[0], *tierMiB<<20/tiertest.ValueBytes, time.Now()
	cluster.WantReply(t, n, "XGROUP CREATE events workers 0 MKSTREAM", "OK")
	cluster.WantReply(t, n, "XCFGSET events LOCAL-MAXBYTES 32mb", "OK")
	for first := 1; first <= last; first += 2048 {
		tiertest.AddEntries(t, n, "events", first, min(first+2047, last))
		measure()
		// The mock shares the processors with the nodes, and may be slower than the writer.
		cluster.Eventually(t, "the uploads keep up", func() bool { return tiertest.PolicyNumber(n, "events", "local-bytes") <= 160<<20 })
	}
	tiertest.AwaitUploads(t, n, "events")
	t.Logf("written in %v; %d segments; at most %d MiB on a disk", time.Since(began).Round(time.Second), len(b.Segments()), peakBytes>>20)

	cl, ctx := cluster.NewClient(n.Addr.Client), t.Context()
	defer cl.Close()
	for _, pass := range []struct {
		name string
		next func(after string) ([]redis.XMessage, error)
	}{
		{"XRANGE", func(after string) ([]redis.XMessage, error) {
			return cl.XRangeN(ctx, "events", "("+after, "+", 500).Result()
		}},
		{"XREAD", func(after string) ([]redis.XMessage, error) {
			return pageOf(cl.XRead(ctx, &redis.XReadArgs{Streams: []string{"events", after}, Count: 500, Block: -1}))
		}},
		{"XREADGROUP", func(string) ([]redis.XMessage, error) {
			page, err := pageOf(cl.XReadGroup(ctx, &redis.XReadGroupArgs{Group: "workers", Consumer: "ann", Streams: []string{"events", ">"}, Count: 500, Block: -1}))
			if len(page) > 0 {
				err = cl.XAck(ctx, "events", "workers", messageIDs(page)...).Err()
			}
			return page, err
		}},
	} {
		before, began, pages := b.Counts(), time.Now(), 0
		tiertest.WantPages(t, 1, last, func(after string) ([]redis.XMessage, error) {
			if pages++; pages%16 == 0 {
				measure()
			}
			return pass.next(after)
		})
		fetched, stored := b.Counts().BytesOut-before.BytesOut, b.StoredBytes()
		t.Logf("%s: %v, %d requests for %d of %d bytes; at most %d MiB on a disk",
			pass.name, time.Since(began).Round(time.Second), b.Counts().Gets-before.Gets, fetched, stored, peakBytes>>20)
		claims := (b.Counts().Lists - before.Lists) << 10 // a list of two or three claims has about a KiB
		if fetched-claims > stored+64<<10 {               // the margin is for the markers, and is less than a block
			t.Errorf("%s has fetched %d bytes, and the bucket has %d", pass.name, fetched, stored)
		}
	}
	cluster.WantSameCopies(t, c)
}

// pageOf returns the entries of a read of one stream. A null is an empty page.
func pageOf(read *redis.XStreamSliceCmd) ([]redis.XMessage, error) {
	streams, err := read.Result()
	if errors.Is(err, redis.Nil) {
		return nil, nil
	}
	if len(streams) != 1 {
		return nil, cmp.Or(err, fmt.Errorf("%d streams", len(streams)))
	}
	return streams[0].Messages, err
}

func messageIDs(page []redis.XMessage) (ids []string) {
	for _, m := range page {
		ids = append(ids, m.ID)
	}
	return ids
}
