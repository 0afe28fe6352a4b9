package main

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"

	"millrace/internal/bench/wire"
)

// row is a kind of load.
type row struct {
	key, title, unit string
	less             bool // a smaller value is better
	once             bool // one turn is enough, because it is long
	slow             bool // left out by -quick, unless -only names the row
	long             bool // has servers of its own, as the rows of longRow
	several          bool // needs several nodes, so -single leaves it out
	load             func(s *system) load
}

// load is the code of a row for one system. A system without a turn is not measured.
type load struct {
	setup func(context.Context, *bench, *system) error // once, before the first turn; may be nil
	turn  func(context.Context, *bench, *system) (sample, error)
}

// on returns the load for the systems with the given keys.
func on(l load, keys ...string) func(*system) load {
	return func(s *system) load {
		if !slices.Contains(keys, s.key) && (!s.isMillrace() || !slices.Contains(keys, millrace)) {
			return load{}
		}
		return l
	}
}

// everywhere returns l for all servers that speak the Redis protocol, and n for NATS.
func everywhere(l, n load) func(*system) load {
	return func(s *system) load {
		if s.key == nats {
			return n
		}
		return l
	}
}

// writes returns a turn of XADDs on some connections, depth of them in flight on each.
func writes(key string, conns, depth, streams int) func(context.Context, *bench, *system) (sample, error) {
	return pipeline(key, conns, streams, func(streams []string) *script {
		return addScript(1024, depth, valueBytes, streams, len(streams) > 1000)
	})
}

// pipeline returns a turn in which some connections send the batches of a script.
func pipeline(key string, conns, streams int, build func(streams []string) *script) func(context.Context, *bench, *system) (sample, error) {
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		lanes, err := s.lanes(ctx, conns, names(key, streams), build)
		if err != nil {
			return sample{}, err
		}
		defer closeLanes(lanes)
		return drive(ctx, s.pids, lanes, b.duration)
	}
}

// each returns a script that sends a command to the streams in turn.
func each(want string, words ...string) func(streams []string) *script {
	return func(streams []string) *script {
		i := 0
		return newScript(256, 16, want, func(dst []byte) []byte {
			i++
			w := slices.Clone(words)
			w[slices.Index(w, "KEY")] = streams[i%len(streams)]
			return wire.Request(dst, w...)
		})
	}
}

// filled returns a setup that writes entries to the streams of a row.
func filled(key string, streams int, entries func(b *bench) int) func(context.Context, *bench, *system) error {
	return func(ctx context.Context, b *bench, s *system) error {
		return s.fill(ctx, names(key, streams), entries(b))
	}
}

func constant(n int) func(*bench) int { return func(*bench) int { return n } }

// perSecond returns a number of entries that grows with the length of a turn.
func perSecond(n, most int) func(*bench) int {
	return func(b *bench) int { return min(most, int(float64(n)*b.duration.Seconds())) }
}

// perStream returns a turn with one connection for each stream, whose group is new.
func perStream(key string, streams int, open func(*system, context.Context, string) (lane, error)) func(context.Context, *bench, *system) (sample, error) {
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		all := names(key, streams)
		if err := s.regroup(ctx, all); err != nil {
			return sample{}, err
		}
		var lanes []lane
		defer func() { closeLanes(lanes) }()
		for _, name := range all {
			l, err := open(s, ctx, name)
			if err != nil {
				return sample{}, err
			}
			lanes = append(lanes, l)
		}
		return drive(ctx, s.pids, lanes, b.duration)
	}
}

// readManyTurn reads five entries at a time through the groups of 600 streams.
func readManyTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	streams := names("readgroup-many", 600)
	if err := s.regroup(ctx, streams); err != nil {
		return sample{}, err
	}
	return pipeline("readgroup-many", 16, len(streams), func(streams []string) *script {
		i := 0
		sc := newScript(len(streams), 16, "*", func(dst []byte) []byte {
			i++
			return wire.Request(dst, "XREADGROUP", "GROUP", "g", "c", "COUNT", "5", "STREAMS", streams[i%len(streams)], ">")
		})
		sc.null = true
		return sc
	})(ctx, b, s)
}

// costOf returns a turn whose result is the servers' processor time for an operation, instead of the rate.
func costOf(turn turnFunc) turnFunc {
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		got, err := turn(ctx, b, s)
		got.Rate = got.Value
		got.Value = got.CPUUS
		return got, err
	}
}

