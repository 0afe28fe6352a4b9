package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/node/internal/census"
	"millrace/node/internal/tiering/owner"
	"millrace/node/tier"
	"millrace/resp"
	"millrace/router"
)

const (
	// holdTimeout limits the requests to the bucket that list or release holds.
	holdTimeout = 4 * time.Second
	// garbagePages bounds the pages of a shard's garbage list that a status counts. It says so if there are more.
	garbagePages = 64
)

var (
	errNoTier     = errors.New("tiered storage is not configured")
	errNoTierHere = errors.New("the node was started without --tier")
)

// tierOperator runs MILLRACE TIERING and TIER, and knows the problems and the metrics of tiered storage.
type tierOperator struct {
	log      *slog.Logger
	tier     *tiering // nil without --tier
	members  *members
	shards   *shardClient
	gatherer *gatherer
	census   *census.Census
	readable func(user string) func(key []byte) bool
	checking chan struct{} // holds a value while TIER CHECK or OBJECTS runs; others wait for it
	losses   lossSet
}

// inUse reports whether this node or another one of the cluster has a bucket, or ever had one.
func (o *tierOperator) inUse() bool {
	return o.tier != nil || o.members.maps.Table().Map().Tier.Marker != ""
}

// lacksBucket returns why this node cannot send requests to a bucket, or nil.
func (o *tierOperator) lacksBucket() error {
	switch {
	case !o.inUse():
		return errNoTier
	case o.tier == nil:
		return errNoTierHere
	case o.members.dir.ClusterID() == "":
		return errNoCluster
	}
	return nil
}

// own describes this node. It reads only memory.
func (o *tierOperator) own() admin.TierNode {
	n := admin.TierNode{Node: o.members.id, Cold: census.Sum(o.census.Tables()).Cold}
	if o.tier == nil {
		if n.ColdSegments > 0 { // otherwise the cluster may be getting its bucket, or have given it up
			n.Unreachable = admin.Text(errNoTierHere.Error())
		}
		return n
	}
	kept, read := o.tier.keeper.Stats(), o.tier.reader.Stats()
	n.Bucket, n.Encrypted, n.LastError = admin.Text(o.tier.bucket.Address()), o.tier.bucket.Encrypted(), admin.Text(kept.LastError)
	n.Waiting, n.Uploads, n.UploadedBytes, n.UploadFailures = int64(kept.Waiting), int64(kept.Uploads), int64(kept.UploadedBytes), int64(kept.UploadFailures)
	n.Deleted, n.Fetched, n.FetchedBytes, n.CacheBytes = int64(kept.Deleted), int64(read.Fetched), int64(read.FetchedBytes), read.CacheBytes
	n.Braked = int64(kept.Braked)
	describeClaim(o.tier.claimant.State(), &n)
	if kept.Unreachable != nil {
		n.Unreachable = admin.Text(kept.Unreachable.Error())
	}
	for _, rule := range kept.HarmfulRules[:min(len(kept.HarmfulRules), maxNamed)] {
		n.HarmfulRules = append(n.HarmfulRules, admin.Text(rule))
	}
	if kept.Undeletable != nil {
		n.Undeletable = admin.Text(kept.Undeletable.Error())
	}
	for _, name := range o.tier.bucket.Identities() {
		n.Identities = append(n.Identities, admin.Text(name))
	}
	lost := o.currentLosses()
	for _, l := range lost[:min(len(lost), maxNamed)] {
		n.Lost = append(n.Lost, admin.Text(l.Error()))
	}
	return n
}

// part answers the request for this node's description. With the word FRESH, a small node counts its streams first.
func (o *tierOperator) part(ctx context.Context, argv []string) resp.Value {
	if len(argv) > 0 {
		o.census.Refresh(ctx)
	}
	return operated(o.own(), nil)
}

// nodes returns the descriptions of the nodes that answer, and the IDs of the others.
func (o *tierOperator) nodes(ctx context.Context, request ...string) (nodes []admin.TierNode, missing []string, err error) {
	v := gather(ctx, o.gatherer, request, func(parts map[string]admin.TierNode, silent []string) any {
		for _, id := range slices.Sorted(maps.Keys(parts)) {
			nodes = append(nodes, parts[id])
		}
		missing = silent
		return nil
	})
	if v.IsErr() {
		err = admin.Refusal(v.Str)
	}
	return nodes, missing, err
}

