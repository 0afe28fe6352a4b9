package node

import (
	"runtime"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"millrace/internal/latency"
	"millrace/internal/version"
	"millrace/router"
	"millrace/stream"
)

// registerMetrics adds this node's metrics to /metrics.
func (n *Node) registerMetrics() {
	n.metrics.MustRegister(
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		nodeCollector{n}, routerCollector{n.router}, buildInfo(),
	)
}

// buildInfo tells the version of the binary, as the value of a label.
func buildInfo() prometheus.Collector {
	v := version.Get()
	g := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "millrace_build_info", Help: "1; its labels are the version, the commit and the version of Go of this node's binary.",
		ConstLabels: prometheus.Labels{"version": v.Version, "revision": v.Revision(), "goversion": runtime.Version()},
	})
	g.Set(1)
	return g
}

// nodeCollector reads the metrics of a node each time when they are requested.
type nodeCollector struct{ n *Node }

// desc returns the description of a metric with Millrace's prefix.
func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("millrace_"+name, help, labels, nil)
}

var (
	descLeads        = desc("shard_leader", "1 where this node leads the shard.", "shard")
	descTerm         = desc("shard_term", "Raft term of this node's replica.", "shard")
	descApplied      = desc("shard_applied_index", "Last record in this replica's state.", "shard")
	descBlocked      = desc("shard_blocked_calls", "Blocked calls that wait at this replica.", "shard")
	descBusy         = desc("shard_busy_ratio", "Part of the time that this node spends on a shard that it leads, over five minutes; 0 for others.", "shard")
	descSnapshotLeft = desc("shard_snapshot_remaining_bytes", "Bytes that this replica still has to send of the snapshots that are under way.", "shard")
	descDueBehind    = desc("due_behind_seconds", "For how long the oldest work that time has made due waits at this replica.", "shard")
	descCallRate     = desc("shard_calls_per_second", "Calls to a shard that this node leads, over five minutes; 0 for others.", "shard")
	descSkew         = desc("clock_skew_seconds", "How far this node's clock is ahead of the median of the clocks of the shard's voters.", "shard")
	descLastIndex    = desc("shard_last_index", "Last record in this replica's log.", "shard")
	descSyncs        = desc("raftlog_sync_seconds", "Durations of synced commits of the Raft log.")
	descSyncStuck    = desc("raftlog_sync_pending_seconds", "Age of the oldest sync under way.")
	descRecords      = desc("raftlog_records_total", "Records written to the Raft log.")
	descRecBytes     = desc("raftlog_record_bytes_total", "Bytes of records written to the Raft log.")
	descCacheBytes   = desc("raftlog_cache_bytes", "Bytes of records that are kept in memory.")
	descCacheHits    = desc("raftlog_cache_hits_total", "Records read from memory.")
	descCacheMiss    = desc("raftlog_cache_misses_total", "Records read from disk.")
	descDisk         = desc("disk_bytes", "Bytes of a database on disk.", "database")
	descDebt         = desc("compaction_debt_bytes", "Bytes a database has yet to compact.", "database")
	descL0           = desc("l0_sublevels", "Sublevels of level 0; high values hold writes up.", "database")
	descMemTables    = desc("memtable_bytes", "Bytes in memtables.", "database")
	descFree         = desc("disk_free_bytes", "Free bytes on the disk of the data directory, checked every second.")
	descLow          = desc("disk_low", "1 while the disk is nearly full: this node hands over its leaderships and refuses commands that need room.")
	descCertExpiry   = desc("tls_certificate_expiry_seconds", "Seconds until a listener's certificate, or the last authority that it trusts, expires.", "listener")
	descTLSRefused   = desc("tls_handshakes_refused_total", "TLS connections that ended before their handshake was complete, for example because of a certificate.", "listener")
	descSecrets      = desc("other_secrets_nodes", "Nodes that have read other cluster secrets than this one.")
	descDiffering    = desc("replicas_differing", "Replicas with other data than this node, of the shards that it leads.")
	descHalted       = desc("shards_halted", "Shards whose replica on this node cannot apply a record, and does nothing any more.")
	descInCluster    = desc("in_cluster", "1 when the node is in a cluster and can serve.")
)

var descDeadLetters = desc("dead_letters_total", "Entries that became dead letters on this node's replicas.", "reason")

// eventMetrics are the counters of the things that streams do by themselves. Each replica counts them.
var eventMetrics = map[stream.Event]struct {
	desc   *prometheus.Desc
	labels []string
}{
	stream.DueWork:        {desc: desc("due_units_total", "Units of work that streams did by themselves on this node's replicas.")},
	stream.Trimmed:        {desc: desc("trimmed_entries_total", "Entries that policies deleted on this node's replicas.")},
	stream.TrimmedPending: {desc: desc("trimmed_pending_total", "Pending entries that policies deleted on this node's replicas.")},
	stream.Redelivered:    {desc: desc("redeliveries_total", "Entries that retry policies delivered again on this node's replicas.")},
	stream.DeadTimedOut:   {descDeadLetters, []string{"timeout"}},
	stream.DeadFailed:     {descDeadLetters, []string{"failed"}},
	stream.DeadRejected:   {descDeadLetters, []string{"rejected"}},
	stream.GroupPaused:    {desc: desc("group_pauses_total", "Times that DEAD-PAUSE paused a group on this node's replicas.")},
	stream.Promoted:       {desc: desc("promoted_entries_total", "Delayed and repeating entries that were added on this node's replicas.")},
	stream.Replaced:       {desc: desc("compacted_entries_total", "Entries that newer ones replaced on this node's replicas.")},
	stream.FilterFailed:   {desc: desc("filter_errors_total", "Entries for which the filter of a group had no result on this node's replicas.")},
}

