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
	"millrace/node/datadir"
	"millrace/node/internal/health"
	"millrace/node/internal/members"
	"millrace/node/internal/metrics"
	"millrace/node/internal/peer"
	"millrace/node/internal/replicas"
	"millrace/node/internal/space"
	"millrace/node/internal/tracing"
	"millrace/node/placement"
	"millrace/raftlog/disk"
	"millrace/router"
	"millrace/shard"
	"millrace/stream/protocol"
)

// exporter turns the state of other parts into metrics. A scrape reads memory, and asks no other node.
type exporter struct {
	health   *health.Checker
	members  *members.Roster
	replicas *replicas.Set
	disks    *disks
	space    *space.Disk
	router   *router.Router
	certs    *certificates
	tracer   *tracing.Tracer
	more     []func(metrics.Scrape) // of parts that write their own metrics
}

// registry returns the metrics of /metrics.
func (x *exporter) registry() *prometheus.Registry {
	reg, stages := prometheus.NewRegistry(), x.replicas.Counts.Stages
	parts := append([]func(metrics.Scrape){x.nodeMetrics, x.routerMetrics, stages.Collect, x.shardMetrics, x.diskMetrics, x.peerMetrics, x.queueMetrics}, x.more...)
	reg.MustRegister(
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		metrics.Collector(func(s metrics.Scrape) {
			for _, part := range parts {
				part(s)
			}
		}),
	)
	return reg
}

func (x *exporter) nodeMetrics(s metrics.Scrape) {
	v := version.Get()
	s.With("version", v.Version).With("revision", v.Revision()).With("goversion", runtime.Version()).With("node", x.members.ID[:8]).
		Gauge("build_info", 1, "1; its labels are the version, the commit and the version of Go of the binary, and the first digits of the node's ID.")
	s.Gauge("in_cluster", metrics.BoolGauge(x.members.Dir.ClusterID() != ""), "1 once the node is in a cluster.")
	s.Gauge("ready", metrics.BoolGauge(x.health.Ready() == nil), "1 while clients should use this node, as /readyz says.")
	s.Gauge("draining", metrics.BoolGauge(x.members.Draining.Load() || x.members.Drained()), "1 while the node stops or is drained.")
	problems := append(x.health.KnownProblems(), health.SharedDatabases(x.router.Reach())...)
	// A code that has an alert of its own has a series also while all is well.
	counts := map[string]float64{admin.NotReady.Code: 0, admin.NoLeader.Code: 0, admin.TierUnreachable.Code: 0, admin.TierLost.Code: 0,
		admin.LogLost.Code: 0, admin.LogMended.Code: 0, admin.WritesMaybeLost.Code: 0, admin.FiguresOld.Code: 0}
	for _, p := range problems {
		counts[p.Code]++
	}
	for code, count := range counts {
		s.With("code", code).Gauge("problems", count, "Problems that this node knows without asking the leaders of shards; problems.md explains the codes.")
	}
	s.Gauge("replicas_differing", float64(x.replicas.Differing()), "Replicas with other data than this node, of the shards that it leads.")
	s.Gauge("shards_halted", float64(len(x.replicas.Halted())), "Shards whose replica on this node cannot apply a record or conflicts with its leader, and does nothing any more.")
	s.Gauge("other_secrets_nodes", float64(len(x.members.OtherSecrets())), "Nodes that have read other cluster secrets than this one.")
	s.Counter("spans_dropped_total", float64(x.tracer.Dropped()), "Spans of traces that were beyond a bound, or that the collector did not take.")
	for listener, c := range x.certs.of {
		s.With("listener", listener).Gauge("tls_certificate_expiry_seconds", time.Until(c.Material().Expires).Seconds(), "Seconds until a listener's certificate, an authority in its chain, or the last authority that it trusts expires.")
	}
	for listener, count := range map[string]float64{"client": float64(x.certs.refusals.client.Load()), "http": float64(x.certs.refusals.http.Load()), "peer": float64(x.members.Peers.TLSRefused())} {
		s.With("listener", listener).Counter("tls_handshakes_refused_total", count, "TLS connections that ended before their handshake was complete, for example because of a certificate.")
	}
}

func (x *exporter) routerMetrics(s metrics.Scrape) {
	s.Gauge("pops_unconfirmed", float64(x.router.UnconfirmedPops()), "Blocking pops that this node has answered, and whose leases it has yet to end.")
	for _, k := range x.router.Counters() {
		s := s
		if k.Label != "" {
			s = s.With(k.Label, k.Kind)
		}
		if k.Gauge {
			s.Gauge(k.Name, k.Value, k.Help)
		} else {
			s.Counter(k.Name, k.Value, k.Help)
		}
	}
	x.router.Latencies(func(command string, h *latency.Histogram) {
		var examples []prometheus.Exemplar
		if e, ok := x.tracer.Example(command); ok {
			examples = append(examples, prometheus.Exemplar{Value: e.Took.Seconds(), Timestamp: e.At, Labels: prometheus.Labels{"trace_id": e.TraceID}})
		}
		s.With("command", command).Histogram("command_seconds", h, "Time from a whole command on a client's connection to its reply. Blocking calls are left out.", examples...)
	})
}

