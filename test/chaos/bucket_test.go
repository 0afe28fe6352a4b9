package main

import (
	"context"
	"testing"
	"time"

	"millrace/internal/objstore/s3test"
	"millrace/test/chaos/client"
	"millrace/test/chaos/workload"
)

// TestTieredStreams stops and starts nodes, which empties their caches, while clients use cold entries in a bucket that
// refuses requests and cuts replies. In the end, the bucket must be empty.
func TestTieredStreams(t *testing.T) {
	bucket := s3test.Start()
	t.Cleanup(bucket.Close)
	n := startTiered(t, 2, 400, bucket.URL())
	c, err := client.Dial(0, n.env.Addrs[0], client.Options{Dial: healthyIn, Reply: healthyIn})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if v, _, err := c.Do("MILLRACE", "CLUSTER", "SET", "tier-grace", "3s"); err != nil || v.IsErr() {
		t.Fatal(v, err)
	}
	bucket.SetFaults(s3test.Faults{RefuseEvery: 17, CutEvery: 23})
	e, stops := n.work(t, workload.Load{Writers: 1, Depth: 1, Rate: 10, Consumers: 1, ManyStreams: 1}, *inTime+4*time.Second, 3)
	bucket.SetFaults(s3test.Faults{})
	if n.report(t); t.Failed() {
		return // Finish would wait for lost entries
	}
	cold, err := e.ColdEntries()
	if err != nil || cold == 0 {
		t.Fatalf("%d cold entries, %v", cold, err)
	}
	if err := e.Finish(everywhere); err != nil {
		t.Fatal(err)
	}
	if left := awaitEmpty(bucket, n.servers[0].n.Status(context.Background()).ClusterID, func() {}); len(left) > 0 {
		t.Errorf("objects are left: %q", left)
	}
	counts := bucket.Counts()
	t.Logf("%d stops; %d cold entries; %+v", stops, cold, counts)
	if counts.Deletes == 0 {
		t.Error("no object was deleted, so the run proves nothing")
	}
	n.report(t)
}
