package monitor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"syscall"
	"time"

	"millrace/admin"
	"millrace/internal/base/input"
	"millrace/internal/base/tick"
	"millrace/internal/format/overdue"
	"millrace/internal/format/points"
	"millrace/internal/kv"
	"millrace/node/internal/census"
	"millrace/node/internal/gather"
	"millrace/node/internal/history"
	"millrace/node/internal/metrics"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router"
)

// maxSeries bounds the series of one MILLRACE HISTORY.
const maxSeries = 16

// trendShare is the part of the memory budget for the series of single streams and groups: one in so many.
const trendShare = 64

// seriesNames are the series of MILLRACE HISTORY. docs/how-to/monitoring.md has their units.
var seriesNames = []string{
	"writes", "reads", "errors", "p50", "p99", "in", "out", "clients", "blocked",
	"cpu", "memory", "budget", "sync", "clock", "certificate", "lag", "pending",
}

// countedSeries has the number of slots that lag and pending cover. Nodes add it to their part with these two, so that
// the points at which the cluster lacked a shard can be found.
const countedSeries = "counted"

// Recorder keeps the series of this node, and runs MILLRACE HISTORY.
type Recorder struct {
	Env
	series map[string]*history.Series // by name; the map never changes
	trends *census.Trends             // the series of single streams and groups
}

func newSeries() map[string]*history.Series {
	all := make(map[string]*history.Series)
	for _, name := range append(slices.Clip(seriesNames), countedSeries) {
		all[name] = new(history.Series)
	}
	return all
}

// reading has the counters of this node at one moment.
type reading struct {
	router.Activity
	at            time.Time
	cpuNS, syncNS int64
	syncs         int64
}

func (r *Recorder) reading() reading {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for other arguments
	syncs := r.Log.Syncs()
	return reading{r.Router.Activity(), time.Now(), usage.Utime.Nano() + usage.Stime.Nano(), int64(syncs.Sum()), syncs.Count()}
}

// Run adds a point to all series each second, until ctx ends.
func (r *Recorder) Run(ctx context.Context) error {
	for then := r.reading(); tick.Sleep(ctx, tick.Until(time.Second)); {
		now := r.reading()
		for name, v := range r.points(&then, &now) {
			r.series[name].Add(v)
		}
		if !now.at.Truncate(census.TrendStep).Equal(then.at.Truncate(census.TrendStep)) { // so all nodes step together
			r.StepTrends()
		}
		then = now
	}
	return nil
}

// StepTrends adds a point to the series of single streams, groups and queues.
func (r *Recorder) StepTrends() { r.trends.Add(withoutOverdue(r.Census.Tables())) }

// withoutOverdue deletes the tables that are too old for a point of a series, and returns the others.
func withoutOverdue(tables map[uint32]*census.Table) map[uint32]*census.Table {
	maps.DeleteFunc(tables, func(_ uint32, t *census.Table) bool { return time.Since(t.At) > overdue.After })
	return tables
}

// points returns the value of each series between two readings.
func (r *Recorder) points(then, now *reading) map[string]float64 {
	rate := func(a, b int64) float64 { return float64(max(b-a, 0)) / max(now.at.Sub(then.at).Seconds(), 1e-3) } // CONFIG RESETSTAT lowers counters
	took, tables := now.Latency.Since(then.Latency), withoutOverdue(r.Census.Tables())
	totals, slots := census.Sum(tables), 0
	for id, t := range tables {
		if s := r.Members.Table().ShardByID(id); s != nil && !t.Partial {
			slots += int(s.Last-s.First) + 1
		}
	}
	_, resident := metrics.MemoryInUse()
	p := map[string]float64{
		"writes": rate(then.Writes, now.Writes), "reads": rate(then.Reads, now.Reads), "errors": rate(then.Errors, now.Errors),
		"p50": float64(took.Quantile(0.5)) / 1e9, "p99": float64(took.Quantile(0.99)) / 1e9,
		"in": rate(then.BytesIn, now.BytesIn), "out": rate(then.BytesOut, now.BytesOut),
		"clients": float64(now.Clients), "blocked": float64(now.Blocked),
		"cpu": rate(then.cpuNS, now.cpuNS) / 1e9, "memory": float64(resident), "budget": float64(r.MemoryBytes),
		"sync": float64(now.syncNS-then.syncNS) / 1e9 / float64(max(now.syncs-then.syncs, 1)),
		"lag":  float64(totals.MaxLag), "pending": float64(totals.Pending), countedSeries: float64(slots), "clock": 0, "certificate": 0,
	}
	if took.Count() == 0 {
		p["p50"], p["p99"] = math.NaN(), math.NaN() // so that the mean of a longer step leaves this second out
	}
	if len(tables) < len(r.Replicas.LedShards()) {
		p["lag"], p["pending"] = math.NaN(), math.NaN()
	}
	if meta := r.Replicas.Get(placement.MetaShard); meta != nil {
		p["clock"] = meta.ClockSkew().Seconds()
	}
	for _, end := range r.Expiries() {
		if left := time.Until(end).Seconds(); p["certificate"] == 0 || left < p["certificate"] {
			p["certificate"] = left
		}
	}
	return p
}

// historyQuery is the arguments of MILLRACE HISTORY.
type historyQuery struct {
	names   []string
	subject *census.Subject // nil for the series of whole nodes
	seconds int
}

