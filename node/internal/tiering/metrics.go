package tiering

import (
	"millrace/node/internal/census"
	"millrace/node/internal/metrics"
)

// Collect writes the metrics of a node that has a bucket.
func (o *Operator) Collect(s metrics.Scrape) {
	if o.Tier == nil {
		return
	}
	kept, read, requests, counted := o.Tier.Keeper.Stats(), o.Tier.Reader.Stats(), o.Tier.Bucket.Stats(), census.Sum(o.Census.Tables())
	s.Gauge("tier_reachable", metrics.BoolGauge(kept.Unreachable == nil), "1 while this node can read the marker of its bucket. Only a node with --tier has the metrics of tiered storage.")
	s.Gauge("tier_cold_bytes", float64(counted.ColdBytes), "Size of the cold entries in the shards that this node leads, before compression.")
	s.Gauge("tier_cold_entries", float64(counted.ColdEntries), "Cold entries in the shards that this node leads.")
	s.Gauge("tier_cold_segments", float64(counted.ColdSegments), "Segments of the streams in the shards that this node leads.")
	s.Gauge("tier_waiting_streams", float64(kept.Waiting), "Streams whose upload by this node runs, or waits for its turn.")
	s.Counter("tier_uploads_total", float64(kept.Uploads), "Segments that this node has uploaded and committed, rewritten ones included.")
	s.Counter("tier_rewrites_total", float64(kept.Rewrites), "Segments that this node has written again without their deleted entries.")
	s.Counter("tier_upload_failures_total", float64(kept.UploadFailures), "Uploads that failed. Their entries stay on the disks until another upload succeeds.")
	s.Counter("tier_deleted_objects_total", float64(kept.Deleted), "Objects that this node has deleted as garbage.")
	s.Counter("tier_delete_failures_total", float64(kept.DeleteFailures), "Attempts to delete garbage that failed.")
	for reason, count := range map[string]int{"hold": kept.Held, "unadopted": kept.Foreign} {
		s.With("reason", reason).Gauge("tier_kept_objects", float64(count), "Garbage beyond the grace that this node keeps, because a hold covers it or its cluster is not adopted.")
	}
	for method, count := range map[string]uint64{"get": requests.Gets, "put": requests.Puts, "delete": requests.Deletes} {
		s.With("method", method).Counter("tier_requests_total", float64(count), "Reads, uploads and deletions of objects.")
	}
	for direction, bytes := range map[string]uint64{"in": requests.GetBytes, "out": requests.PutBytes} {
		s.With("direction", direction).Counter("tier_bytes_total", float64(bytes), "Bytes read from the bucket, and written to it.")
	}
	s.Gauge("tier_cache_bytes", float64(read.CacheBytes), "Bytes of cold blocks in this node's cache on disk.")
	s.Counter("tier_cache_hits_total", float64(read.Hits), "Cold blocks that a cache had.")
	s.Counter("tier_cache_misses_total", float64(read.Misses), "Cold blocks that no cache had.")
	s.Counter("tier_fetch_failures_total", float64(read.Failures), "Fetches of cold blocks that the bucket did not answer.")
	s.Counter("tier_lost_reads_total", float64(read.Lost), "Fetches of cold blocks that found them missing, damaged or encrypted for another identity.")
}
