package imports

import (
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// relay forwards connections to a server, as a network with faults would.
type relay struct {
	addr string
	// bytesPerSecond limits each direction of each connection; 0 is no limit.
	bytesPerSecond atomic.Int64
	// allowance is the number of bytes that may still pass. A connection that needs more is closed.
	allowance atomic.Int64
	// connectionBytes is the same for each direction of each new connection.
	connectionBytes atomic.Int64

	mu    sync.Mutex
	to    string // guarded by mu, as conns is; empty: connections are closed at once
	conns []net.Conn
}

func startRelay(t *testing.T, to string) *relay {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{addr: l.Addr().String(), to: to}
	r.allowance.Store(math.MaxInt64)
	r.connectionBytes.Store(math.MaxInt64)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			if server := r.dial(client); server != nil {
				running.Go(func() { r.copy(client, server) })
				running.Go(func() { r.copy(server, client) })
			}
		}
	})
	t.Cleanup(func() {
		l.Close()
		r.point("")
		running.Wait()
	})
	return r
}

// dial returns a connection to the server for client, or closes client.
func (r *relay) dial(client net.Conn) net.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	server, err := net.Dial("tcp", r.to)
	if err != nil {
		client.Close()
		return nil
	}
	r.conns = append(r.conns, client, server)
	return server
}

func (r *relay) copy(to io.WriteCloser, from io.ReadCloser) {
	defer to.Close()
	defer from.Close()
	b := make([]byte, 16<<10)
	for limited := io.LimitReader(from, r.connectionBytes.Load()); ; {
		n, err := limited.Read(b)
		if err != nil || r.allowance.Add(-int64(n)) < 0 {
			return
		}
		if rate := r.bytesPerSecond.Load(); rate > 0 {
			time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
		}
		if _, err := to.Write(b[:n]); err != nil {
			return
		}
	}
}

// point breaks all connections, and sends new ones to another server.
func (r *relay) point(to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		c.Close()
	}
	r.to, r.conns = to, nil
}
