package cluster

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
)

// The ports of a node that is down refuse connections, are not free for other sockets, and serve the node again.
func TestPortsStayReserved(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{Nodes: 1, Shards: 1})
	n := c.Nodes[0]
	c.Kill(n)
	for _, addr := range []string{n.Addr.Client, n.Addr.Peer, n.Addr.Gossip, n.Addr.HTTP} {
		if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a connection to %s: %v", addr, err)
		}
		from := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr))}
		if _, err := from.Dial("tcp", n.Addr.HTTP); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("a connection from %s: %v", addr, err)
		}
	}
	c.Restart(n)
	c.WaitHealthy()
}