// Describe implements prometheus.Collector.
func (c nodeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range eventMetrics {
		ch <- m.desc
	}
	for _, d := range []*prometheus.Desc{descLeads, descTerm, descApplied, descBlocked, descBusy, descDueBehind, descSnapshotLeft, descCallRate, descSkew, descLastIndex, descSyncs,
		descSyncStuck, descRecords, descRecBytes, descCacheBytes, descCacheHits, descCacheMiss, descDisk, descDebt,
		descL0, descMemTables, descFree, descLow, descCertExpiry, descTLSRefused, descSecrets, descDiffering, descHalted, descInCluster} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c nodeCollector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, v, labels...)
	}
	for e, m := range eventMetrics {
		counter(m.desc, float64(c.n.events[e].Load()), m.labels...)
	}
	gauge(descDiffering, float64(len(c.n.differ())))
	gauge(descHalted, float64(len(c.n.halted())))
	for id, s := range c.n.replicas.all() {
		p, label := s.Probe(), strconv.Itoa(int(id))
		gauge(descLeads, boolGauge(p.Leader == c.n.id), label)
		gauge(descTerm, float64(p.Term), label)
		gauge(descApplied, float64(p.Applied), label)
		gauge(descLastIndex, float64(p.LastIndex), label)
		gauge(descBlocked, float64(s.Blocked()), label)
		left := int64(0)
		for _, p := range s.Sending() {
			left += p.TotalBytes - p.SentBytes
		}
		gauge(descSnapshotLeft, float64(left), label)
		gauge(descDueBehind, s.DueBehind().Seconds(), label)
		load := s.Load()
		gauge(descBusy, load.Busy, label)
		gauge(descCallRate, load.Calls, label)
		gauge(descSkew, s.ClockSkew().Seconds(), label)
	}
	m := c.n.disks.log.Metrics()
	ch <- histogram(descSyncs, m.Syncs)
	gauge(descSyncStuck, m.SyncPending.Seconds())
	counter(descRecords, float64(m.Records))
	counter(descRecBytes, float64(m.RecordBytes))
	gauge(descCacheBytes, float64(m.CacheBytes))
	counter(descCacheHits, float64(m.CacheHits))
	counter(descCacheMiss, float64(m.CacheMisses))
	for name, pm := range map[string]*pebble.Metrics{raftlogDir: m.Pebble, stateDir: c.n.disks.state.Metrics()} {
		gauge(descDisk, float64(pm.DiskSpaceUsage()), name)
		gauge(descDebt, float64(pm.Compact.EstimatedDebt), name)
		gauge(descL0, float64(pm.Levels[0].Sublevels), name)
		gauge(descMemTables, float64(pm.MemTable.Size), name)
	}
	gauge(descFree, float64(c.n.space.free.Load()))
	gauge(descLow, boolGauge(c.n.space.low.Load()))
	for listener, s := range c.n.certs.of {
		gauge(descCertExpiry, time.Until(s.Material().Expires).Seconds(), listener)
	}
	counter(descTLSRefused, float64(c.n.certs.refusals.client.Load()), "client")
	counter(descTLSRefused, float64(c.n.certs.refusals.http.Load()), "http")
	counter(descTLSRefused, float64(c.n.peers.TLSRefused()), "peer")
	gauge(descSecrets, float64(len(c.n.otherSecrets())))
	gauge(descInCluster, boolGauge(c.n.Ready() == nil))
}

// routerCollector shows the router's counters. Their labels depend on the commands that
// clients use, so Describe does not list them.
type routerCollector struct{ r *router.Router }

// Describe implements prometheus.Collector.
func (routerCollector) Describe(chan<- *prometheus.Desc) {}

var descCommand = desc("command_seconds", "Time from a whole command on a client's connection to its reply. Blocking calls are left out.", "command")

// Collect implements prometheus.Collector.
func (c routerCollector) Collect(ch chan<- prometheus.Metric) {
	for _, k := range c.r.Counters() {
		kind := prometheus.CounterValue
		if k.Gauge {
			kind = prometheus.GaugeValue
		}
		if k.Label == "" {
			ch <- prometheus.MustNewConstMetric(desc(k.Name, k.Help), kind, k.Value)
			continue
		}
		ch <- prometheus.MustNewConstMetric(desc(k.Name, k.Help, k.Label), kind, k.Value, k.Kind)
	}
	c.r.Latencies(func(command string, h *latency.Histogram) { ch <- histogram(descCommand, h, command) })
}

// The buckets of histograms end at powers of two, in nanoseconds: from 33 µs to 17 s. All nodes and
// commands have the same ones, so that they can be added up.
const (
	firstBucket = 15
	lastBucket  = 34
)

// histogram returns the counts of h for Prometheus.
func histogram(d *prometheus.Desc, h *latency.Histogram, labels ...string) prometheus.Metric {
	buckets := make(map[float64]uint64, lastBucket-firstBucket+1)
	next, below := firstBucket, int64(0)
	end := func(until int) { // ends the buckets before until
		for ; next < until; next++ {
			buckets[float64(int64(1)<<next)/1e9] = uint64(below)
		}
	}
	h.Powers(func(power int, n int64) {
		end(min(power, lastBucket+1))
		below = n
	})
	end(lastBucket + 1)
	return prometheus.MustNewConstHistogram(d, uint64(h.Count()), h.Sum().Seconds(), buckets, labels...)
}

// boolGauge returns b as the value of a gauge.
func boolGauge(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
