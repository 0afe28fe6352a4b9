package node

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"
	"github.com/redis/go-redis/v9"

	"millrace/internal/base/secure"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/node/internal/census"
	"millrace/node/internal/leadercall"
)

var rewrite = flag.Bool("rewrite", false, "rewrite docs/reference/metrics.md from the metrics of a node")

// TestMetrics looks at the metrics of a node that has served a few commands.
func TestMetrics(t *testing.T) {
	c := testConfig(t.TempDir())
	c.HTTPTLS = TLS{Files: newTestAuthority(t).files("http", time.Hour), Auth: secure.AuthNo, Plain: true}
	c.Tier = t.TempDir()
	r := runNode(t, c)
	client := redis.NewClient(&redis.Options{Addr: r.Addresses().Client})
	defer client.Close()
	ctx := context.Background()
	if err := client.XGroupCreateMkStream(ctx, "s", "g", "0").Err(); err != nil {
		t.Fatal(err)
	}
	if err := client.XAdd(ctx, &redis.XAddArgs{Stream: "s", Values: []string{"f", "v"}}).Err(); err != nil {
		t.Fatal(err)
	}
	ask := asker(t, client)
	ask("LPUSH jobs a b")
	ask("XPART CREATE p 2 BY k")
	ask("XGROUP CREATE p g 0 FAIR k MAX-PENDING 10 RATE 10/1s")
	if err := client.Get(ctx, "s").Err(); err == nil {
		t.Fatal("GET reads a stream")
	}
	if !leadercall.Await(t.Context(), func() bool {
		r.services.census.Refresh(ctx)
		sum := census.Sum(r.services.census.Tables())
		return sum.Groups == 2 && sum.Entries == 1 && sum.Queues == 1
	}) {
		t.Fatal("the stream is not counted")
	}
	if _, err := r.shards.AskShards(ctx, call.Write, op.Mirror("m", "paused", "m:", "host:1", "c")); err != nil {
		t.Fatal(err)
	}
	hasLag := func(f *dto.MetricFamily) bool { return f.GetName() == "millrace_mirror_lag_seconds" }
	if !leadercall.Await(t.Context(), func() bool { return slices.ContainsFunc(scraped(t, r.Node), hasLag) }) {
		t.Fatal("no mirror")
	}
	ask("MILLRACE BACKUP ARCHIVED 1 0")
	for range 10 { // from then on, a script has metrics
		ask("EVAL return(1) 0")
	}
	if err := r.disks.state.Flusher.Flush(); err != nil { // for database_bytes
		t.Fatal(err)
	}
	families := scraped(t, r.Node)
	t.Run("names", func(t *testing.T) { testNames(t, families) })
	t.Run("released", func(t *testing.T) { testReleasedMetrics(t, families) })
	t.Run("page", func(t *testing.T) { testMetricsPage(t, families) })
	problems, err := promlint.NewWithMetricFamilies(families).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}

func scraped(t *testing.T, n *Node) []*dto.MetricFamily {
	t.Helper()
	families, err := n.services.exporter.registry().Gather()
	if err != nil {
		t.Fatal(err)
	}
	return families
}

// testMetricsPage fails when docs/reference/metrics.md differs from the page that is made from the metrics.
func testMetricsPage(t *testing.T, families []*dto.MetricFamily) {
	const page = "../docs/reference/metrics.md"
	var b strings.Builder
	b.WriteString(`# Metrics

<!-- Made by ` + "`make docs`" + ` from the metrics of a node. -->

Each node serves these metrics for Prometheus on the page ` + "`/metrics`" + ` of its HTTP address, beside those of every program in Go
(` + "`go_…` and `process_…`" + `). [monitoring.md](../how-to/monitoring.md#alerts-and-dashboards) says which ones to watch.
A *queue* here is a list or a sorted set, as job frameworks use them.

The labels of a metric stand in braces. A name that ends in ` + "`_total`" + ` is a counter, and any other is a gauge unless it is marked as a histogram.
A histogram is served with the suffixes ` + "`_bucket`, `_sum` and `_count`" + `. For example, this is the 99th percentile of XADD over all nodes:

    histogram_quantile(0.99, sum by (le) (rate(millrace_command_seconds_bucket{command="xadd"}[5m])))

| metric | meaning |
|---|---|
`)
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "millrace_") {
			continue
		}
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		name := f.GetName()
		if len(labels) > 0 {
			name += "{" + strings.Join(labels, ",") + "}"
		}
		mark := "" // promlint checks that the counters, and only they, end in _total
		if f.GetType() == dto.MetricType_HISTOGRAM {
			mark = " (histogram)"
		}
		fmt.Fprintf(&b, "| `%s`%s | %s |\n", name, mark, f.GetHelp())
	}
	if *rewrite {
		if err := os.WriteFile(page, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	have, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(have) != b.String() {
		t.Errorf("%s is stale: run make docs", page)
	}
}

var metricName = regexp.MustCompile(`millrace_\w+`)

// testNames shows that a node serves each metric that a rule, an alert or a dashboard names.
func testNames(t *testing.T, families []*dto.MetricFamily) {
	served := map[string]bool{}
	for _, f := range families {
		served[f.GetName()] = true
		for _, part := range []string{"_bucket", "_sum", "_count"} {
			served[f.GetName()+part] = f.GetType() == dto.MetricType_HISTOGRAM
		}
	}
	files, _ := filepath.Glob("../deploy/[pg]r*/*")
	if len(files) < 8 {
		t.Fatal(files)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range metricName.FindAllString(string(b), -1) {
			if !served[name] {
				t.Errorf("%s: no node serves %s", file, name)
			}
		}
	}
}
