package router

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// memListener is a listener in memory. A fake clock stands still while a goroutine waits for a real socket,
// so the tests in a bubble use this one. Its connections have loopback addresses, but no descriptors:
// socket.HungUp and socket.HasInput always return false for them.
type memListener struct {
	accepted chan net.Conn
	closed   chan struct{}
	close    func()
	clients  atomic.Int32 // how many have dialed; gives each a port of its own
}

func newMemListener() *memListener {
	closed := make(chan struct{})
	return &memListener{accepted: make(chan net.Conn), closed: closed, close: sync.OnceFunc(func() { close(closed) })}
}

func loopback(port int) net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

func (*memListener) Addr() net.Addr { return loopback(6379) }
func (l *memListener) Close() error { l.close(); return nil }

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case nc := <-l.accepted:
		return nc, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// dial returns the client's end of a new connection, once the listener has accepted the other end.
func (l *memListener) dial() (net.Conn, error) {
	changed := sync.NewCond(new(sync.Mutex))
	client := &memConn{changed: changed, addr: loopback(40_000 + int(l.clients.Add(1)))}
	server := &memConn{changed: changed, addr: l.Addr(), peer: client}
	client.peer = server
	select {
	case l.accepted <- server:
		return client, nil
	case <-l.closed:
		return nil, syscall.ECONNREFUSED
	}
}

// memBufferBytes is how many unread bytes a memConn holds, about as many as Linux does for TCP. Then the peer's Write waits.
const memBufferBytes = 4 << 20

// memConn is one end of a connection in memory. Unlike net.Pipe it has a buffer, so that a client can send a pipeline
// before it reads. It adds no delay, because then the router would be at rest before each command, which hides races.
type memConn struct {
	addr    net.Addr
	peer    *memConn
	changed *sync.Cond // shared by both ends; its lock guards the fields below

	unread          bytes.Buffer
	readBy, writeBy time.Time // the deadlines; zero means none
	closed          bool
	writeClosed     bool
	reset           bool // a write has found the peer closed
}

func (c *memConn) Read(p []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case hasPassed(c.readBy):
			return 0, os.ErrDeadlineExceeded
		case c.unread.Len() > 0:
			c.changed.Broadcast()
			return c.unread.Read(p)
		case c.peer.writeClosed:
			return 0, io.EOF
		}
		c.wait(c.readBy)
	}
}

func (c *memConn) Write(p []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for sent := 0; ; c.wait(c.writeBy) {
		switch {
		case c.closed:
			return sent, net.ErrClosed
		case hasPassed(c.writeBy):
			return sent, os.ErrDeadlineExceeded
		case c.writeClosed, c.reset, c.peer.closed && sent > 0:
			return sent, syscall.EPIPE
		case c.peer.closed: // as with TCP, only the next write fails
			c.reset = true
			return len(p), nil
		}
		if n := min(len(p)-sent, memBufferBytes-c.peer.unread.Len()); n > 0 {
			c.peer.unread.Write(p[sent : sent+n])
			c.changed.Broadcast()
			sent += n
		}
		if sent == len(p) {
			return sent, nil
		}
	}
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

// wait waits until either end changes or the deadline passes. The caller holds the lock.
func (c *memConn) wait(deadline time.Time) {
	if !deadline.IsZero() {
		timer := time.AfterFunc(time.Until(deadline), func() { _ = c.change(func() {}) })
		defer timer.Stop()
	}
	c.changed.Wait()
}

// change runs f under the lock, and wakes the reads and writes of both ends. It always returns nil.
func (c *memConn) change(f func()) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	f()
	c.changed.Broadcast()
	return nil
}

func (c *memConn) Close() error      { return c.change(func() { c.closed, c.writeClosed = true, true }) }
func (c *memConn) CloseWrite() error { return c.change(func() { c.writeClosed = true }) }

func (c *memConn) LocalAddr() net.Addr  { return c.addr }
func (c *memConn) RemoteAddr() net.Addr { return c.peer.addr }

func (c *memConn) SetReadDeadline(t time.Time) error  { return c.change(func() { c.readBy = t }) }
func (c *memConn) SetWriteDeadline(t time.Time) error { return c.change(func() { c.writeBy = t }) }
func (c *memConn) SetDeadline(t time.Time) error {
	return c.change(func() { c.readBy, c.writeBy = t, t })
}
