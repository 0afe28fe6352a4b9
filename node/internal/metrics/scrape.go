package metrics

import (
	"errors"
	"math"
	"math/bits"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"millrace/internal/base/latency"
)

// Prefix begins the name of each metric.
const Prefix = "millrace_"

// Collector makes its metrics anew for each scrape. It describes none before, because their labels depend on the data.
type Collector func(Scrape)

// Describe implements prometheus.Collector.
func (Collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c Collector) Collect(ch chan<- prometheus.Metric) {
	c(Scrape{out: ch, descs: make(map[string]*prometheus.Desc)})
}

// Scrape takes the metrics of one request. Name, value and help of a metric stand on one line, from which docs/reference/metrics.md is made.
type Scrape struct {
	out            chan<- prometheus.Metric
	descs          map[string]*prometheus.Desc // by name
	labels, values []string
}

// With returns a scrape that adds a label to its metrics. The value must be UTF-8.
func (s Scrape) With(label, value string) Scrape {
	s.labels, s.values = append(slices.Clip(s.labels), label), append(slices.Clip(s.values), value)
	return s
}

func (s Scrape) desc(name, help string) *prometheus.Desc {
	if s.descs[name] == nil {
		s.descs[name] = prometheus.NewDesc(Prefix+name, help, s.labels, nil)
	}
	return s.descs[name]
}

// CollectFrom adds the metrics of collectors of the library, without the labels of s.
func (s Scrape) CollectFrom(all ...prometheus.Collector) {
	for _, c := range all {
		c.Collect(s.out)
	}
}

// Gauge adds a value that can rise and fall. name lacks Prefix.
func (s Scrape) Gauge(name string, v float64, help string) {
	s.add(name, prometheus.GaugeValue, v, help)
}

// Counter adds a value that only rises. name lacks Prefix.
func (s Scrape) Counter(name string, v float64, help string) {
	s.add(name, prometheus.CounterValue, v, help)
}

func (s Scrape) add(name string, kind prometheus.ValueType, v float64, help string) {
	s.out <- prometheus.MustNewConstMetric(s.desc(name, help), kind, v, s.values...)
}

const (
	// Classic buckets end at powers of two, in nanoseconds: from 33 µs to 17 s. All nodes and
	// commands have the same ones, so that they can be added up.
	firstBucket, lastBucket = 15, 34
	// nativeSchema gives each power of two eight native buckets, as a latency.Histogram has.
	nativeSchema = 3
)

// Histogram adds the counts of h, with classic and with native buckets. Prometheus takes the kind that it is set up for.
func (s Scrape) Histogram(name string, h *latency.Histogram, help string, examples ...prometheus.Exemplar) {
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

// BoolGauge returns b as the value of a gauge.
func BoolGauge(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// maxScrapes bounds the scrapes at once, because each may take megabytes. Others get 503.
const maxScrapes = 4

// Page serves the metrics of reg, to at most maxScrapes clients at once.
func Page(reg prometheus.Gatherer) http.HandlerFunc {
	page := promhttp.HandlerFor(reg, promhttp.HandlerOpts{EnableOpenMetrics: true})
	places := make(chan struct{}, maxScrapes)
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case places <- struct{}{}:
			defer func() { <-places }()
		default:
			http.Error(w, "too many scrapes at once", http.StatusServiceUnavailable)
			return
		}
		page.ServeHTTP(w, r)
	}
}
