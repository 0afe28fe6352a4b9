package router

import (
	"fmt"
	"testing"

	"millrace/router/internal/socket"
)

// fixedTopology is a cluster of nodes without shards.
type fixedTopology struct {
	Topology
	nodes []NodeInfo
}

func (fixedTopology) Version() uint64     { return 1 }
func (fixedTopology) Shards() []ShardInfo { return nil }
func (t fixedTopology) Nodes() []NodeInfo { return t.nodes }

// someTLS marks a connection as one that uses TLS.
type someTLS struct{ socket.TLSConn }

// TestClusterViewPorts shows the ports of nodes of which some have been restarted with new
// settings.
func TestClusterViewPorts(t *testing.T) {
	plain, both, tls := NodeInfo{Host: "p", Port: 1}, NodeInfo{Host: "b", Port: 2, TLSPort: 3}, NodeInfo{Host: "t", TLSPort: 4}
	for _, tc := range []struct {
		tls  socket.TLSConn
		self NodeInfo
		want string
	}{
		{nil, both, "b:2 p:1 b:2 b:2"},
		{someTLS{}, both, "b:3 b:3 b:3 t:4"},
		{nil, tls, "l:9 p:1 b:2 l:9"}, // the map has the settings that self had before
		{someTLS{}, plain, "l:9 l:9 b:3 t:4"},
	} {
		nodes := []NodeInfo{tc.self, plain, both, tls}
		for i := range nodes {
			nodes[i].ID = fmt.Sprint(i)
		}
		sc := &scope{cluster: &Router{self: "0", topology: func() Topology { return fixedTopology{nodes: nodes} }}, sock: &socket.Socket{TLS: tc.tls, LocalAddr: "l:9"}}
		got := ""
		for i, n := range sc.clusterView().nodes {
			if i > 0 {
				got += " "
			}
			got += fmt.Sprintf("%s:%d", n.Host, n.Port)
		}
		if got != tc.want {
			t.Errorf("%+v: %s, want %s", tc.self, got, tc.want)
		}
	}
}
