package node

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"millrace/internal/base/latency"
)

const metricPrefix = "millrace_"

// collector makes its metrics anew for each scrape. It describes none before, because their labels depend on the data.
type collector func(scrape)

func (collector) Describe(chan<- *prometheus.Desc) {}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	c(scrape{out: ch, descs: make(map[string]*prometheus.Desc)})
}

// scrape takes the metrics of one request. Name, value and help of a metric stand on one line, from which docs/reference/metrics.md is made.
type scrape struct {
	out            chan<- prometheus.Metric
	descs          map[string]*prometheus.Desc // by name
	labels, values []string
}

// with returns a scrape that adds a label to its metrics. The value must be UTF-8.
func (s scrape) with(label, value string) scrape {
	s.labels, s.values = append(slices.Clip(s.labels), label), append(slices.Clip(s.values), value)
	return s
}

func (s scrape) desc(name, help string) *prometheus.Desc {
	if s.descs[name] == nil {
		s.descs[name] = prometheus.NewDesc(metricPrefix+name, help, s.labels, nil)
	}
	return s.descs[name]
}

func (s scrape) gauge(name string, v float64, help string) {
	s.add(name, prometheus.GaugeValue, v, help)
}

func (s scrape) counter(name string, v float64, help string) {
	s.add(name, prometheus.CounterValue, v, help)
}

func (s scrape) add(name string, kind prometheus.ValueType, v float64, help string) {
	s.out <- prometheus.MustNewConstMetric(s.desc(name, help), kind, v, s.values...)
	s.addAliases(name, kind, v)
}

const (
	// Classic buckets end at powers of two, in nanoseconds: from 33 µs to 17 s. All nodes and
	// commands have the same ones, so that they can be added up.
	firstBucket, lastBucket = 15, 34
	// nativeSchema gives each power of two eight native buckets, as a latency.Histogram has.
	nativeSchema = 3
)

// histogram adds the counts of h, with classic and with native buckets. Prometheus takes the kind that it is set up for.
func (s scrape) histogram(name string, h *latency.Histogram, help string, examples ...prometheus.Exemplar) {
	var count uint64
	var below [lastBucket + 1]uint64
	native, classic := make(map[int]int64), make(map[float64]uint64)
	h.Buckets(func(ns float64, n int64) {
		count += uint64(n)
		native[int(math.Ceil(math.Log2(ns/1e9)*(1<<nativeSchema)))] += n
		for power := bits.Len64(uint64(ns)); power <= lastBucket; power++ {
			below[power] += uint64(n)
		}
	})
	for power := firstBucket; power <= lastBucket; power++ {
		classic[float64(int64(1)<<power)/1e9] = below[power]
	}
	d, sum := s.desc(name, help), h.Sum().Seconds()
	m := bothBuckets{
		prometheus.MustNewConstNativeHistogram(d, count, sum, native, nil, 0, nativeSchema, prometheus.DefNativeHistogramZeroThreshold, time.Time{}, s.values...),
		prometheus.MustNewConstHistogram(d, count, sum, classic, s.values...),
	}
	if len(examples) > 0 {
		m.classic = prometheus.MustNewMetricWithExemplars(m.classic, examples...)
	}
	s.out <- m
}

// bothBuckets is a native histogram with the buckets of a classic one. The library has no constructor for that.
type bothBuckets struct {
	prometheus.Metric
	classic prometheus.Metric
}

func (m bothBuckets) Write(out *dto.Metric) error {
	var classic dto.Metric
	if err := errors.Join(m.Metric.Write(out), m.classic.Write(&classic)); err != nil {
		return err
	}
	out.Histogram.Bucket, out.Histogram.CreatedTimestamp = classic.Histogram.Bucket, nil
	return nil
}

