package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"millrace/admin"
	"millrace/internal/base/input"
	"millrace/internal/base/tick"
	"millrace/node/census"
	"millrace/node/history"
	"millrace/placement"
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

// recorder keeps the series of this node, and runs MILLRACE HISTORY.
type recorder struct {
	series      map[string]*history.Series // by name; the map never changes
	trends      *census.Trends             // the series of single streams and groups
	router      *router.Router
	disks       *disks
	replicas    *replicas
	census      *census.Census
	certs       *certificates
	gatherer    *gatherer
	memoryBytes int64
}

func newSeries() map[string]*history.Series {
	all := make(map[string]*history.Series)
	for _, name := range seriesNames {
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

func (r *recorder) reading() reading {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for other arguments
	syncs := r.disks.log.Syncs()
	return reading{r.router.Activity(), time.Now(), usage.Utime.Nano() + usage.Stime.Nano(), int64(syncs.Sum()), syncs.Count()}
}

// run adds a point to all series each second, until ctx ends.
func (r *recorder) run(ctx context.Context) error {
	for then := r.reading(); tick.Sleep(ctx, tick.Until(time.Second)); {
		now := r.reading()
		for name, v := range r.points(&then, &now) {
			r.series[name].Add(v)
		}
		if !now.at.Truncate(census.TrendStep).Equal(then.at.Truncate(census.TrendStep)) { // so all nodes step together
			r.trends.Add(r.census.Tables())
		}
		then = now
	}
	return nil
}

// points returns the value of each series between two readings.
func (r *recorder) points(then, now *reading) map[string]float64 {
	rate := func(a, b int64) float64 { return float64(max(b-a, 0)) / max(now.at.Sub(then.at).Seconds(), 1e-3) } // CONFIG RESETSTAT lowers counters
	took, totals := now.Latency.Since(then.Latency), census.Sum(r.census.Tables())
	_, resident := memoryInUse()
	p := map[string]float64{
		"writes": rate(then.Writes, now.Writes), "reads": rate(then.Reads, now.Reads), "errors": rate(then.Errors, now.Errors),
		"p50": float64(took.Quantile(0.5)) / 1e9, "p99": float64(took.Quantile(0.99)) / 1e9,
		"in": rate(then.BytesIn, now.BytesIn), "out": rate(then.BytesOut, now.BytesOut),
		"clients": float64(now.Clients), "blocked": float64(now.Blocked),
		"cpu": rate(then.cpuNS, now.cpuNS) / 1e9, "memory": float64(resident), "budget": float64(r.memoryBytes),
		"sync": float64(now.syncNS-then.syncNS) / 1e9 / float64(max(now.syncs-then.syncs, 1)),
		"lag":  float64(totals.MaxLag), "pending": float64(totals.Pending), "clock": 0, "certificate": 0,
	}
	if meta := r.replicas.get(placement.MetaShard); meta != nil {
		p["clock"] = meta.ClockSkew().Seconds()
	}
	for _, s := range r.certs.of {
		if left := time.Until(s.Material().Expires).Seconds(); p["certificate"] == 0 || left < p["certificate"] {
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
	hasLast bool // whether the last argument gave seconds
}

// parseHistory reads "series … [STREAM key [GROUP name]] [LAST seconds]".
func parseHistory(argv []string) (q historyQuery, err error) {
	option := func(name string) (value string, found bool) {
		if found = len(argv) > 1 && strings.EqualFold(argv[0], name); found {
			value, argv = argv[1], argv[2:]
		}
		return value, found
	}
	n := 1
	for n < len(argv) && !strings.EqualFold(argv[n], "stream") && !strings.EqualFold(argv[n], "last") {
		n++
	}
	q, argv = historyQuery{names: argv[:n], seconds: 300}, argv[n:]
	known := seriesNames
	if key, found := option("stream"); found {
		group, ofGroup := option("group")
		q.subject, known = &census.Subject{Stream: admin.Text(key), Group: admin.Text(group), OfGroup: ofGroup}, census.TrendSeries[:]
	}
	if last, found := option("last"); found {
		seconds, err := input.Seconds(last)
		if errors.Is(err, input.ErrUnit) {
			return q, fmt.Errorf("LAST: %w", err)
		}
		if err != nil || seconds < 1 || seconds > history.MaxSeconds {
			return q, fmt.Errorf("LAST takes a number from 1 to %d", history.MaxSeconds)
		}
		q.seconds, q.hasLast = int(seconds), true
	}
	if len(argv) > 0 {
		return q, fmt.Errorf("syntax error at %.40q: after the series come [STREAM key [GROUP name]] [LAST seconds]", argv[0])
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

// MILLRACE HISTORY series … [STREAM key [GROUP name]] [LAST seconds]
func (r *recorder) show(ctx context.Context, argv []string) resp.Value {
	q, err := parseHistory(argv)
	if err != nil {
		return operated(nil, err)
	}
	if q.hasLast { // nodes of the release before read no unit
		argv[len(argv)-1] = strconv.Itoa(q.seconds)
	}
	step := history.Step(q.seconds)
	if q.subject != nil {
		key := router.DatabaseOf(ctx).Key([]byte(q.subject.Stream))
		argv[len(q.names)+1] = string(key)
		if !r.router.Readable(router.UserOf(ctx))(key) {
			return resp.Err("NOPERM This user may not read that stream with XRANGE.")
		}
		step = int(census.TrendStep.Seconds())
	}
	return gather(ctx, r.gatherer, append([]string{"history"}, argv...), func(parts map[string]map[string][]float32, missing []string) any {
		return admin.History{StepSeconds: step, Nodes: parts, Missing: missing}
	})
}

func (r *recorder) part(_ context.Context, argv []string) resp.Value {
	q, err := parseHistory(argv)
	if err != nil {
		return operated(nil, err)
	}
	points := make(map[string][]float32)
	if q.subject == nil {
		for _, name := range q.names {
			points[name] = r.series[name].Last(q.seconds)
		}
		return operated(points, nil)
	}
	trend := r.trends.Last(r.census.Tables(), *q.subject, q.seconds)
	for _, name := range q.names {
		points[name] = append([]float32{}, trend[name]...) // [] in JSON, not null
	}
	return operated(points, nil)
}
