package clients

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"millrace/test/cluster"
)

// checkInterval is the time between two looks of the balancer at /readyz. Until the next look, clients can return to a drained node.
const checkInterval = time.Second

// startBalancer returns one address for all nodes. New connections go to the ready nodes in turn, and to the
// next one if a node refuses. Open connections stay until one side closes them.
func startBalancer(t *testing.T, c *cluster.Cluster) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() { l.Close(); running.Wait() })
	addrs := c.Addrs()
	unready := make([]atomic.Bool, len(addrs))
	for i, n := range c.Nodes {
		running.Go(func() {
			for ; t.Context().Err() == nil; time.Sleep(checkInterval) {
				unready[i].Store(!answers(c, n, "/readyz"))
			}
		})
	}
	running.Go(func() {
		for next := 0; ; {
			client, err := l.Accept()
			if err != nil {
				return
			}
			var server net.Conn
			for tries := 0; server == nil && tries < len(addrs); tries++ {
				next = (next + 1) % len(addrs)
				if !unready[next].Load() {
					server, _ = net.Dial("tcp", addrs[next])
				}
			}
			if server == nil {
				client.Close()
				continue
			}
			running.Go(func() { io.Copy(server, client); server.Close() })
			running.Go(func() { io.Copy(client, server); client.Close() })
		}
	})
	return l.Addr().String()
}

// answers reports whether a page of n has the status 200.
func answers(c *cluster.Cluster, n *cluster.Node, page string) bool {
	r, err := c.Get(n, page, 5*time.Second)
	if err != nil {
		return false
	}
	r.Body.Close()
	return true
}