func (x *exporter) shardMetrics(s metrics.Scrape) {
	t := x.members.Table()
	for id, replica := range x.replicas.All() {
		s, st := s.With("shard", fmt.Sprint(id)), replica.Status()
		left := int64(0)
		for _, p := range st.Sending {
			left += p.TotalBytes - p.SentBytes
		}
		s.Gauge("shard_leader", metrics.BoolGauge(st.Leader == x.members.ID), "1 where this node leads the shard.")
		s.Gauge("shard_term", float64(st.Term), "Raft term of this node's replica. It rises with each election.")
		s.Gauge("shard_last_index", float64(st.LastIndex), "Last record in this replica's log.")
		s.Gauge("shard_commit_index", float64(st.Commit), "Last record that this replica knows to be on a majority of disks.")
		s.Gauge("shard_applied_index", float64(st.Applied), "Last record in this replica's state.")
		s.Gauge("shard_blocked_calls", float64(st.Waiters), "Blocked calls that wait at this replica.")
		s.Gauge("shard_message_bytes", float64(replica.MessageBytes()), "Memory of the published messages that this replica keeps for nodes with subscribers.")
		s.Gauge("shard_bytes", float64(st.StateBytes), "About the size of this replica on disk, without the newest writes.")
		s.Gauge("shard_replica_lag", float64(replicaLag(&st)), "Committed records that the slowest voter lacks on its disk; 0 where this node does not lead.")
		s.Gauge("shard_wanted_replicas", float64(max(len(t.Replicas(id)), t.Map().RequiredCopies())), "Replicas that the shard has in a healthy cluster, even if nodes for them are missing.")
		s.Counter("shard_restarts_total", float64(st.Restarts), "Times that Raft was restarted for this replica.")
		s.Counter("shard_snapshots_received_total", float64(st.SnapshotsStaged), "Snapshots that this replica has installed.")
		s.Gauge("shard_snapshot_remaining_bytes", float64(left), "Bytes that this replica still has to send of the snapshots that are under way.")
		s.Gauge("shard_busy_ratio", st.Load.Busy, "Part of the time that this node spends on a shard that it leads, over five minutes; 0 for others.")
		s.Gauge("shard_calls_per_second", st.Load.Calls, "Calls to a shard that this node leads, over five minutes; 0 for others.")
		s.Gauge("shard_open_intents", float64(st.OpenIntents), "Transactions over several shards, and changes of partitioned streams, that this shard has committed and that are not complete.")
		s.Gauge("shard_oldest_intent_seconds", float64(st.OldestIntentMS)/1e3, "Age of the oldest open intent of this replica; 0 without any.")
		s.Gauge("due_behind_seconds", replica.DueBehind().Seconds(), "For how long the oldest work that time has made due waits at this replica.")
		s.Gauge("shard_time_ahead_seconds", timeAhead(&st).Seconds(), "How far the time of a data shard that this node leads is ahead of the clocks; 0 for others. Its timers stand still for so long.")
		s.Gauge("clock_skew_seconds", replica.ClockSkew().Seconds(), "How far this node's clock is ahead of the median of the clocks of the shard's voters.")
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

func (x *exporter) diskMetrics(s metrics.Scrape) {
	m := x.disks.log.Metrics()
	s.Histogram("raftlog_sync_seconds", m.Syncs, "Durations of synced commits of the Raft log.")
	s.Gauge("raftlog_sync_pending_seconds", m.SyncPending.Seconds(), "Age of the oldest sync under way.")
	s.Counter("raftlog_records_total", float64(m.Records), "Records written to the Raft log.")
	s.Counter("raftlog_record_bytes_total", float64(m.RecordBytes), "Bytes of records written to the Raft log.")
	s.Gauge("raftlog_cache_bytes", float64(m.CacheBytes), "Bytes of records that are kept in memory.")
	s.Counter("raftlog_cache_hits_total", float64(m.CacheHits), "Records read from memory.")
	s.Counter("raftlog_cache_misses_total", float64(m.CacheMisses), "Records read from disk.")
	for name, pm := range map[string]*pebble.Metrics{datadir.RaftlogDir: m.Pebble, datadir.StateDir: x.disks.state.Metrics()} {
		s := s.With("database", name)
		bytes := float64(disk.Usage(pm))
		if name == datadir.RaftlogDir {
			bytes += float64(m.SegmentBytes)
		}
		s.Gauge("pebble_disk_bytes", bytes, "Bytes of a database on disk.")
		s.Gauge("pebble_compaction_debt_bytes", float64(pm.Compact.EstimatedDebt), "Bytes a database has yet to compact.")
		s.Gauge("pebble_l0_sublevels", float64(pm.Levels[0].Sublevels), "Sublevels of level 0; high values hold writes up.")
		s.Gauge("pebble_memtable_bytes", float64(pm.MemTable.Size), "Bytes in memtables.")
		s.Gauge("pebble_read_amplification", float64(pm.ReadAmp()), "Tables that a read may have to search.")
	}
	s.Counter("pebble_write_stalls_total", float64(x.disks.stalls.Load()), "Times that a database held writes up, because flushes or compactions were behind.")
	s.Gauge("disk_size_bytes", float64(x.space.Usage().Total), "Size of the disk of the data directory.")
	s.Gauge("disk_free_bytes", float64(x.space.FreeBytes()), "Free bytes on the disk of the data directory, checked every second.")
	s.Gauge("disk_low", metrics.BoolGauge(x.space.NearlyFull()), "1 while the disk is nearly full: this node hands over its leaderships and refuses commands that need room.")
}

func (x *exporter) peerMetrics(s metrics.Scrape) {
	links := make(map[string]peer.LinkStats)
	for _, l := range x.members.Peers.Stats() {
		links[l.Node] = l
	}
	for _, node := range x.members.Table().Nodes() {
		s, l := s.With("peer", node.ID[:8]), links[node.ID]
		s.Gauge("peer_up", metrics.BoolGauge(x.members.Alive(node.ID)), "1 for each node that gossip reaches, this one included.")
		s.Gauge("peer_rtt_seconds", l.RTT.Seconds(), "Time of the last ping to a node; 0 without a connection.")
		for direction, bytes := range map[string]uint64{"in": l.BytesIn, "out": l.BytesOut} {
			s.With("direction", direction).Counter("peer_bytes_total", float64(bytes), "Bytes read from a node, and written to it.")
		}
	}
}

// queueMetrics counts the things that streams do by themselves. Each replica counts them.
func (x *exporter) queueMetrics(s metrics.Scrape) {
	s.Counter("due_units_total", float64(x.replicas.Counts.Events[protocol.DueWork].Load()), "Units of work that streams did by themselves on this node's replicas.")
	s.Counter("trimmed_entries_total", float64(x.replicas.Counts.Events[protocol.Trimmed].Load()), "Entries that policies deleted on this node's replicas.")
	s.Counter("trimmed_pending_total", float64(x.replicas.Counts.Events[protocol.TrimmedPending].Load()), "Pending entries that policies deleted on this node's replicas.")
	s.Counter("redeliveries_total", float64(x.replicas.Counts.Events[protocol.Redelivered].Load()), "Entries that retry policies delivered again on this node's replicas.")
	s.Counter("group_pauses_total", float64(x.replicas.Counts.Events[protocol.GroupPaused].Load()), "Times that DEAD-PAUSE paused a group on this node's replicas.")
	s.Counter("promoted_entries_total", float64(x.replicas.Counts.Events[protocol.Promoted].Load()), "Delayed and repeating entries that were added on this node's replicas.")
	s.Counter("compacted_entries_total", float64(x.replicas.Counts.Events[protocol.Replaced].Load()), "Entries that newer ones replaced on this node's replicas.")
	s.Counter("filter_errors_total", float64(x.replicas.Counts.Events[protocol.FilterFailed].Load()), "Entries for which the filter of a group had no result on this node's replicas.")
	s.Counter("scripts_over_budget_total", float64(x.replicas.Counts.Jobs.Load(keyspace.OverBudget)), "Calls with a script that were undone on this node's replicas, because they had spent their budget.")
	s.Counter("pops_repeated_total", float64(x.replicas.Counts.Jobs.Load(keyspace.PopRepeated)), "Blocking pops that were repeated after a doubt and got their element again, on this node's replicas.")
	s.Counter("pops_returned_total", float64(x.replicas.Counts.Jobs.Load(keyspace.PopReturned)), "Popped elements that were put back on this node's replicas, because their replies were not confirmed.")
	s.Counter("pops_dropped_total", float64(x.replicas.Counts.Jobs.Load(keyspace.PopDropped)), "Such elements that were lost, because their keys held another type or were mirrored by then.")
	for reason, e := range map[string]protocol.Event{"timeout": protocol.DeadTimedOut, "failed": protocol.DeadFailed, "rejected": protocol.DeadRejected, "filter": protocol.DeadUnfiltered, "trimmed": protocol.DeadTrimmed} {
		s.With("reason", reason).Counter("dead_letters_total", float64(x.replicas.Counts.Events[e].Load()), "Entries that became dead letters on this node's replicas.")
	}
}

// collectScheme writes the metric from which alerts make the address of the runbook. t is the TLS of the HTTP address.
func (t TLS) collectScheme(s metrics.Scrape) {
	scheme := "http"
	if t.On() {
		scheme = "https"
	}
	s.With("scheme", scheme).Gauge("http_info", 1, "1; its label says whether the node serves its pages with http or https. Alerts link to /runbook with it.")
}

// timeAhead returns how far the time of a data shard is ahead, if st is of its leader. Only there it holds up timers.
func timeAhead(st *shard.Status) time.Duration {
	if !st.Ready || st.Shard == placement.MetaShard {
		return 0
	}
	return time.Duration(st.AheadMS) * time.Millisecond
}
