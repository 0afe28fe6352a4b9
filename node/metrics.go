package node

import (
	"fmt"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"millrace/admin"
	"millrace/internal/base/latency"
	"millrace/internal/base/version"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/call"
	"millrace/node/datadir"
	"millrace/node/internal/census"
	"millrace/node/internal/peer"
	"millrace/node/internal/tracing"
	"millrace/raftlog/disk"
	"millrace/router"
	"millrace/shard"
	streams "millrace/stream"
)

// exporter turns the state of other parts into metrics. A scrape reads memory, and asks no other node.
type exporter struct {
	health   *health
	members  *members
	replicas *replicas
	disks    *disks
	space    *space
	router   *router.Router
	certs    *certificates
	tracer   *tracing.Tracer
	census   *census.Census
	chooser  *census.Chooser
	more     []func(scrape) // of parts that write their own metrics
}

// registry returns the metrics of /metrics.
func (x *exporter) registry() *prometheus.Registry {
	reg, stages := prometheus.NewRegistry(), x.replicas.counts.stages
	parts := append([]func(scrape){x.nodeMetrics, x.routerMetrics, stages.collect, x.shardMetrics, x.diskMetrics, x.peerMetrics, x.queueMetrics, x.censusMetrics}, x.more...)
	reg.MustRegister(
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), stages.calls, stages.bytes,
		collector(func(s scrape) {
			for _, part := range parts {
				part(s)
			}
		}),
	)
	return reg
}

func (x *exporter) nodeMetrics(s scrape) {
	v := version.Get()
	s.with("version", v.Version).with("revision", v.Revision()).with("goversion", runtime.Version()).with("node", x.members.id[:8]).
		gauge("build_info", 1, "1; its labels are the version, the commit and the version of Go of the binary, and the first digits of the node's ID.")
	s.gauge("in_cluster", boolGauge(x.members.dir.ClusterID() != ""), "1 once the node is in a cluster.")
	s.gauge("ready", boolGauge(x.health.ready() == nil), "1 while clients should use this node, as /readyz says.")
	s.gauge("draining", boolGauge(x.members.draining.Load() || x.members.drained()), "1 while the node stops or is drained.")
	var problems admin.Problems
	x.health.ownProblems(false, &problems)
	problems = append(problems, sharedDatabases(x.health.reaches.own())...)
	x.health.mapProblems(x.members.maps.Table(), x.health.nodeStatuses(x.members.maps.Table(), nil), &problems)
	// A code that has an alert of its own has a series also while all is well.
	counts := map[string]float64{admin.NotReady.Code: 0, admin.NoLeader.Code: 0, admin.TierUnreachable.Code: 0, admin.TierLost.Code: 0,
		admin.LogLost.Code: 0, admin.LogMended.Code: 0, admin.WritesMaybeLost.Code: 0, admin.FiguresOld.Code: 0}
	for _, p := range problems {
		counts[p.Code]++
	}
	for code, count := range counts {
		s.with("code", code).gauge("problems", count, "Problems that this node knows without asking the leaders of shards; problems.md explains the codes.")
	}
	s.gauge("replicas_differing", float64(x.replicas.differing()), "Replicas with other data than this node, of the shards that it leads.")
	s.gauge("shards_halted", float64(len(x.replicas.halted())), "Shards whose replica on this node cannot apply a record or conflicts with its leader, and does nothing any more.")
	s.gauge("other_secrets_nodes", float64(len(x.members.otherSecrets())), "Nodes that have read other cluster secrets than this one.")
	s.counter("spans_dropped_total", float64(x.tracer.Dropped()), "Spans of traces that were beyond a bound, or that the collector did not take.")
	for listener, c := range x.certs.of {
		s.with("listener", listener).gauge("tls_certificate_expiry_seconds", time.Until(c.Material().Expires).Seconds(), "Seconds until a listener's certificate, an authority in its chain, or the last authority that it trusts expires.")
	}
	for listener, count := range map[string]float64{"client": float64(x.certs.refusals.client.Load()), "http": float64(x.certs.refusals.http.Load()), "peer": float64(x.members.peers.TLSRefused())} {
		s.with("listener", listener).counter("tls_handshakes_refused_total", count, "TLS connections that ended before their handshake was complete, for example because of a certificate.")
	}
}