// ownProblems adds the problems of this node.
func (o *tierOperator) ownProblems(to *admin.Problems) {
	if o.inUse() {
		n := o.own()
		n.AddProblems("this node", to)
	}
}

// otherProblems adds the problems of the other nodes, and the differences between all. A node that does not answer is a problem of another kind.
func (o *tierOperator) otherProblems(ctx context.Context, to *admin.Problems) {
	if !o.inUse() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	nodes, _, _ := o.nodes(ctx, "tier")
	for i := range nodes {
		if n := &nodes[i]; n.Node != o.members.id {
			n.AddProblems(fmt.Sprintf("node %.8s", n.Node), to)
		}
	}
	(&admin.Tier{Nodes: nodes}).AddDifferences(to)
}

// MILLRACE TIERING. It asks the nodes, the shards and the bucket at once, because each may be slow.
func (o *tierOperator) status(ctx context.Context, _ []string) resp.Value {
	if !o.inUse() {
		return operated(nil, errNoTier)
	}
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	m := o.members.maps.Table().Map()
	t := admin.Tier{Cluster: m.ClusterID, Adopted: append([]string{}, m.Tier.Adopted...), GraceMS: m.Settings.TierGrace().Milliseconds(), Gaps: []string{}}
	var wg sync.WaitGroup
	var errHolds, errGarbage error
	wg.Go(func() { t.Holds, errHolds = o.holds(ctx) })
	wg.Go(func() { t.Garbage, t.GarbageBytes, errGarbage = o.countGarbage(ctx) })
	nodes, missing, err := o.nodes(ctx, "tier", "FRESH")
	wg.Wait()
	if refusal, ok := errors.AsType[admin.Refusal](err); ok {
		return resp.Err(string(refusal))
	}
	t.Nodes = append([]admin.TierNode{}, nodes...)
	for i := range nodes {
		t.Add(nodes[i].Cold)
	}
	if len(missing) > 0 {
		t.Gaps = append(t.Gaps, admin.Silent(missing))
	}
	if errHolds != nil {
		t.Gaps = append(t.Gaps, fmt.Sprintf("Not all holds were read: %v.", admin.Text(errHolds.Error())))
	}
	if errGarbage != nil {
		t.Gaps = append(t.Gaps, fmt.Sprintf("Not all garbage was counted: %v.", errGarbage))
	}
	return operated(t, nil)
}

// holds returns the holds that can be read, also with an error.
func (o *tierOperator) holds(ctx context.Context) ([]admin.Hold, error) {
	rows := []admin.Hold{}
	if err := o.lacksBucket(); err != nil {
		return rows, err
	}
	holds, err := o.tier.bucket.Holds(ctx)
	for _, h := range holds {
		rows = append(rows, admin.Hold{Name: admin.Text(h.Name), Note: admin.Text(h.Note), FromMS: int64(h.FromMS), ToMS: int64(h.ToMS)})
	}
	return rows, err
}

func (o *tierOperator) countGarbage(ctx context.Context) (objects, bytes int64, err error) {
	for _, s := range o.members.maps.Table().Shards() {
		counted, more := 0, false
		errShard := o.eachGarbage(ctx, s.ID, func(g *cold.Garbage) bool {
			objects, bytes, counted = objects+1, bytes+g.Size, counted+1
			more = counted >= garbagePages*cold.PageItems
			return !more
		})
		if more {
			errShard = fmt.Errorf("shard %d has %d objects or more", s.ID, counted)
		}
		if err == nil {
			err = errShard
		}
	}
	return objects, bytes, err
}

// eachGarbage calls f with the garbage of a shard, of any age, until it returns false.
func (o *tierOperator) eachGarbage(ctx context.Context, shard uint32, f func(*cold.Garbage) bool) error {
	for cursor := []byte(nil); ; {
		v, err := o.shards.caller.do(ctx, shard, call.Read, cold.GarbageCommand(0, cursor)...)
		if err != nil {
			return err
		}
		page, err := cold.ParseGarbage(v)
		if err != nil {
			return err
		}
		for i := range page.Objects {
			if !f(&page.Objects[i]) {
				return nil
			}
		}
		if cursor = page.Next; len(cursor) == 0 {
			return nil
		}
	}
}

