package node

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"

	"millrace/internal/base/level"
	"millrace/node/datadir"
	"millrace/node/internal/metrics"
	"millrace/raftlog/disk"
	"millrace/test/released"
)

// testReleasedMetrics shows that a node serves the metrics of the last release, with their types and labels.
func testReleasedMetrics(t *testing.T, families []*dto.MetricFamily) {
	var today []string
	for _, f := range families {
		line := f.GetName() + " " + strings.ToLower(f.GetType().String())
		for _, l := range f.GetMetric()[0].GetLabel() {
			line += " " + l.GetName()
		}
		if strings.HasPrefix(line, metrics.Prefix) {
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
	for _, route := range released.Lines(t, "route") {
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

func TestErrNewerFormat(t *testing.T) {
	c := testConfig(t.TempDir())
	id := datadir.Identity{Format: level.Served.Max + 1, NodeID: datadir.RandomID()}
	if err := id.Save(c.DataDir); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c); !errors.Is(err, disk.ErrNewerFormat) {
		t.Error(err)
	}
}
