package frameworks

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

// relay is one address for a server that changes, as a load balancer gives it. A new connection waits until
// the relay points to a server that answers.
type relay struct {
	addr string

	mu    sync.Mutex
	to    string     // guarded by mu, as spare and conns are
	spare string     // gets the connections that to refuses; may be empty
	conns []net.Conn // to the server
}

func startRelay(t *testing.T, to string) *relay {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{addr: l.Addr().String(), to: to}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer client.Close()
				server := r.dial()
				for ; server == nil; server = r.dial() {
					if t.Context().Err() != nil {
						return
					}
					time.Sleep(poll)
				}
				running.Go(func() { io.Copy(server, client); server.Close() })
				io.Copy(lastPacketKept{client, server}, server)
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		r.point("")
		running.Wait()
	})
	return r
}

// lastPacketKept writes to a client. If the server has closed with these bytes, the client gets both in one packet too, as it does
// through a service of Kubernetes.
type lastPacketKept struct{ client, server net.Conn }

func (w lastPacketKept) Write(b []byte) (int, error) {
	corkIfClosed(w.client, w.server)
	return w.client.Write(b)
}

// dial returns a connection to the server, or nil.
func (r *relay) dial() net.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.to == "" {
		return nil
	}
	server, err := net.Dial("tcp", r.to)
	if err != nil && r.spare != "" {
		server, err = net.Dial("tcp", r.spare)
	}
	if err != nil {
		return nil
	}
	r.conns = append(r.conns, server)
	return server
}

// point closes all connections, and leads new ones to another server, or to none if to is empty.
func (r *relay) point(to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		c.Close()
	}
	r.to, r.spare, r.conns = to, "", nil
}

// steer leads new connections to a server, or to spare if that server refuses them. The open ones stay.
func (r *relay) steer(to, spare string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.to, r.spare = to, spare
}

func (r *relay) target() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.to
}
