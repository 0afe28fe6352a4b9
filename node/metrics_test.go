package node

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"
	"github.com/redis/go-redis/v9"

	"millrace/internal/secure"
)

var (
	alertRow    = regexp.MustCompile("(?m)^\\| `.*?\\|")                         // the first column of a row that begins with an expression
	alertText   = regexp.MustCompile("`([^`]+)`")                                // an expression
	grouping    = regexp.MustCompile(`(by|on|group_right|group_left) \((.*?)\)`) // by (shard)
	selector    = regexp.MustCompile(`\{(\w+)="(\w+)"\}`)                        // {class="indoubt"}
	promQLWord  = regexp.MustCompile(`[a-z_][a-z0-9_]*`)
	promQLFuncs = []string{"sum", "max", "min", "rate", "increase"}
	operator    = regexp.MustCompile(` [-+*/] `)
)

var rewrite = flag.Bool("rewrite", false, "rewrite docs/metrics.md from the metrics of a node")

// TestMetrics looks at the metrics of a node that has served a few commands.
func TestMetrics(t *testing.T) {
	c := testConfig(t.TempDir())
	c.HTTPTLS = TLS{Files: newTestAuthority(t).files("http", time.Hour), Auth: secure.AuthNo, Plain: true}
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
	if err := client.Get(ctx, "s").Err(); err == nil {
		t.Fatal("GET reads a stream")
	}
	families := gather(t, r.Node)
	t.Run("alerts", func(t *testing.T) { testAlerts(t, families) })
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

func gather(t *testing.T, n *Node) []*dto.MetricFamily {
	t.Helper()
	families, err := n.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	return families
}

// testMetricsPage fails when docs/metrics.md differs from the page that is made from the metrics.
func testMetricsPage(t *testing.T, families []*dto.MetricFamily) {
	const page = "../docs/metrics.md"
	var b strings.Builder
	b.WriteString(`# Metrics

Each node serves these metrics for Prometheus on the page ` + "`/metrics`" + ` of its HTTP address, beside those of every program in Go
(` + "`go_…` and `process_…`" + `). [operations.md](operations.md#alerts) says which ones to watch. This page is made from the metrics of a node: run ` + "`make docs`" + `.

A histogram ` + "`x_seconds` is served as `x_seconds_bucket`, `x_seconds_sum` and `x_seconds_count`" + `. For example, this is the time
within which 99 % of the XADDs of the last five minutes were answered, over all nodes:

    histogram_quantile(0.99, sum by (le) (rate(millrace_command_seconds_bucket{command="xadd"}[5m])))

| metric | labels | type | meaning |
|---|---|---|---|
`)
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "millrace_") {
			continue
		}
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, "`"+l.GetName()+"`")
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", f.GetName(), strings.Join(labels, ", "), strings.ToLower(f.GetType().String()), f.GetHelp())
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

// testAlerts shows that the alerts of docs/operations.md can fire: a node serves their metrics,
// with the labels and values that they name.
func testAlerts(t *testing.T, families []*dto.MetricFamily) {
	page, err := os.ReadFile("../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	_, alerts, _ := strings.Cut(string(page), "\n## Alerts\n")
	alerts, _, _ = strings.Cut(alerts, "\n## ")
	served := servedMetrics(families)
	seen := 0
	for _, row := range alertRow.FindAllString(alerts, -1) {
		for _, m := range alertText.FindAllStringSubmatch(row, -1) {
			seen++
			for _, problem := range alertProblems(m[1], served) {
				t.Errorf("%s: %s", m[1], problem)
			}
		}
	}
	if seen < 10 {
		t.Errorf("the page has only %d expressions", seen)
	}
	for _, bad := range []string{
		"shard_lag", "sum by (node) (shard_leader)", `calls_failed_total{class="late"}`,
		"max by (shard) (shard_applied_index) - shard_applied_index", // the sides have different labels: the result is empty
	} {
		if alertProblems(bad, served) == nil {
			t.Errorf("%s has no problem", bad)
		}
	}
}

// servedMetrics returns the labels of each metric, as name="value", without Millrace's prefix.
func servedMetrics(families []*dto.MetricFamily) map[string][]string {
	served := map[string][]string{}
	for _, f := range families {
		name := strings.TrimPrefix(f.GetName(), "millrace_")
		served[name] = nil
		if f.GetType() == dto.MetricType_HISTOGRAM {
			for _, part := range []string{"_bucket", "_sum", "_count"} {
				served[name+part] = nil
			}
		}
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				served[name] = append(served[name], l.GetName()+`="`+l.GetValue()+`"`)
			}
		}
	}
	return served
}

// alertProblems returns the reasons why an expression can never give a value.
func alertProblems(expr string, served map[string][]string) (problems []string) {
	var labels []string // starts of name="value" that every metric of expr needs
	for _, g := range grouping.FindAllStringSubmatch(expr, -1) {
		for _, l := range promQLWord.FindAllString(g[2], -1) {
			labels = append(labels, l+`="`)
		}
	}
	for _, s := range selector.FindAllStringSubmatch(expr, -1) {
		labels = append(labels, s[1]+`="`+s[2]+`"`)
	}
	if operator.MatchString(expr) && strings.Contains(expr, "by (") && !strings.Contains(expr, "on (") {
		problems = append(problems, "an operator between vectors with different labels needs on")
	}
	rest := selector.ReplaceAllString(grouping.ReplaceAllString(expr, ""), "")
	for _, name := range promQLWord.FindAllString(rest, -1) {
		if slices.Contains(promQLFuncs, name) {
			continue
		}
		has, ok := served[name]
		if !ok {
			problems = append(problems, "no node serves "+name)
			continue
		}
		for _, l := range labels {
			if !slices.ContainsFunc(has, func(s string) bool { return strings.HasPrefix(s, l) }) {
				problems = append(problems, name+" has no label "+l)
			}
		}
	}
	return problems
}
