package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/objstore/s3test"
	"millrace/node"
	"millrace/test/cluster"
)

const (
	tierValue = 1 << 10
	// tierLocal is the LOCAL-MAXBYTES of the streams that the rows tier-xadd and tier-stall write to, and leastLocal that of the others.
	tierLocal  = 8 * mib
	leastLocal = mib
	// bucketDelay is the time that the bucket of row tier-scan takes for each request.
	bucketDelay = 30 * time.Millisecond
	scanCount   = 1000
	// tierPatience bounds the wait for uploads, and for a replica's move.
	tierPatience = 5 * time.Minute
	// sizeSamples is the number of starts and moves of which row tier-size takes the median.
	sizeSamples = 7
)

// onOwnCluster calls f with a new cluster, whose files are deleted after it. The bucket is a directory if its URL is empty.
func (b *bench) onOwnCluster(ctx context.Context, like *system, nodes int, bucket string, f func(*system) error, args ...string) error {
	dir := filepath.Join(b.dir, like.key, "tiered") // beside the binary of the other rows
	if bucket == "" {
		bucket = filepath.Join(dir, "bucket")
	}
	defer func() { _ = os.RemoveAll(dir) }()
	s, err := startMillrace(dir, nodes, like.privileged, slices.Concat(b.serverArgs(), []string{"--tier", bucket}, args)...)
	if err != nil {
		return err
	}
	defer s.close()
	s.routed = like.routed
	if err := s.refresh(ctx); err != nil {
		return err
	}
	return f(s)
}

// limitLocal creates streams with a LOCAL-MAXBYTES.
func (s *system) limitLocal(ctx context.Context, bytes int, streams ...string) error {
	for _, name := range streams {
		for _, words := range [][]string{{"XADD", name, "*", "v", ""}, {"XCFGSET", name, "LOCAL-MAXBYTES", strconv.Itoa(bytes)}} {
			if _, err := s.ask(ctx, words...); err != nil {
				return err
			}
		}
	}
	return nil
}

// tierBytes returns the local and the cold bytes of streams.
func (s *system) tierBytes(ctx context.Context, streams ...string) (local, cold int64, err error) {
	for _, name := range streams {
		v, err := s.ask(ctx, "XINFO", "STREAM", name, "POLICY")
		if err != nil {
			return 0, 0, err
		}
		local, cold = local+field(v, "local-bytes").Int, cold+field(v, "cold-bytes").Int
	}
	return local, cold, nil
}

// tieredAdds returns a turn of XADDs of 1 KiB on a new cluster, to streams with or without a local limit.
func tieredAdds(limited bool) turnFunc {
	return func(ctx context.Context, b *bench, like *system) (got sample, err error) {
		err = b.onOwnCluster(ctx, like, len(like.pids), "", func(s *system) error {
			const key, streams = "tier-xadd", 16
			profile := key + "-plain"
			if limited {
				profile = key
				if err := s.limitLocal(ctx, tierLocal, names(key, streams)...); err != nil {
					return err
				}
			}
			lanes, err := longLoad{size: tierValue, depth: 32}.writers(ctx, s, key, streams)
			if err != nil {
				return err
			}
			defer closeLanes(lanes)
			defer b.profile(ctx, s, profile, b.long/2)()
			if got, err = drive(ctx, s.pids, lanes, b.long/2); err != nil || !limited {
				return err
			}
			// The rate counts only as far as the uploads have kept up.
			local, cold, err := s.tierBytes(ctx, names(key, streams)...)
			b.say("  in the end, %d MiB are cold and %d MiB local; the limits add up to %d MiB", cold/mib, local/mib, streams*tierLocal/mib)
			if err == nil && cold == 0 {
				err = errors.New("nothing was uploaded; use a longer -long")
			}
			return err
		})
		return got, err
	}
}

// fillBytes adds random values of 1 KiB to a stream.
func (s *system) fillBytes(ctx context.Context, stream string, bytes int64) error {
	const depth = 256
	l, err := addScript(1, depth, tierValue, []string{stream}, false).lane(ctx, s, s.home(stream), 0)
	if err != nil {
		return err
	}
	defer l.close()
	for ; bytes > 0 && err == nil; bytes -= depth * tierValue {
		_, err = l.step()
	}
	return err
}

// fillCold makes a stream of which all but leastLocal bytes are cold.
func (s *system) fillCold(ctx context.Context, stream string, bytes int64) error {
	if err := s.limitLocal(ctx, leastLocal, stream); err != nil {
		return err
	}
	if err := s.fillBytes(ctx, stream, bytes); err != nil {
		return err
	}
	return within(ctx, tierPatience, func() error {
		local, cold, err := s.tierBytes(ctx, stream)
		if err == nil && (cold == 0 || local > leastLocal) {
			err = fmt.Errorf("%d bytes of %s are still local, and %d cold", local, stream, cold)
		}
		return err
	})
}