// boolGauge returns b as the value of a gauge.
func boolGauge(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// metricAlias is the name that the first release has for a metric. Dashboards and alerts for that release rely on it.
type metricAlias struct {
	name  string
	label string // if set, the alias calls the metric's one label so
	only  string // if set, the alias has no label, and stands for the series with this value of the label
}

// metricAliases has the aliases by the name of the metric.
var metricAliases = map[string][]metricAlias{
	"pebble_disk_bytes":            {{name: "disk_bytes"}},
	"pebble_compaction_debt_bytes": {{name: "compaction_debt_bytes"}},
	"pebble_l0_sublevels":          {{name: "l0_sublevels"}},
	"pebble_memtable_bytes":        {{name: "memtable_bytes"}},
	"clients":                      {{name: "router_connections"}},
	"clients_unauthenticated":      {{name: "router_connections_unauthenticated"}},
	"clients_blocked":              {{name: "router_clients_blocked"}},
	"connections_total":            {{name: "router_connections_accepted_total"}},
	"connections_rejected_total":   {{name: "router_connections_rejected_total"}},
	"auth_failures_total":          {{name: "router_auth_failures_total"}},
	"calls_abandoned_total":        {{name: "router_calls_abandoned_total"}},
	"calls_failed_total":           {{name: "router_calls_failed_total", label: "kind"}},
	"commands_total":               {{name: "router_commands_total", label: "kind"}},
	"network_bytes_total":          {{name: "router_bytes_read_total", only: "in"}, {name: "router_bytes_written_total", only: "out"}},
	"clients_closed_total": {
		{name: "router_auth_timeouts_total", only: "auth_timeout"},
		{name: "router_protocol_errors_total", only: "protocol"},
		{name: "router_output_limit_closed_total", only: "output"},
	},
}

// addAliases repeats one series of a metric under its aliases.
func (s scrape) addAliases(name string, kind prometheus.ValueType, v float64) {
	for _, alias := range metricAliases[name] {
		s, same := s, metricPrefix+name
		switch {
		case alias.only != "" && s.values[0] != alias.only:
			continue
		case alias.only != "":
			same += fmt.Sprintf("{%s=%q}", s.labels[0], alias.only)
			s.labels, s.values = nil, nil
		case alias.label != "":
			s.labels = []string{alias.label}
		}
		s.add(alias.name, kind, v, sameAs(same))
	}
}

func sameAs(query string) string {
	return "The same as `" + query + "`, under the name of the first release."
}

// syncSecondsAlias is a counter beside the histogram raftlog_sync_seconds.
const syncSecondsAlias = "raftlog_sync_seconds_total"

// maxScrapes bounds the scrapes at once, because each may take megabytes. Others get 503.
const maxScrapes = 4

// metricsPage serves the metrics of reg, to at most maxScrapes clients at once.
func metricsPage(reg prometheus.Gatherer) http.HandlerFunc {
	options, places := promhttp.HandlerOpts{EnableOpenMetrics: true}, make(chan struct{}, maxScrapes)
	plain, open := promhttp.HandlerFor(reg, options), promhttp.HandlerFor(forOpenMetrics{reg}, options)
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case places <- struct{}{}:
			defer func() { <-places }()
		default:
			http.Error(w, "too many scrapes at once", http.StatusServiceUnavailable)
			return
		}
		if expfmt.NegotiateIncludingOpenMetrics(r.Header).FormatType() == expfmt.TypeOpenMetrics { //nolint:staticcheck // promhttp chooses the format so
			open.ServeHTTP(w, r)
		} else {
			plain.ServeHTTP(w, r)
		}
	}
}

// forOpenMetrics takes the type from syncSecondsAlias. OpenMetrics names the family of a counter without "_total", so that
// two families would have the name of the histogram, and strict parsers would refuse the whole page.
type forOpenMetrics struct{ prometheus.Gatherer }

func (g forOpenMetrics) Gather() ([]*dto.MetricFamily, error) {
	families, err := g.Gatherer.Gather()
	if i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == metricPrefix+syncSecondsAlias }); i >= 0 {
		f := families[i]
		f.Type, f.Metric = dto.MetricType_UNTYPED.Enum(), []*dto.Metric{{Untyped: &dto.Untyped{Value: f.Metric[0].Counter.Value}}}
	}
	return families, err
}
