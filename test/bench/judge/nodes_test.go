package main

import (
	"testing"
	"time"
)

func TestClusterCosts(t *testing.T) {
	page := "# HELP millrace_peer_bytes_total Bytes.\nmillrace_peer_bytes_total{direction=\"in\",peer=\"a\"} 1e+03\n" +
		"millrace_network_bytes_total{direction=\"out\"} 1100\nmillrace_clients 7\n"
	before := []nodeCounter{{usage{cpu: time.Second, written: 100}, 100}, {}}
	after := []nodeCounter{{usage{cpu: time.Second + 300*time.Microsecond, written: 200}, networkBytes(page)}, {usage{cpu: 100 * time.Microsecond, written: 500}, 10}}
	want := clusterFigures{Nodes: 2, CPUUS: 4, BusiestCPUUS: 3, BusiestDiskB: 5, BusiestNetworkB: 20, EntrySpread: 10, CPUSpread: 50}
	if got := clusterCosts(before, after, []float64{45, 55}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}