func (x *exporter) routerMetrics(s scrape) {
	s.gauge("pops_unconfirmed", float64(x.router.UnconfirmedPops()), "Blocking pops that this node has answered, and whose leases it has yet to end.")
	for _, k := range x.router.Counters() {
		s := s
		if k.Label != "" {
			s = s.with(k.Label, k.Kind)
		}
		if k.Gauge {
			s.gauge(k.Name, k.Value, k.Help)
		} else {
			s.counter(k.Name, k.Value, k.Help)
		}
	}
	x.router.Latencies(func(command string, h *latency.Histogram) {
		var examples []prometheus.Exemplar
		if e, ok := x.tracer.Example(command); ok {
			examples = append(examples, prometheus.Exemplar{Value: e.Took.Seconds(), Timestamp: e.At, Labels: prometheus.Labels{"trace_id": e.TraceID}})
		}
		s.with("command", command).histogram("command_seconds", h, "Time from a whole command on a client's connection to its reply. Blocking calls are left out.", examples...)
	})
}

func (x *exporter) shardMetrics(s scrape) {
	t := x.members.maps.Table()
	for id, replica := range x.replicas.all() {
		s, st := s.with("shard", fmt.Sprint(id)), replica.Status()
		left := int64(0)
		for _, p := range st.Sending {
			left += p.TotalBytes - p.SentBytes
		}
		s.gauge("shard_leader", boolGauge(st.Leader == x.members.id), "1 where this node leads the shard.")
		s.gauge("shard_term", float64(st.Term), "Raft term of this node's replica. It rises with each election.")
		s.gauge("shard_last_index", float64(st.LastIndex), "Last record in this replica's log.")
		s.gauge("shard_commit_index", float64(st.Commit), "Last record that this replica knows to be on a majority of disks.")
		s.gauge("shard_applied_index", float64(st.Applied), "Last record in this replica's state.")
		s.gauge("shard_blocked_calls", float64(st.Waiters), "Blocked calls that wait at this replica.")
		s.gauge("shard_message_bytes", float64(replica.MessageBytes()), "Memory of the published messages that this replica keeps for nodes with subscribers.")
		s.gauge("shard_bytes", float64(st.StateBytes), "About the size of this replica on disk, without the newest writes.")
		s.gauge("shard_replica_lag", float64(replicaLag(&st)), "Committed records that the slowest voter lacks on its disk; 0 where this node does not lead.")
		s.gauge("shard_wanted_replicas", float64(max(len(t.Replicas(id)), t.Map().RequiredCopies())), "Replicas that the shard has in a healthy cluster, even if nodes for them are missing.")
		s.counter("shard_restarts_total", float64(st.Restarts), "Times that Raft was restarted for this replica.")
		s.counter("shard_snapshots_received_total", float64(st.SnapshotsStaged), "Snapshots that this replica has installed.")
		s.gauge("shard_snapshot_remaining_bytes", float64(left), "Bytes that this replica still has to send of the snapshots that are under way.")
		s.gauge("shard_busy_ratio", st.Load.Busy, "Part of the time that this node spends on a shard that it leads, over five minutes; 0 for others.")
		s.gauge("shard_calls_per_second", st.Load.Calls, "Calls to a shard that this node leads, over five minutes; 0 for others.")
		s.gauge("shard_open_intents", float64(st.OpenIntents), "Transactions over several shards, and changes of partitioned streams, that this shard has committed and that are not complete.")
		s.gauge("shard_oldest_intent_seconds", float64(st.OldestIntentMS)/1e3, "Age of the oldest open intent of this replica; 0 without any.")
		s.gauge("due_behind_seconds", replica.DueBehind().Seconds(), "For how long the oldest work that time has made due waits at this replica.")
		s.gauge("shard_time_ahead_seconds", timeAhead(&st).Seconds(), "How far the time of a data shard that this node leads is ahead of the clocks; 0 for others. Its timers stand still for so long.")
		s.gauge("clock_skew_seconds", replica.ClockSkew().Seconds(), "How far this node's clock is ahead of the median of the clocks of the shard's voters.")
	}
}

