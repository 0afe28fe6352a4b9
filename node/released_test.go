package node

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/redis/go-redis/v9"

	"millrace/internal/base/level"
	"millrace/node/datadir"
	"millrace/test/released"
)

// testReleasedMetrics shows that a node serves the metrics of all releases, with their types and labels.
func testReleasedMetrics(t *testing.T, families []*dto.MetricFamily) {
	var today []string
	for _, f := range families {
		line := f.GetName() + " " + strings.ToLower(f.GetType().String())
		for _, l := range f.GetMetric()[0].GetLabel() {
			line += " " + l.GetName()
		}
		if strings.HasPrefix(line, metricPrefix) {
			today = append(today, line)
		}
	}
	released.Check(t, "metric", today)
}

func TestReleasedRoutes(t *testing.T) {
	c := testConfig(t.TempDir())
	c.Pprof = true
	r := runNode(t, c)
	var today []string
	for route := range released.Lines(t, "route") {
		method, path, _ := strings.Cut(route, " ")
		request, w := httptest.NewRequestWithContext(canceled(t), method, "http://localhost"+path, nil), httptest.NewRecorder()
		r.http.Pages.ServeHTTP(w, request)
		_, pattern := r.http.Pages.Handler(request)
		byIndex := pattern == "/debug/pprof/" && path != pattern // the index would answer for a page that is gone
		if !byIndex && w.Code != http.StatusMethodNotAllowed && !strings.HasPrefix(w.Body.String(), "404 page not found") {
			today = append(today, route)
		}
	}
	released.Check(t, "route", today)
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}

// canceled returns a context that ends a page at once, even a profile or an endless one.
func canceled(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

// An alias has the value of its metric, and no two families of a page have one name in either format.
func TestMetricAliases(t *testing.T) {
	r := runNode(t, testConfig(t.TempDir()))
	client := redis.NewClient(&redis.Options{Addr: r.Addresses().Client})
	defer client.Close()
	if client.Do(t.Context(), "XADD", "s", "0-0", "f", "v").Err() == nil {
		t.Fatal("XADD takes the ID 0-0")
	}
	for accept, kind := range map[string]string{"text/plain": "counter", "application/openmetrics-text": "unknown"} {
		request, w := httptest.NewRequest(http.MethodGet, "/metrics", nil), httptest.NewRecorder()
		request.RemoteAddr = "127.0.0.1:5"
		request.Header.Set("Accept", accept)
		r.http.Pages.ServeHTTP(w, request)
		values, types := make(map[string]string), make(map[string]string)
		for line := range strings.Lines(strings.ReplaceAll(w.Body.String(), metricPrefix, "")) {
			if words := strings.Fields(line); words[0] != "#" {
				values[words[0]] = strings.TrimSuffix(words[1], ".0")
			} else if words[1] == "TYPE" {
				types[words[2]] += words[3]
			}
		}
		if types["raftlog_sync_seconds"] != "histogram" || types[syncSecondsAlias] != kind {
			t.Errorf("%s: the types are %s and %s", accept, types["raftlog_sync_seconds"], types[syncSecondsAlias])
		}
		for alias, name := range map[string]string{
			`disk_bytes{database="state"}`:       `pebble_disk_bytes{database="state"}`,
			`router_commands_total{kind="xadd"}`: `commands_total{command="xadd"}`,
			"router_bytes_read_total":            `network_bytes_total{direction="in"}`,
			"router_bytes_written_total":         `network_bytes_total{direction="out"}`,
			"router_error_replies_total":         `errors_total{code="ERR"}`,
		} {
			if values[alias] == "" || values[alias] != values[name] {
				t.Errorf("%s: %s is %q, and %s is %q", accept, alias, values[alias], name, values[name])
			}
		}
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}

func TestErrNewerFormat(t *testing.T) {
	c := testConfig(t.TempDir())
	id := datadir.Identity{Format: level.Served.Max + 1, NodeID: datadir.RandomID()}
	if err := id.Save(c.DataDir); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c); !errors.Is(err, ErrNewerFormat) {
		t.Error(err)
	}
}