// MILLRACE TIER RELEASE hold
func (o *tierOperator) release(ctx context.Context, argv []string) resp.Value {
	if err := o.lacksBucket(); err != nil {
		return operated(nil, err)
	}
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	if err := o.tier.keeper.Check(ctx); err != nil {
		return bucketFailed(err)
	}
	switch err := o.tier.claimant.Check(ctx); {
	case errors.Is(err, owner.ErrNotOwner):
		return operated(nil, fmt.Errorf("%w, so it releases no hold; millrace tier status says why", err))
	case err != nil:
		return bucketFailed(err)
	}
	switch err := o.tier.bucket.Release(ctx, argv[0]); {
	case errors.Is(err, tier.ErrNoHold):
		return operated(nil, fmt.Errorf("there is no hold %.200q; millrace tier status lists them", argv[0]))
	case err != nil && ctx.Err() != nil:
		return operated(nil, fmt.Errorf("%w: the bucket has not answered in time", call.ErrInDoubt))
	case err != nil:
		return operated(nil, err)
	}
	o.log.Info("a hold was released", "user", router.UserOf(ctx), "hold", argv[0])
	return operated(true, nil)
}

// bucketFailed returns the reply for a request that the bucket has not answered.
func bucketFailed(err error) resp.Value {
	return resp.Err(fmt.Sprintf("TRYAGAIN the bucket cannot be used: %v", admin.Text(err.Error())))
}

// MILLRACE TIER ADOPT cluster
func (o *tierOperator) adopt(ctx context.Context, argv []string) resp.Value {
	if !o.inUse() {
		return operated(nil, errNoTier)
	}
	return operated(true, o.shards.changeMap(ctx, "TIER.ADOPT", argv[0]))
}

// collect writes the metrics of a node that has a bucket.
func (o *tierOperator) collect(s scrape) {
	if o.tier == nil {
		return
	}
	kept, read, requests, counted := o.tier.keeper.Stats(), o.tier.reader.Stats(), o.tier.bucket.Stats(), census.Sum(o.census.Tables())
	s.gauge("tier_reachable", boolGauge(kept.Unreachable == nil), "1 while this node can read the marker of its bucket. Only a node with --tier has the metrics of tiered storage.")
	s.gauge("tier_cold_bytes", float64(counted.ColdBytes), "Size of the cold entries in the shards that this node leads, before compression.")
	s.gauge("tier_cold_entries", float64(counted.ColdEntries), "Cold entries in the shards that this node leads.")
	s.gauge("tier_cold_segments", float64(counted.ColdSegments), "Segments of the streams in the shards that this node leads.")
	s.gauge("tier_waiting_streams", float64(kept.Waiting), "Streams whose upload by this node runs, or waits for its turn.")
	s.counter("tier_uploads_total", float64(kept.Uploads), "Segments that this node has uploaded and committed, rewritten ones included.")
	s.counter("tier_rewrites_total", float64(kept.Rewrites), "Segments that this node has written again without their deleted entries.")
	s.counter("tier_upload_failures_total", float64(kept.UploadFailures), "Uploads that failed. Their entries stay on the disks until another upload succeeds.")
	s.counter("tier_deleted_objects_total", float64(kept.Deleted), "Objects that this node has deleted as garbage.")
	s.counter("tier_delete_failures_total", float64(kept.DeleteFailures), "Attempts to delete garbage that failed.")
	for reason, count := range map[string]int{"hold": kept.Held, "unadopted": kept.Foreign} {
		s.with("reason", reason).gauge("tier_kept_objects", float64(count), "Garbage beyond the grace that this node keeps, because a hold covers it or its cluster is not adopted.")
	}
	for method, count := range map[string]uint64{"get": requests.Gets, "put": requests.Puts, "delete": requests.Deletes} {
		s.with("method", method).counter("tier_requests_total", float64(count), "Reads, uploads and deletions of objects.")
	}
	for direction, bytes := range map[string]uint64{"in": requests.GetBytes, "out": requests.PutBytes} {
		s.with("direction", direction).counter("tier_bytes_total", float64(bytes), "Bytes read from the bucket, and written to it.")
	}
	s.gauge("tier_cache_bytes", float64(read.CacheBytes), "Bytes of cold blocks in this node's cache on disk.")
	s.counter("tier_cache_hits_total", float64(read.Hits), "Cold blocks that a cache had.")
	s.counter("tier_cache_misses_total", float64(read.Misses), "Cold blocks that no cache had.")
	s.counter("tier_fetch_failures_total", float64(read.Failures), "Fetches of cold blocks that the bucket did not answer.")
	s.counter("tier_lost_reads_total", float64(read.Lost), "Fetches of cold blocks that found them missing, damaged or encrypted for another identity.")
}