// scan reads a whole stream once, with one XRANGE at a time, and returns the MiB of values in a second.
func (s *system) scan(ctx context.Context, stream string) (float64, error) {
	c, err := s.dial(ctx, s.home(stream))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	entries, began := 0, time.Now()
	for from := "-"; ; {
		v, err := c.Ask("XRANGE", stream, from, "+", "COUNT", strconv.Itoa(scanCount))
		if err != nil || v.IsErr() {
			return 0, errors.Join(err, fmt.Errorf("XRANGE %s %s: %s", stream, from, v.Str))
		}
		if entries += len(v.Elems); len(v.Elems) < scanCount {
			return float64(entries) * tierValue / mib / time.Since(began).Seconds(), nil
		}
		from = "(" + string(v.Elems[scanCount-1].Elems[0].Str)
	}
}

// coldScanTurn compares the first scan of a cold stream with that of a local one.
func coldScanTurn(ctx context.Context, b *bench, like *system) (got sample, err error) {
	bucket := s3test.Start()
	defer bucket.Close()
	err = b.onOwnCluster(ctx, like, len(like.pids), bucket.URL(), func(s *system) (err error) {
		const cold, local = "{bench-scan}cold", "{bench-scan}local"
		bytes := max(b.replay/4, 16*mib) // the bucket is in this process's memory
		if err := errors.Join(s.fillCold(ctx, cold, bytes), s.fillBytes(ctx, local, bytes)); err != nil {
			return err
		}
		b.settleWithin(ctx, longSettle, s.pids...)
		bucket.SetFaults(s3test.Faults{Delay: bucketDelay})
		if got.Plain, err = s.scan(ctx, local); err != nil {
			return err
		}
		before := bucket.Counts()
		got.Value, err = s.scan(ctx, cold)
		after := bucket.Counts()
		b.say("  the scan of %d MiB has fetched %d MiB with %d requests", bytes/mib, (after.BytesOut-before.BytesOut)/mib, after.Gets-before.Gets)
		got.ByPlain = quotient(got.Value, got.Plain)
		return err
	})
	return got, err
}

// stallTurn compares the p99 of XADD while the bucket answers nothing with that before, on one cluster. Each client has
// one XADD in flight, so that the latency is that of a command and not of a queue.
func stallTurn(ctx context.Context, b *bench, like *system) (got sample, err error) {
	bucket := s3test.Start()
	defer bucket.Close()
	err = b.onOwnCluster(ctx, like, len(like.pids), bucket.URL(), func(s *system) error {
		const key, streams, unread = "tier-stall", 4, "bench-unread"
		err := errors.Join(s.fillCold(ctx, unread, 2*leastLocal), s.limitLocal(ctx, tierLocal, names(key, streams)...))
		for _, name := range names(key, streams) { // so that uploads are due from the start
			err = errors.Join(err, s.fillBytes(ctx, name, tierLocal))
		}
		if err != nil {
			return err
		}
		lanes, err := longLoad{size: tierValue, depth: 1}.writers(ctx, s, key, streams)
		if err != nil {
			return err
		}
		defer closeLanes(lanes)
		b.settleWithin(ctx, longSettle, s.pids...)
		working, err := drive(ctx, s.pids, lanes, b.long/2) // shorter, because the bucket is in this process's memory
		if err != nil {
			return err
		}
		bucket.SetFaults(s3test.Faults{Stall: true})
		if got, err = s.driveStalled(ctx, lanes, b.long, unread); err != nil {
			return err
		}
		b.say("  %s XADDs a second with a working bucket, and %s with a stalled one", number(working.Value), number(got.Value))
		got.Value, got.Plain, got.ByPlain = got.P99MS, working.P99MS, quotient(got.P99MS, working.P99MS)
		bucket.SetFaults(s3test.Faults{})
		return within(ctx, tierPatience, func() error { return s.readFirst(ctx, unread) })
	})
	return got, err
}

// driveStalled measures lanes for d, beside a client that keeps asking for a cold entry. That client must get TRYAGAIN.
func (s *system) driveStalled(ctx context.Context, lanes []lane, d time.Duration, cold string) (sample, error) {
	var reader errgroup.Group
	reader.Go(func() error {
		for end := time.Now().Add(d); time.Now().Before(end); {
			if err := s.readFirst(ctx, cold); err == nil {
				return errors.New("a cold entry was read although the bucket is stalled")
			} else if !strings.Contains(err.Error(), "TRYAGAIN") {
				return err
			}
		}
		return nil
	})
	got, err := drive(ctx, s.pids, lanes, d)
	return got, errors.Join(err, reader.Wait())
}

func (s *system) readFirst(ctx context.Context, stream string) error {
	_, err := s.ask(ctx, "XRANGE", stream, "-", "+", "COUNT", "1")
	return err
}

// coldCosts are the costs of a node with some cold data.
type coldCosts struct {
	ColdMiB   float64 `json:"cold_mib"`
	MemoryMiB float64 `json:"memory_mib"` // resident after a start
	StartMS   float64 `json:"start_ms"`   // until its replica is level
	MoveMS    float64 `json:"move_ms"`    // of its replica to another node
}

