package node

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
)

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

// summedAliases adds the aliases that stand for a sum of several series.
func (n *Node) summedAliases(s scrape) {
	syncs := n.disks.log.Metrics().Syncs
	s.counter("raftlog_syncs_total", float64(syncs.Count()), sameAs("millrace_raftlog_sync_seconds_count"))
	s.counter(syncSecondsAlias, syncs.Sum().Seconds(), sameAs("millrace_raftlog_sync_seconds_sum"))
	s.counter("router_error_replies_total", float64(n.router.Activity().Errors), sameAs("sum(millrace_errors_total)"))
}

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
