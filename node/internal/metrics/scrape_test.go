package metrics

import (
	"math"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"millrace/internal/base/latency"
)

// Both kinds of buckets have a duration in the right place.
func TestHistogram(t *testing.T) {
	var h latency.Histogram
	h.Add(3e6)
	reg := prometheus.NewRegistry()
	reg.MustRegister(Collector(func(s Scrape) { s.Histogram("x_seconds", &h, "x") }))
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := families[0].Metric[0].Histogram
	for _, b := range got.Bucket {
		if (b.GetCumulativeCount() == 1) != (b.GetUpperBound() > 0.003) {
			t.Errorf("classic: %v", b)
		}
	}
	if end := math.Exp2(float64(got.PositiveSpan[0].GetOffset()) / 8); end < 0.0027 || end > 0.0035 || len(got.Bucket) != 20 {
		t.Errorf("the native bucket ends at %v, beside %d classic ones", end, len(got.Bucket))
	}
}