func memoryGrowth(s sample) float64 { return quotient(s.Cold[1].MemoryMiB, s.Cold[0].MemoryMiB) }
func startGrowth(s sample) float64  { return quotient(s.Cold[1].StartMS, s.Cold[0].StartMS) }
func moveGrowth(s sample) float64   { return quotient(s.Cold[1].MoveMS, s.Cold[0].MoveMS) }

// coldTable shows the costs behind the result of row tier-size. It is empty if that row was not measured.
func (r *result) coldTable() string {
	t := [][]string{{"cold, MiB", "memory after a start, MiB", "start, ms", "move of a replica, ms"}}
	for _, m := range r.Rows {
		s := m.Medians[millrace]
		for _, c := range s.Cold {
			t = append(t, []string{number(c.ColdMiB), number(c.MemoryMiB), number(c.StartMS), number(c.MoveMS)})
		}
		if len(s.Cold) > 0 {
			t = append(t, []string{"ratio", number(memoryGrowth(s)), number(startGrowth(s)), number(moveGrowth(s))})
		}
	}
	if len(t) == 1 {
		return ""
	}
	return "\n## The costs of a node with cold data\n\n" + markdown(t)
}

// coldSizeTurn measures one shard on four nodes with some cold data, and with ten times as much. The result is the
// greatest growth of a cost. The logs are short, so that a new replica needs a snapshot in both cases.
func coldSizeTurn(ctx context.Context, b *bench, like *system) (got sample, err error) {
	least := max(b.replay/10, 4*mib)
	for _, bytes := range []int64{least, 10 * least} {
		err := b.onOwnCluster(ctx, like, 4, "", func(s *system) error {
			if err := s.fillCold(ctx, "bench-size", bytes); err != nil {
				return err
			}
			b.settleWithin(ctx, longSettle, s.pids...)
			c, err := s.coldCosts(ctx)
			c.ColdMiB = float64(bytes) / mib
			got.Cold = append(got.Cold, c)
			b.say("  %s MiB cold: %s MiB of memory, start in %s ms, move in %s ms", number(c.ColdMiB), number(c.MemoryMiB), number(c.StartMS), number(c.MoveMS))
			return err
		}, "--shards", "1", "--log-records", strconv.Itoa(node.MinLogRecords))
		if err != nil {
			return sample{}, err
		}
	}
	got.Value = max(memoryGrowth(got), startGrowth(got), moveGrowth(got))
	return got, nil
}

// coldCosts restarts a follower of the only shard and moves its replica away, sizeSamples times, and returns the medians.
func (s *system) coldCosts(ctx context.Context) (coldCosts, error) {
	var memory, start, move []float64
	for range sizeSamples {
		shard, err := s.levelShard(ctx, "")
		if err != nil {
			return coldCosts{}, err
		}
		var follower, spare *cluster.Node
		for _, n := range s.cluster.Nodes {
			if !hasReplica(shard, n.ID()) {
				spare = n
			} else if n.ID() != shard.Leader {
				follower = n
			}
		}
		s.cluster.Terminate(follower)
		began := time.Now()
		if err := s.cluster.Launch(follower); err != nil {
			return coldCosts{}, err
		}
		if _, err := s.levelShard(ctx, ""); err != nil {
			return coldCosts{}, err
		}
		start = append(start, ms(time.Since(began)))
		memory = append(memory, float64(procField(follower.PID(), "status", "VmRSS:"))/1024)
		if err := within(ctx, tierPatience, func() error { // the cluster may not yet count the node as up
			began = time.Now()
			_, err := s.ask(ctx, "MILLRACE", "SHARD", "MOVE", fmt.Sprint(shard.ID), follower.ID(), spare.ID())
			return err
		}); err != nil {
			return coldCosts{}, err
		}
		if _, err := s.levelShard(ctx, follower.ID()); err != nil {
			return coldCosts{}, err
		}
		move = append(move, ms(time.Since(began)))
	}
	middle := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	return coldCosts{MemoryMiB: middle(memory), StartMS: middle(start), MoveMS: middle(move)}, nil
}

func hasReplica(s admin.ShardStatus, node string) bool {
	return slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return r.Node == node })
}

// levelShard waits until the only shard has three level replicas, none of them on the node without, and returns its status.
func (s *system) levelShard(ctx context.Context, without string) (shard admin.ShardStatus, err error) {
	err = within(ctx, tierPatience, func() error {
		st, err := s.cluster.Status(s.cluster.Nodes[0])
		if len(st.Shards) != 2 { // the first is the meta group
			return errors.Join(err, fmt.Errorf("the status has %d shards", len(st.Shards)))
		}
		shard = st.Shards[1]
		behind := slices.ContainsFunc(shard.Replicas, func(r admin.ReplicaStatus) bool { return !r.Reached || !r.Voter || r.Lag > 0 })
		if behind || len(shard.Replicas) != 3 || shard.Unsettled != "" || hasReplica(shard, without) {
			return fmt.Errorf("the shard has not settled: %+v", shard)
		}
		return nil
	})
	return shard, err
}