// replicaLag is measured by the leader, because the indexes of two nodes are scraped seconds apart.
func replicaLag(st *shard.Status) (lag uint64) {
	for _, voter := range st.Voters {
		if st.Leader == st.Node && voter != st.Node {
			lag = max(lag, st.Commit-min(st.Commit, st.Stored[voter]))
		}
	}
	return lag
}

func (x *exporter) diskMetrics(s scrape) {
	m := x.disks.log.Metrics()
	s.histogram("raftlog_sync_seconds", m.Syncs, "Durations of synced commits of the Raft log.")
	s.gauge("raftlog_sync_pending_seconds", m.SyncPending.Seconds(), "Age of the oldest sync under way.")
	s.counter("raftlog_records_total", float64(m.Records), "Records written to the Raft log.")
	s.counter("raftlog_record_bytes_total", float64(m.RecordBytes), "Bytes of records written to the Raft log.")
	s.gauge("raftlog_cache_bytes", float64(m.CacheBytes), "Bytes of records that are kept in memory.")
	s.counter("raftlog_cache_hits_total", float64(m.CacheHits), "Records read from memory.")
	s.counter("raftlog_cache_misses_total", float64(m.CacheMisses), "Records read from disk.")
	for name, pm := range map[string]*pebble.Metrics{datadir.RaftlogDir: m.Pebble, datadir.StateDir: x.disks.state.Metrics()} {
		s := s.with("database", name)
		bytes := float64(disk.Usage(pm))
		if name == datadir.RaftlogDir {
			bytes += float64(m.SegmentBytes)
		}
		s.gauge("pebble_disk_bytes", bytes, "Bytes of a database on disk.")
		s.gauge("pebble_compaction_debt_bytes", float64(pm.Compact.EstimatedDebt), "Bytes a database has yet to compact.")
		s.gauge("pebble_l0_sublevels", float64(pm.Levels[0].Sublevels), "Sublevels of level 0; high values hold writes up.")
		s.gauge("pebble_memtable_bytes", float64(pm.MemTable.Size), "Bytes in memtables.")
		s.gauge("pebble_read_amplification", float64(pm.ReadAmp()), "Tables that a read may have to search.")
	}
	s.counter("pebble_write_stalls_total", float64(x.disks.stalls.Load()), "Times that a database held writes up, because flushes or compactions were behind.")
	s.gauge("disk_size_bytes", float64(x.space.disk().Total), "Size of the disk of the data directory.")
	s.gauge("disk_free_bytes", float64(x.space.free.Load()), "Free bytes on the disk of the data directory, checked every second.")
	s.gauge("disk_low", boolGauge(x.space.low.Load()), "1 while the disk is nearly full: this node hands over its leaderships and refuses commands that need room.")
}

func (x *exporter) peerMetrics(s scrape) {
	links := make(map[string]peer.LinkStats)
	for _, l := range x.members.peers.Stats() {
		links[l.Node] = l
	}
	for _, node := range x.members.maps.Table().Nodes() {
		s, l := s.with("peer", node.ID[:8]), links[node.ID]
		s.gauge("peer_up", boolGauge(x.members.alive(node.ID)), "1 for each node that gossip reaches, this one included.")
		s.gauge("peer_rtt_seconds", l.RTT.Seconds(), "Time of the last ping to a node; 0 without a connection.")
		for direction, bytes := range map[string]uint64{"in": l.BytesIn, "out": l.BytesOut} {
			s.with("direction", direction).counter("peer_bytes_total", float64(bytes), "Bytes read from a node, and written to it.")
		}
	}
}

