package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"millrace/internal/objstore/s3test"
	"millrace/node/tier"
)

const (
	// tierGrace is longer than any client waits for a reply, so that no read outlives the object that it needs.
	tierGrace = 10 * time.Second
	// tierCache is large enough to be on disk, and small, so that reads reach the bucket.
	tierCache = "32MiB"
	// emptyWithin bounds the time in which the objects of deleted streams must leave the bucket (B3).
	emptyWithin = time.Minute
	// clockLead is more than any clock has jumped ahead.
	clockLead = 2 * time.Hour
)

// openBucket starts the mock of a bucket. In the lab, each node finds it at the same address on its own loopback device.
func (c *chaos) openBucket() error {
	c.bucket = s3test.Start()
	c.world.Bucket = c.bucket
	if c.lab == nil {
		return nil
	}
	c.bucketHosts = &http.Server{Handler: c.bucket, ReadHeaderTimeout: time.Minute}
	for host := 1; host <= c.nodes; host++ {
		ln, err := c.lab.Listen(host, c.bucket.Addr())
		if err != nil {
			return err
		}
		c.bucketServing.Go(func() { _ = c.bucketHosts.Serve(ln) }) // until closeBucket
	}
	return nil
}

func (c *chaos) closeBucket() {
	if c.bucketHosts != nil {
		c.bucketHosts.Close()
		c.bucketServing.Wait()
	}
	if c.bucket != nil {
		c.bucket.Close()
	}
}

// emptyBucket checks B3 at the end of a run: without streams and holds, no object of the cluster stays in the bucket.
// It moves the nodes' clocks ahead, because after a clock jump a shard's time may stand still for an hour.
func (c *chaos) emptyBucket() error {
	if c.replayed.Replies > 0 { // the last era has killed the nodes, and left its recorded streams
		if err := c.shortenLogs(); err != nil {
			return err
		}
	}
	for _, name := range c.leftStreams {
		if err := c.world.Operate("DEL", name); err != nil {
			return err
		}
	}
	st, err := c.cluster.Status(c.cluster.Nodes[0])
	if st.ClusterID == "" {
		return fmt.Errorf("node 1 does not name its cluster: %w", err)
	}
	if err := releaseHolds(c.bucket); err != nil {
		return err
	}
	began, lead := time.Now(), clockLead
	left := awaitEmpty(c.bucket, st.ClusterID, func() {
		lead += tierGrace
		c.world.LeadClocks(lead)
	})
	if len(left) > 0 {
		c.problems.Add("B3", "%v after the last stream was deleted, the bucket has %d objects, such as %s", emptyWithin, len(left), left[0])
	}
	n := c.bucket.Counts()
	c.logf("the bucket got %d PUTs, %d GETs and %d DELETEs; %d objects were left after %v", n.Puts, n.Gets, n.Deletes, len(left), time.Since(began).Round(time.Millisecond))
	if c.coldEntries == 0 && c.duration >= provesTiering {
		return errors.New("the run proves too little, because no era ended with cold entries")
	}
	return nil
}

// provesTiering is the duration from which on a run must have had cold entries.
const provesTiering = 30 * time.Second

// releaseHolds drops the holds of backups and of restored clusters.
func releaseHolds(mock *s3test.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), emptyWithin)
	defer cancel()
	b, err := tier.Open(mock.URL(), "")
	if err != nil {
		return err
	}
	holds, err := b.Holds(ctx)
	for _, h := range holds {
		err = errors.Join(err, b.Release(ctx, h.Name))
	}
	return err
}

// awaitEmpty returns the objects of a cluster that are still in the bucket after emptyWithin. It calls step before each pause.
func awaitEmpty(mock *s3test.Server, cluster string, step func()) (left []string) {
	for deadline := time.Now().Add(emptyWithin); ; time.Sleep(500 * time.Millisecond) {
		left = slices.DeleteFunc(slices.Sorted(maps.Keys(mock.Objects())), func(name string) bool { return !strings.HasPrefix(name, cluster+"/") })
		if len(left) == 0 || time.Now().After(deadline) {
			return left
		}
		step()
	}
}
