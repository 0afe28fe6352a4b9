package secure

import (
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
)

// maxHandshake is the most bytes that the other side may send before the handshake is complete.
// A chain of four certificates with keys of 4,096 bits takes about 8 KiB.
const maxHandshake = 32 << 10

// ErrLongHandshake means that the other side has sent more than 32 KiB without completing the
// handshake.
var ErrLongHandshake = errors.New("its handshake is longer than 32 KiB")

// Conn is one side of a TLS connection.
type Conn struct {
	*tls.Conn
	below *socket
}

// Server returns the server's side of a connection that uses nc.
func Server(nc net.Conn, conf *tls.Config) *Conn {
	below := &socket{Conn: nc, left: maxHandshake}
	return &Conn{tls.Server(below, conf), below}
}

// Client returns the client's side of a connection that uses nc.
func Client(nc net.Conn, conf *tls.Config) *Conn {
	below := &socket{Conn: nc, left: maxHandshake}
	return &Conn{tls.Client(below, conf), below}
}

// Handshake makes the handshake. It must return before the first Read.
func (c *Conn) Handshake() error {
	err := c.Conn.Handshake()
	if err == nil {
		c.below.left = -1
	}
	return err
}

// Certified reports whether the other side has shown a certificate that was accepted.
func (c *Conn) Certified() bool { return len(c.ConnectionState().VerifiedChains) > 0 }

// NetConn returns the connection below.
func (c *Conn) NetConn() net.Conn { return c.below.Conn }

// Close closes the connection at once. The Close of a tls.Conn first says goodbye to the other
// side, and waits up to five seconds if that reads nothing. To say goodbye, call
// CloseWrite before.
func (c *Conn) Close() error { return c.below.Close() }

// All handshakes of a Listener together may read maxHandshakes bytes. Beyond it, one that needs more than
// handshakeShare is ended. crypto/tls holds three bytes for each that it has read. Most handshakes
// take less than 4 KiB, with a certificate of the client.
const (
	maxHandshakes  = 2 << 20
	handshakeShare = 8 << 10
)

// ErrCrowded means that the other side has sent more than 8 KiB while others that have yet to complete
// their handshakes hold much memory.
var ErrCrowded = errors.New("its handshake is long, and too many others have not completed theirs")

// socket is the connection below a Conn. The reader owns its fields.
type socket struct {
	net.Conn
	left int           // bytes that may still be read; negative after the handshake
	all  *atomic.Int64 // bytes that all handshakes of a Listener have read; nil: they are not counted
	read int64         // the part of this one
}

func (s *socket) Read(b []byte) (int, error) {
	if s.left < 0 {
		return s.Conn.Read(b)
	}
	if s.left == 0 {
		return 0, ErrLongHandshake
	}
	n, err := s.Conn.Read(b[:min(len(b), s.left)])
	s.left -= n
	if s.all == nil {
		return n, err
	}
	s.read += int64(n)
	if s.all.Add(int64(n)) > maxHandshakes && s.read > handshakeShare {
		return 0, ErrCrowded
	}
	return n, err
}