// parseHistory reads "series … [STREAM key [GROUP name] | QUEUE key] [LAST seconds]".
func parseHistory(argv []string) (q historyQuery, err error) {
	option := func(name string) (value string, found bool) {
		if found = len(argv) > 1 && strings.EqualFold(argv[0], name); found {
			value, argv = argv[1], argv[2:]
		}
		return value, found
	}
	n := 1
	for n < len(argv) && !slices.Contains([]string{"stream", "queue", "last"}, strings.ToLower(argv[n])) {
		n++
	}
	q, argv = historyQuery{names: argv[:n], seconds: 300}, argv[n:]
	known := seriesNames
	if key, found := option("stream"); found {
		group, ofGroup := option("group")
		q.subject, known = &census.Subject{Stream: admin.Text(key), Group: admin.Text(group), OfGroup: ofGroup}, census.TrendSeries[:]
	} else if key, found := option("queue"); found {
		q.subject, known = &census.Subject{Stream: admin.Text(key), OfQueue: true}, points.QueueSeries[:]
	}
	if last, found := option("last"); found {
		seconds, err := input.Seconds(last)
		if errors.Is(err, input.ErrUnit) {
			return q, fmt.Errorf("LAST: %w", err)
		}
		if err != nil || seconds < 1 || seconds > history.MaxSeconds {
			return q, fmt.Errorf("LAST takes a number from 1 to %d", history.MaxSeconds)
		}
		q.seconds = int(seconds)
	}
	if len(argv) > 0 {
		return q, fmt.Errorf("syntax error at %.40q: after the series come [STREAM key [GROUP name] | QUEUE key] [LAST seconds]", argv[0])
	}
	for _, name := range q.names {
		if !slices.Contains(known, name) {
			return q, fmt.Errorf("there is no series %.40q: there are %s", name, strings.Join(known, ", "))
		}
		if name == "read" && !q.subject.OfGroup {
			return q, errors.New("the series read needs a GROUP")
		}
	}
	return q, nil
}

// MILLRACE HISTORY series … [STREAM key [GROUP name] | QUEUE key] [LAST seconds]
func (r *Recorder) show(ctx context.Context, argv []string) resp.Value {
	q, err := parseHistory(argv)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	step, request := history.Step(q.seconds), []string{"history"}
	if q.subject != nil && q.subject.OfQueue {
		request = []string{"queuehistory", router.UserOf(ctx)}
	}
	if q.subject != nil {
		key := router.DatabaseOf(ctx).Key([]byte(q.subject.Stream))
		argv[len(q.names)+1] = string(key)
		if q.subject.OfQueue && !r.Router.ReadableWith(router.UserOf(ctx), listRead, sortedRead)(key) {
			return resp.Err("NOPERM This user may not read that key with LRANGE or ZRANGE.")
		}
		if !q.subject.OfQueue && !r.Router.Readable(router.UserOf(ctx))(key) {
			return resp.Err("NOPERM This user may not read that stream with XRANGE.")
		}
		step = int(census.TrendStep.Seconds())
	}
	return gather.All(ctx, r.Gatherer, append(request, argv...), func(parts map[string]map[string]points.Series, missing []string) any {
		nodes := points.Convert[[]float32](parts)
		return admin.History{StepSeconds: step, Uncounted: takeUncounted(nodes), Nodes: nodes, Missing: missing}
	})
}

// takeUncounted removes countedSeries from the parts of all nodes, and returns admin.History.Uncounted. A point is also
// uncounted if a node's slots have changed, because the seconds of the nodes do not begin together.
func takeUncounted(nodes map[string]map[string][]float32) []bool {
	var counted [][]float32
	length := 0
	for _, part := range nodes {
		if slots, ok := part[countedSeries]; ok {
			counted, length = append(counted, slots), max(length, len(slots))
		}
		delete(part, countedSeries)
	}
	if len(counted) < len(nodes) { // they were not asked for
		return nil
	}
	uncounted, sums := make([]bool, length), make([]float32, length)
	for _, slots := range counted {
		for i, n := range slots {
			at := length - len(slots) + i
			sums[at] += n
			uncounted[at] = uncounted[at] || i > 0 && n != slots[i-1]
		}
	}
	for i, sum := range sums {
		uncounted[i] = uncounted[i] || sum != kv.Slots
	}
	return uncounted
}

// part answers this node's series. The node that asks has checked the user's rights.
func (r *Recorder) part(_ context.Context, argv []string) resp.Value {
	return r.visiblePart(argv, func(string, []byte) bool { return true })
}

// queuePart is part for a queue. The first word is the user, because only this node knows the type of the key.
func (r *Recorder) queuePart(_ context.Context, argv []string) resp.Value {
	return r.visiblePart(argv[1:], visibleTo(r.Router, argv[0]))
}

func (r *Recorder) visiblePart(argv []string, visible func(typ string, key []byte) bool) resp.Value {
	q, err := parseHistory(argv)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	part := make(map[string]points.Series)
	if q.subject != nil {
		trend := r.trends.LastVisible(r.Census.Tables(), *q.subject, q.seconds, visible)
		for _, name := range q.names {
			part[name] = trend[name]
		}
		return subcommand.Reply(part, nil)
	}
	if slices.Contains(q.names, "lag") || slices.Contains(q.names, "pending") {
		q.names = append(slices.Clip(q.names), countedSeries)
	}
	for _, name := range q.names {
		part[name] = r.series[name].Last(q.seconds)
	}
	for _, latency := range []points.Series{part["p50"], part["p99"]} { // released programs expect 0 for a step without commands
		for i, v := range latency {
			if !points.Known(v) {
				latency[i] = 0
			}
		}
	}
	return subcommand.Reply(part, nil)
}
