package peer

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"millrace/internal/base/secure"
)

// tcpConn returns a connection over loopback that only writes, and its other end.
func tcpConn(t *testing.T, useTLS bool) (c *conn, theirs net.Conn) {
	t.Helper()
	a := newNet(t, 1, nil).nodes[0]
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ours, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if theirs, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(ours.(*net.TCPConn).SetWriteBuffer(64<<10), theirs.SetDeadline(time.Now().Add(20*time.Second))); err != nil {
		t.Fatal(err)
	}
	ours = newSocket(ours)
	if useTLS {
		client, server := secure.Client(ours, a.cfg.TLS.Client()), secure.Server(theirs, a.cfg.TLS.Server())
		shaken := make(chan error, 1)
		go func() { shaken <- server.Handshake() }()
		if err := errors.Join(client.Handshake(), <-shaken); err != nil {
			t.Fatal(err)
		}
		ours, theirs = client, server
	}
	c = pipeConn(a, ours)
	c.socket = socketOf(ours)
	t.Cleanup(func() { c.fail(ErrClosed); theirs.Close() })
	return c, theirs
}

func withAndWithoutTLS(t *testing.T, test func(t *testing.T, c *conn, theirs net.Conn)) {
	for name, useTLS := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			c, theirs := tcpConn(t, useTLS)
			test(t, c, theirs)
		})
	}
}

func numberedPayload(request uint64) []byte { return bytes.Repeat([]byte{byte(request)}, 5001) }

// sendNumbered sends a Raft frame, and reports whether the writer has work afterwards.
func sendNumbered(c *conn, shard uint32, request uint64) (forWriter bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sendRaft(outFrame{typ: typeAppend, shard: shard, request: request,
		payload: func(b []byte) []byte { return append(b, numberedPayload(request)...) }})
	return c.flush
}

// readNumbered reads count frames, and checks that those of each shard are whole and in order.
func readNumbered(t *testing.T, from net.Conn, count uint64) {
	t.Helper()
	fr, next := newFrameReader(from), map[uint32]uint64{}
	for range count {
		f, err := fr.next()
		if err != nil || f.request != next[f.shard] || !bytes.Equal(f.payload, numberedPayload(f.request)) {
			t.Fatalf("frame %d of shard %d instead of %d, with %d bytes: %v", f.request, f.shard, next[f.shard], len(f.payload), err)
		}
		next[f.shard]++
	}
}

func startWriter(t *testing.T, c *conn) {
	var writer sync.WaitGroup
	writer.Go(c.write)
	t.Cleanup(func() { c.fail(ErrClosed); writer.Wait() })
}

// Senders fill the socket of a node that reads nothing, and none of them waits. When the node reads again, no byte is missing.
func TestPeerStopsReading(t *testing.T) {
	for name, more := range map[string]uint64{"only a backlog": 0, "frames behind the backlog": 20} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutTLS(t, func(t *testing.T, c *conn, theirs net.Conn) {
				sent := make(chan uint64, 1)
				go func() {
					var n uint64
					for full := false; !full; n++ {
						full = sendNumbered(c, 0, n)
					}
					for i := range more {
						sendNumbered(c, 0, n+i)
					}
					sent <- n
				}()
				n := wait(t, "return of the senders", sent)
				if n < 2 || len(c.socket.backlog) == 0 {
					t.Fatalf("the senders have written %d frames, and left a backlog of %d bytes", n, len(c.socket.backlog))
				}
				startWriter(t, c)
				readNumbered(t, theirs, n+more)
			})
		})
	}
}

// Senders and the writer take turns at the socket without mixing their bytes.
func TestSendersShareSocket(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *conn, theirs net.Conn) {
		const shards, each = 4, 300
		startWriter(t, c)
		var senders sync.WaitGroup
		defer senders.Wait()
		for shard := range uint32(shards) {
			senders.Go(func() {
				for request := range uint64(each) {
					sendNumbered(c, shard, request)
				}
			})
		}
		readNumbered(t, theirs, shards*each)
	})
}

// The writer ends the connection when a sender's write has failed.
func TestFailedWriteOfSender(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *conn, _ net.Conn) {
		if err := c.socket.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		startWriter(t, c)
		sendNumbered(c, 0, 0)
		wait(t, "end of the connection", c.done)
	})
}

// Both ends of a real connection have a socket, so that their senders write.
func TestConnectionsHaveSockets(t *testing.T) {
	n := newNet(t, 2, nil)
	a, b := n.nodes[0], n.nodes[1]
	connect(t, a, b)
	if a.link(b.id).connected().socket == nil || b.link(a.id).connected().socket == nil {
		t.Error("a connection has no socket")
	}
}