// rows are in the order in which they run. Idle servers are measured first, because later
// they may still clean up.
var rows = append([]row{
	{
		key: "idle", title: "no clients: processor use of all servers", unit: "% of a core", less: true,
		load: everywhere(load{turn: idleTurn}, load{turn: idleTurn}),
	}, {
		key: "alone", title: "XADD, one client, one at a time: p50", unit: " ms", less: true,
		load: everywhere(load{turn: aloneTurn}, load{turn: natsAloneTurn}),
	}, {
		key: "xadd-50x1", title: "XADD, 50 clients that wait for each reply", unit: "/s",
		load: everywhere(load{turn: writes("xadd-50x1", 50, 1, 16)}, load{turn: natsWrites("xadd-50x1", 50, 1)}),
	}, {
		key: "tls-50x1", title: "the same over TLS", unit: "/s",
		load: on(load{turn: overTLS(writes("tls-50x1", 50, 1, 16))}, millrace, redis),
	}, {
		key: "xadd-50x16", title: "XADD, 50 clients, 16 in flight each", unit: "/s",
		load: everywhere(load{turn: writes("xadd-50x16", 50, 16, 16)}, load{turn: natsWrites("xadd-50x16", 50, 16)}),
	}, {
		key: "tls-50x16", title: "the same over TLS", unit: "/s",
		load: on(load{turn: overTLS(writes("tls-50x16", 50, 16, 16))}, millrace, redis),
	}, {
		key: "group", title: "16 consumers: XACK 10 and XREADGROUP COUNT 10", unit: " entries/s",
		load: everywhere(load{filled("group", 16, perSecond(4000, 25_000)), perStream("group", 16, (*system).consumer)},
			load{natsFilled("group", perSecond(4000, 25_000)), natsGroupTurn}),
	}, {
		key: "xrange", title: "XRANGE COUNT 100, 16 clients, 4 in flight each", unit: " entries/s",
		load: on(load{filled("xrange", 16, constant(xrangeEntries)), xrangeTurn}, millrace, redis),
	}, {
		key: "xadd-many", title: "XADD to 20,000 streams at random, 16 clients, 16 in flight each", unit: "/s",
		load: on(load{filled("xadd-many", 20_000, constant(1)), writes("xadd-many", 16, 16, 20_000)}, millrace, redis),
	}, {
		key: "readgroup-many", title: "XREADGROUP COUNT 5 over 600 streams, 16 clients, 16 in flight each", unit: "/s",
		load: on(load{filled("readgroup-many", 600, perSecond(100, 500)), readManyTurn}, millrace, redis),
	}, {
		key: "xlen", title: "XLEN, 16 clients, 16 in flight each", unit: "/s",
		load: on(load{filled("xlen", 16, constant(10)), pipeline("xlen", 16, 16, each(":", "XLEN", "KEY"))}, millrace, redis),
	}, {
		key: "job", title: "queue job (XADD, XREADGROUP, XACK, XDEL), 16 workers: processor time", unit: " µs", less: true,
		load: on(load{turn: costOf(perStream("job", 16, (*system).worker))}, millrace, redis),
	}, {
		key: "blocked", title: "1,000 consumers blocked in one group; latency of waking up", unit: " entries/s",
		load: on(load{turn: blockedTurn}, millrace, redis),
	}, {
		key: "beside", title: "XADD, 16 clients, 16 in flight each, beside those consumers, by the rate without them", unit: "",
		load: on(load{turn: besideTurn}, millrace, redis),
	}, {
		key: "tails", title: "1,000 clients tail a stream with 50 XADD/s: p50 of the delay", unit: " ms", less: true,
		load: on(load{turn: tailsTurn}, millrace, redis),
	}, {
		key: "list", title: "LPUSH to a worker that waits in BRPOP, 25 lists", unit: " jobs/s",
		load: on(load{turn: listTurn}, millrace, redis),
	}, {
		key: "script", title: "a script moves a job between a list, a hash and a stream, 50 clients, 16 queues", unit: " jobs/s",
		load: on(load{loadMoveJob, pipeline("script", 50, 16, moveJobs)}, millrace, redis),
	}, {
		key: "asynq", title: "asynq's library enqueues, runs and finishes a job, 50 workers, 10 queues", unit: " jobs/s",
		load: on(load{buildAsynq, asynqTurn}, millrace, redis),
	}, {
		key: "bullmq-like", title: "two scripts shaped like BullMQ's add, take and finish a job, 50 clients, 5 queues", unit: " jobs/s",
		load: on(bullLoad("bullmq-like", constant(0)), millrace, redis),
	}, {
		key: "bullmq-waiting", title: "the same while a million jobs wait, or as many as -waiting says", unit: " jobs/s", slow: true,
		load: on(bullLoad("bullmq-waiting", func(b *bench) int { return b.waiting }), millrace, redis),
	}, {
		key: "publish", title: "PUBLISH to 100 subscribers on all nodes, 16 in flight", unit: " messages/s",
		load: on(load{turn: publishTurn}, millrace, redis),
	}, {
		key: "part-xadd", title: "XADD to 12 partitions, 48 clients on all nodes, 16 in flight each; plain: 12 streams", unit: "/s",
		load: on(load{createPartitioned, paired(partitionedAdds(false), partitionedAdds(true))}, millrace),
	}, {
		key: "part-group", title: "XACK 10 and XREADGROUP COUNT 10 on 12 partitions, 36 consumers on all nodes; plain: 12 streams", unit: " entries/s",
		load: on(load{fillPartitioned, paired(partitionedReads(false), partitionedReads(true))}, millrace),
	}, {
		key: "part-limits", title: "the same with a MAX-PENDING and a RATE that the group does not reach; plain: 12 partitions without limits", unit: " entries/s",
		load: on(load{fillOnlyPartitioned, paired(partitionedReads(false, distantLimits...), partitionedReads(false))}, millrace),
	}, {
		key: "ordered", title: "XACK 10 and XREADGROUP COUNT 10 in an ordered group with 10,000 keys, one stream, 16 consumers; plain: an ordinary group", unit: " entries/s",
		load: on(load{fillOrdered, paired(orderedReads("ORDERED", keyField), orderedReads())}, millrace),
	}, {
		key: "fair", title: "the same in a fair group; plain: an ordinary group", unit: " entries/s",
		load: on(load{fillOrdered, paired(orderedReads("FAIR", keyField), orderedReads())}, millrace),
	}, {
		key: "multi", title: "1,000 XADDs over 10 streams in MULTI and EXEC, 3 clients; plain: a pipeline", unit: "/s",
		load: on(load{turn: paired(batches(true), batches(false))}, millrace),
	}, {
		key: "events", title: "an event with a condition and a category, 100,000 aggregates, 50 clients that wait for each reply", unit: "/s", slow: true,
		load: on(eventsLoad(), millrace, nats),
	}, {
		key: "nodes", title: "XADD to one partitioned stream: processor time for an entry with 6 nodes, by that with 3", unit: "", less: true, once: true, slow: true, long: true, several: true,
		load: on(load{turn: nodesTurn(keyedDepth)}, millrace),
	}, {
		key: "nodes-deep", title: "the same with 250 instead of 16 in flight for each client", unit: "", less: true, once: true, slow: true, long: true, several: true,
		load: on(load{turn: nodesTurn(deepBatch)}, millrace),
	}, {
		key: "tier-xadd", title: "XADD of 1 KiB with tiering to a directory, 16 clients, 32 in flight each; plain: no local limit", unit: "/s", once: true, slow: true, long: true,
		load: on(load{turn: paired(tieredAdds(true), tieredAdds(false))}, millrace),
	}, {
		key: "tier-scan", title: "XRANGE over a cold stream, from a bucket that takes 30 ms for a request; plain: a local stream", unit: " MiB/s", once: true, slow: true, long: true,
		load: on(load{turn: coldScanTurn}, millrace),
	}, {
		key: "tier-stall", title: "p99 of XADD of 1 KiB while the bucket is stalled, 16 clients, 1 in flight each; plain: a working bucket", unit: " ms", less: true, once: true, slow: true, long: true,
		load: on(load{turn: stallTurn}, millrace),
	}, {
		key: "tier-size", title: "ten times the cold data: the greatest growth of a node's memory, its start and the move of a replica", unit: "", less: true, once: true, slow: true, long: true, several: true,
		load: on(load{turn: coldSizeTurn}, millrace),
	}, {
		key: "capped-50x1", title: "XADD MAXLEN ~ 10000 to 16 full streams, 50 clients that wait for each reply", unit: "/s", slow: true,
		load: everywhere(load{peerCapped.fill, pipeline(peerCapped.key, 50, peerCapped.streams, peerCapped.adds(1))},
			load{peerCapped.fillNATS, natsWrites(peerCapped.key, 50, 1)}),
	}, {
		key: "capped-1k", title: "XADD MAXLEN ~ 10000 of 1 KiB to 16 full streams: processor time for an entry", unit: " µs", less: true, slow: true,
		load: on(load{largeCapped.fill, costOf(largeCapped.addTurn)}, millrace, redis),
	}, {
		key: "capped-many", title: "XADD MAXLEN ~ 1000 to 1,000 full streams: processor time for an entry", unit: " µs", less: true, slow: true,
		load: on(load{manyCapped.fill, costOf(manyCapped.addTurn)}, millrace, redis),
	}, {
		key: "capped-read", title: "the oldest or newest 20 entries of such streams: processor time for an entry", unit: " µs", less: true, slow: true,
		load: on(load{manyCapped.fill, costOf(manyCapped.readTurn)}, millrace, redis),
	}, {
		key: "capped-app", title: "a full stream with 3 groups of 8 workers that acknowledge and claim: processor time for an entry", unit: " µs", less: true,
		load: on(load{appSetup, costOf(appTurn)}, millrace, redis),
	}, {
		key: "short-lived", title: "streams of about 50 entries (XADD, EXPIRE, blocked XREAD, DEL): processor time for an entry", unit: " µs", less: true,
		load: on(load{turn: costOf(shortLivedTurn)}, millrace, redis),
	}, {
		key: "memory", title: "resident memory of a node with --memory " + memoryBudget, unit: " MiB", less: true, once: true, slow: true,
		load: on(load{turn: memoryTurn}, millrace),
	},
	failoverRow("failover-kill", "kill -9 of the leader", syscall.SIGKILL),
	failoverRow("failover-stop", "SIGSTOP of the leader", syscall.SIGSTOP),
	longRow("1k", "XADD of 1 KiB, 16 clients, 32 in flight each", longLoad{size: 1 << 10, depth: 32, streams: 16}),
	longRow("1k-single", "the same on one node", longLoad{size: 1 << 10, depth: 32, streams: 16, single: true}),
	longRow("1k-hot", "XADD of 1 KiB to one stream, 16 clients, 32 in flight each", longLoad{size: 1 << 10, depth: 32, streams: 1}),
	longRow("16k", "XADD of 16 KiB, 16 clients, 8 in flight each", longLoad{size: 16 << 10, depth: 8, streams: 16}),
	longRow("replay", "one consumer replays a large stream beside XADDs of 1 KiB", longLoad{size: 1 << 10, depth: 32, streams: 16, replay: true}),
}, historyRows()...)

func rowKeys() []string {
	var keys []string
	for _, r := range rows {
		keys = append(keys, r.key)
	}
	return keys
}

// matches reports whether the key of the row fits a pattern of path.Match. A malformed pattern fits none.
func (r *row) matches(pattern string) bool {
	ok, _ := path.Match(pattern, r.key)
	return ok
}

// chosenRows returns the rows with the given keys or patterns, separated by commas, or all.
func chosenRows(only string, quick, single bool) ([]*row, error) {
	var chosen []*row
	keys := list(only)
	for i := range rows {
		r := &rows[i]
		named, impossible := slices.Contains(keys, r.key), single && r.several
		if named && impossible {
			return nil, fmt.Errorf("row %s needs several nodes, so it cannot run with -single", r.key)
		}
		matched := slices.ContainsFunc(keys, r.matches)
		byDefault := len(keys) == 0 && !(quick && r.slow)
		if !impossible && (matched || byDefault) {
			chosen = append(chosen, r)
		}
	}
	for _, k := range keys {
		if !slices.ContainsFunc(rows, func(r row) bool { return r.matches(k) }) {
			return nil, fmt.Errorf("there is no row %q, only %s", k, strings.Join(rowKeys(), ", "))
		}
	}
	return chosen, nil
}
