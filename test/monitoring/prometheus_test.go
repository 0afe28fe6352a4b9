package monitoring

import (
	"encoding/json"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
)

func TestRules(t *testing.T) {
	run(t, "", "promtool", "check", "config", "../../deploy/prometheus/prometheus.yml")
	run(t, "", "promtool", "test", "rules", "../../deploy/prometheus/millrace.test.yml")
}

// dashboardQueries returns the queries of all dashboards, which must pass Grafana's strict decoder.
func dashboardQueries(t *testing.T) (queries []string) {
	files, _ := filepath.Glob("../../deploy/grafana/*.json")
	for _, f := range files {
		b, err := os.ReadFile(f)
		var d struct {
			Panels []struct{ Targets []struct{ Expr string } }
		}
		strict := new(dashboard.Dashboard).UnmarshalJSONStrict(b)
		if list, ok := strict.(cog.BuildErrors); ok && len(list) == 0 {
			strict = nil // it returns its list of errors even if that is empty
		}
		if err = errors.Join(err, strict, json.Unmarshal(b, &d)); err != nil {
			t.Errorf("%s: %v", f, err)
		}
		for _, p := range d.Panels {
			queries = append(queries, strings.NewReplacer("$job", "millrace", "$__rate_interval", "1m").Replace(p.Targets[0].Expr))
		}
	}
	if len(queries) < 30 {
		t.Fatalf("%d queries", len(queries))
	}
	return queries
}

// alertSelectors returns the series that alerts choose by a label. A wrong value would silence an alert for ever.
func alertSelectors(t *testing.T) []string {
	b, err := os.ReadFile("../../deploy/prometheus/millrace.alerts.yml")
	// These two values only excuse groups from alerts, and the cluster has neither a mirror nor a RATE.
	rules := strings.NewReplacer(`{state="standby"}`, "", `{limit="rate"}`, "").Replace(string(b))
	selectors := regexp.MustCompile(`[\w:]+\{\w+=[^}]*\}`).FindAllString(rules, -1)
	if len(selectors) < 4 {
		t.Fatal(selectors, err)
	}
	return selectors
}

// TestPrometheus scrapes three nodes with classic and with native histograms. Each panel has data, also after a node was killed.
func TestPrometheus(t *testing.T) {
	t.Parallel()
	c, dir := start(t, "--tier", t.TempDir()), t.TempDir()
	do := connect(t, c.Nodes[0])
	shop(do)
	do("XGROUP CREATE %s %[1]s 0 MKSTREAM ORDERED k", hostile)
	do("XGROUP CREATE capped overtaken 0 MKSTREAM")
	do("XADD capped * f v")
	do("XADD capped MAXLEN 1 * f v")
	do("XGROUP CREATE capped abandoned 0")
	do("XGROUP CREATE capped paused 0")
	do("XGROUP CFGSET capped paused PAUSED YES")
	do("RPUSH jobs a b")
	do("ZADD retry 1700000000 a")
	os.CopyFS(dir, os.DirFS("../../deploy/prometheus"))
	file := filepath.Join(dir, "prometheus.yml")
	b, _ := os.ReadFile(file)
	os.WriteFile(file, []byte(strings.NewReplacer("15s", "1s", "127.0.0.1:7389", c.Nodes[0].Addr.HTTP, "127.0.0.1:7390", c.Nodes[1].Addr.HTTP, "127.0.0.1:7391", c.Nodes[2].Addr.HTTP).Replace(string(b))), 0o600)
	classic := serve(t, "prometheus", "--config.file="+file, "--storage.tsdb.path="+dir+"/classic")
	native := serve(t, "prometheus", "--config.file="+file, "--storage.tsdb.path="+dir+"/native", "--enable-feature=native-histograms")
	await := func(queries []string, servers ...string) {
		for _, addr := range servers {
			for _, q := range queries {
				eventually(t, q, func() bool {
					do("XADD orders * f v")
					return strings.Contains(get(addr, "/api/v1/query?query="+url.QueryEscape(q)), `"value"`)
				})
			}
		}
	}
	await(append(dashboardQueries(t), "sum(up) == 3", "sum(millrace_groups) == 9"), classic, native)
	await(append(alertSelectors(t), "sum(millrace_keys) == "+do("DBSIZE"), "max(millrace_census_shards_missing) == 0"), classic)
	await([]string{"histogram_count(millrace_command_seconds) > 0"}, native)
	for _, n := range c.Nodes {
		run(t, get(n.Addr.HTTP, "/metrics"), "promtool", "check", "metrics")
	}
	c.Kill(c.Nodes[2])
	do = func(string, ...any) string { return "" }
	await(append([]string{`ALERTS{code="node-unreachable"}`, `ALERTS{code="replica-missing"}`, "sum(millrace_groups) == 9"}, dashboardQueries(t)...), classic, native)
}

func TestRedisExporter(t *testing.T) {
	t.Parallel()
	c := start(t)
	do := connect(t, c.Nodes[0])
	shop(do)
	addr, page := serve(t, "prometheus-redis-exporter", "--redis.addr=redis://"+c.Nodes[0].Addr.Client, "--check-streams=ord*", "--export-client-list"), ""
	eventually(t, "the exporter answers", func() bool { page = get(addr, "/metrics"); return page != "" })
	for _, want := range []string{
		"redis_up 1", `redis_exporter_last_scrape_error{err=""} 0`, `redis_commands_total{cmd="xadd"} 61`, "redis_connected_clients 2",
		`redis_stream_length{db="db0",stream="orders"} 61`, `redis_stream_group_messages_pending{db="db0",group="billing",stream="orders"} 3`,
	} {
		if !strings.Contains(page, want+"\n") {
			t.Errorf("missing: %s", want)
		}
	}
	info := do("INFO everything")
	for field, metric := range map[string]string{
		"maxmemory": "redis_memory_max_bytes", "blocked_clients": "redis_blocked_clients", "rejected_connections": "redis_rejected_connections_total",
		"process_id": "redis_process_id", "expired_keys": "redis_expired_keys_total", "cluster_enabled": "redis_cluster_enabled",
	} {
		if want, got := numberAfter(info, field+":"), numberAfter(page, metric+" "); want != got || want < 0 {
			t.Errorf("INFO has %s:%v, and the exporter %s %v", field, want, metric, got)
		}
	}
}