// queueMetrics counts the things that streams do by themselves. Each replica counts them.
func (x *exporter) queueMetrics(s scrape) {
	s.counter("due_units_total", float64(x.replicas.counts.events[streams.DueWork].Load()), "Units of work that streams did by themselves on this node's replicas.")
	s.counter("trimmed_entries_total", float64(x.replicas.counts.events[streams.Trimmed].Load()), "Entries that policies deleted on this node's replicas.")
	s.counter("trimmed_pending_total", float64(x.replicas.counts.events[streams.TrimmedPending].Load()), "Pending entries that policies deleted on this node's replicas.")
	s.counter("redeliveries_total", float64(x.replicas.counts.events[streams.Redelivered].Load()), "Entries that retry policies delivered again on this node's replicas.")
	s.counter("group_pauses_total", float64(x.replicas.counts.events[streams.GroupPaused].Load()), "Times that DEAD-PAUSE paused a group on this node's replicas.")
	s.counter("promoted_entries_total", float64(x.replicas.counts.events[streams.Promoted].Load()), "Delayed and repeating entries that were added on this node's replicas.")
	s.counter("compacted_entries_total", float64(x.replicas.counts.events[streams.Replaced].Load()), "Entries that newer ones replaced on this node's replicas.")
	s.counter("filter_errors_total", float64(x.replicas.counts.events[streams.FilterFailed].Load()), "Entries for which the filter of a group had no result on this node's replicas.")
	s.counter("scripts_over_budget_total", float64(x.replicas.counts.jobs.Load(keyspace.OverBudget)), "Calls with a script that were undone on this node's replicas, because they had spent their budget.")
	s.counter("pops_repeated_total", float64(x.replicas.counts.jobs.Load(keyspace.PopRepeated)), "Blocking pops that were repeated after a doubt and got their element again, on this node's replicas.")
	s.counter("pops_returned_total", float64(x.replicas.counts.jobs.Load(keyspace.PopReturned)), "Popped elements that were put back on this node's replicas, because their replies were not confirmed.")
	s.counter("pops_dropped_total", float64(x.replicas.counts.jobs.Load(keyspace.PopDropped)), "Such elements that were lost, because their keys held another type or were mirrored by then.")
	for reason, e := range map[string]streams.Event{"timeout": streams.DeadTimedOut, "failed": streams.DeadFailed, "rejected": streams.DeadRejected, "filter": streams.DeadUnfiltered, "trimmed": streams.DeadTrimmed} {
		s.with("reason", reason).counter("dead_letters_total", float64(x.replicas.counts.events[e].Load()), "Entries that became dead letters on this node's replicas.")
	}
}

// stageMetrics implements shard.Metrics for all replicas of a node.
type stageMetrics struct {
	queue, commit, apply, readIndex latency.Histogram
	calls, bytes                    prometheus.Histogram
}

func newStageMetrics() *stageMetrics {
	sizes := func(name, help string, least float64) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: metricPrefix + name, Help: help, Buckets: prometheus.ExponentialBuckets(least, 4, 8)})
	}
	return &stageMetrics{calls: sizes("record_calls", "Calls in each record that this node made.", 1), bytes: sizes("record_bytes", "Bytes of each record that this node made.", 256)}
}

func (m *stageMetrics) Committed(calls, bytes int, s call.Stages) {
	m.queue.Add(int64(s.Queue))
	m.commit.Add(int64(s.Commit))
	m.calls.Observe(float64(calls))
	m.bytes.Observe(float64(bytes))
}

func (m *stageMetrics) Applied(_ int, took time.Duration)           { m.apply.Add(int64(took)) }
func (m *stageMetrics) ReadIndex(_ int, took time.Duration, _ bool) { m.readIndex.Add(int64(took)) }

func (m *stageMetrics) collect(s scrape) {
	for stage, h := range map[string]*latency.Histogram{"queue": &m.queue, "commit": &m.commit, "apply": &m.apply} {
		s.with("stage", stage).histogram("write_stage_seconds", h, "Time that the first call of a record was queued, that the record took to reach a majority of disks, and that a batch of records took to apply.")
	}
	s.histogram("read_index_seconds", &m.readIndex, "Time that a leader took to confirm its term for some reads.")
}

// collectScheme writes the metric from which alerts make the address of the runbook. t is the TLS of the HTTP address.
func (t TLS) collectScheme(s scrape) {
	scheme := "http"
	if t.On() {
		scheme = "https"
	}
	s.with("scheme", scheme).gauge("http_info", 1, "1; its label says whether the node serves its pages with http or https. Alerts link to /runbook with it.")
}
