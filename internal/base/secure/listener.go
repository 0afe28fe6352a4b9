package secure

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Listener turns the connections of another listener into TLS connections. Each makes its
// handshake in its first Read, so that Accept never waits for a client.
type Listener struct {
	net.Listener
	Config *tls.Config
	// Plain also serves connections that do not begin with a TLS handshake, without TLS.
	Plain bool
	// Refusal is sent, without TLS, to a client that begins otherwise although Plain is false.
	Refusal string
	// Timeout is the longest time from the first Read to the end of the handshake.
	Timeout time.Duration
	// Refused is called when a handshake has failed.
	Refused func(remote net.Addr, err error)

	handshakes atomic.Int64 // bytes that were read for handshakes which have not ended: see maxHandshakes
}

// ErrSlowHandshake means that the handshake was not complete after Listener.Timeout.
var ErrSlowHandshake = errors.New("its handshake took too long")

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &lazyConn{Conn: nc, l: l}, nil
}

// lazyConn is a connection of a Listener. The embedded one is the socket: it has the addresses
// and the deadlines, and Close closes it.
type lazyConn struct {
	net.Conn
	l     *Listener
	begin sync.Once
	// use carries the data once begin is done: TLS, or the socket itself.
	use net.Conn
	err error // why begin has failed
}

// Certified reports whether the client has shown a certificate that was accepted. It is valid
// after the first Read.
func (c *lazyConn) Certified() bool {
	tc, ok := c.use.(*Conn)
	return ok && tc.Certified()
}

// Encrypted reports whether the connection uses TLS. It is valid after the first Read.
func (c *lazyConn) Encrypted() bool {
	_, ok := c.use.(*Conn)
	return ok
}

// CloseWrite tells the client that nothing more is sent. It may wait up to five seconds for a
// client that reads nothing.
func (c *lazyConn) CloseWrite() error {
	c.begin.Do(func() { c.err = errBeforeHandshake })
	if tc, ok := c.use.(*Conn); ok {
		return tc.CloseWrite()
	}
	return c.err
}

// NetConn returns the connection below.
func (c *lazyConn) NetConn() net.Conn { return c.Conn }

// errBeforeHandshake is the error of a Write before the first Read.
var errBeforeHandshake = errors.New("secure: write before the handshake")

// Read implements net.Conn.
func (c *lazyConn) Read(b []byte) (int, error) {
	c.begin.Do(func() {
		// The router and net/http set deadlines of their own, so a timer ends the handshake.
		slow := time.AfterFunc(c.l.Timeout, func() { c.Conn.Close() })
		c.use, c.err = c.start()
		if !slow.Stop() {
			c.err = ErrSlowHandshake
		}
		if c.err != nil && !errors.Is(c.err, io.EOF) {
			c.l.Refused(c.RemoteAddr(), c.err)
		}
	})
	if c.err != nil {
		return 0, c.err
	}
	return c.use.Read(b)
}

// Write implements net.Conn.
func (c *lazyConn) Write(b []byte) (int, error) {
	c.begin.Do(func() { c.err = errBeforeHandshake })
	if c.err != nil {
		return 0, c.err
	}
	return c.use.Write(b)
}

// firstRead is the most that start reads. It has room for a whole request, because a client that
// is refused sees the Refusal only if the server has read everything before it closes.
const firstRead = 4 << 10

// start reads the first bytes, and makes the handshake if the client begins one.
func (c *lazyConn) start() (net.Conn, error) {
	first := make([]byte, firstRead)
	n, err := io.ReadAtLeast(c.Conn, first, 1)
	if err != nil {
		return nil, err
	}
	first = first[:n]
	whole := &prefixed{c.Conn, first}
	const handshakeRecord = 22
	if first[0] != handshakeRecord {
		if c.l.Plain {
			return whole, nil
		}
		_, _ = io.WriteString(c.Conn, c.l.Refusal) // the client may be gone
		return nil, ErrPlain
	}
	tc := Server(whole, c.l.Config)
	tc.below.all = &c.l.handshakes
	defer func() { c.l.handshakes.Add(-tc.below.read) }()
	return tc, tc.Handshake()
}

// prefixed is a connection of which some bytes have been read already.
type prefixed struct {
	net.Conn
	first []byte
}

func (p *prefixed) Read(b []byte) (int, error) {
	if len(p.first) > 0 {
		n := copy(b, p.first)
		if p.first = p.first[n:]; len(p.first) == 0 {
			p.first = nil // free its memory
		}
		return n, nil
	}
	return p.Conn.Read(b)
}
