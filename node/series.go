package node

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"millrace/admin"
	"millrace/internal/tick"
	"millrace/node/census"
	"millrace/node/history"
	"millrace/placement"
	"millrace/resp"
	"millrace/router"
)

// maxSeries bounds the series of one MILLRACE HISTORY.
const maxSeries = 16

// seriesNames are the series of MILLRACE HISTORY. docs/how-to/monitoring.md has their units.
var seriesNames = []string{
	"writes", "reads", "errors", "p50", "p99", "in", "out", "clients", "blocked",
	"cpu", "memory", "budget", "sync", "clock", "certificate", "lag", "pending",
}

// recorder keeps the series of this node, and runs MILLRACE HISTORY.
type recorder struct {
	series      map[string]*history.Series // by name; the map never changes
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

// parseHistory reads "series … [LAST seconds]".
func parseHistory(argv []string) (names []string, seconds int, err error) {
	seconds = 300
	if n := len(argv); n > 2 && strings.EqualFold(argv[n-2], "last") {
		if seconds, err = strconv.Atoi(argv[n-1]); err != nil || seconds < 1 || seconds > history.MaxSeconds {
			return nil, 0, fmt.Errorf("LAST takes a number from 1 to %d", history.MaxSeconds)
		}
		argv = argv[:n-2]
	}
	for _, name := range argv {
		if !slices.Contains(seriesNames, name) {
			return nil, 0, fmt.Errorf("there is no series %.40q: there are %s", name, strings.Join(seriesNames, ", "))
		}
	}
	return argv, seconds, nil
}

// MILLRACE HISTORY series … [LAST seconds]
func (r *recorder) show(ctx context.Context, argv []string) resp.Value {
	_, seconds, err := parseHistory(argv)
	if err != nil {
		return operated(nil, err)
	}
	return gather(ctx, r.gatherer, append([]string{"history"}, argv...), func(parts map[string]map[string][]float32, missing []string) any {
		return admin.History{StepSeconds: history.Step(seconds), Nodes: parts, Missing: missing}
	})
}

func (r *recorder) part(_ context.Context, argv []string) resp.Value {
	names, seconds, err := parseHistory(argv)
	points := make(map[string][]float32)
	for _, name := range names {
		points[name] = r.series[name].Last(seconds)
	}
	return operated(points, err)
}
