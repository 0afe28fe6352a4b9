package router

import (
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"millrace/internal/base/lobby"
)

// TLSConn is a connection that Config.TLSListener accepts. Its first Read makes the handshake,
// so that Accept never waits for a client.
type TLSConn interface {
	net.Conn
	// Certified reports whether the client has shown a certificate that was accepted. It is
	// valid after the first Read.
	Certified() bool
	// CloseWrite tells the client that nothing more is sent.
	CloseWrite() error
	// NetConn returns the connection below.
	NetConn() net.Conn
}

// A socket is the network's end of a client connection. It counts reads, writes and their bytes.
// Only its counters change, so any goroutine may use it.
type socket struct {
	nc          net.Conn
	tls         TLSConn // nc, if it uses TLS; otherwise nil
	addr, laddr string
	from        netip.Prefix // see lobby.AddressOf
	fd          int          // as CLIENT LIST shows it; -1 if there is none

	sentinelOnly bool // it has come to the sentinelPort

	stats             *stats
	bytesIn, bytesOut atomic.Int64
	writing           atomic.Bool // a write is under way
}

func newSocket(nc net.Conn, st *stats) *socket {
	s := &socket{nc: nc, addr: nc.RemoteAddr().String(), laddr: nc.LocalAddr().String(), from: lobby.AddressOf(nc), fd: -1, stats: st}
	s.tls, _ = nc.(TLSConn)
	withDescriptor(nc, func(fd uintptr) { s.fd = int(fd) })
	return s
}

// encrypted reports whether the client uses TLS. It is valid after the first Read, because the sentinelPort may take both kinds.
func (s *socket) encrypted() bool {
	if either, ok := s.nc.(interface{ Encrypted() bool }); ok && s.sentinelOnly {
		return either.Encrypted()
	}
	return s.tls != nil
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.nc.Read(p)
	s.stats.reads.Add(1)
	s.stats.bytesIn.Add(int64(n))
	s.bytesIn.Add(int64(n))
	return n, err
}

// write sends b. It returns os.ErrDeadlineExceeded unless the client takes all of b within the time limit.
func (s *socket) write(b []byte, limit time.Duration) error {
	if err := s.nc.SetWriteDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	s.writing.Store(true)
	n, err := s.nc.Write(b)
	s.wrote(int64(n))
	return err
}

// hasVectors reports whether writeVector needs only one system call. Other connections would make one for each part.
func (s *socket) hasVectors() bool {
	_, ok := s.nc.(*net.TCPConn)
	return ok
}

// writeVector is write for several parts. It changes the elements of parts, but not their bytes.
func (s *socket) writeVector(parts net.Buffers, limit time.Duration) error {
	if err := s.nc.SetWriteDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	s.writing.Store(true)
	n, err := parts.WriteTo(s.nc)
	s.wrote(n)
	return err
}

// wrote notes the end of a write of n bytes.
func (s *socket) wrote(n int64) {
	s.writing.Store(false)
	s.stats.writes.Add(1)
	s.stats.bytesOut.Add(n)
	s.bytesOut.Add(n)
}

// extendWrite gives a write that is under way so much time from now on.
func (s *socket) extendWrite(limit time.Duration) { s.nc.SetWriteDeadline(time.Now().Add(limit)) }

// interrupt makes reads fail with os.ErrDeadlineExceeded until resume is called.
func (s *socket) interrupt() { s.nc.SetReadDeadline(time.Unix(1, 0)) }

func (s *socket) resume() { s.nc.SetReadDeadline(time.Time{}) }

// sayGoodbye tells a client with TLS that the connection ends in order. Otherwise some clients
// report an error, because anybody could have cut the connection.
func (s *socket) sayGoodbye() {
	if s.tls != nil {
		_ = s.tls.CloseWrite() // the client may be gone
	}
}

// linger ends the output, and discards input until the client closes or pauses, at most for a time. A close with unread input
// would reset the connection, and destroy the replies that are on their way. Nobody else may read meanwhile.
func (s *socket) linger(pause, most time.Duration) {
	t, ok := tcpOf(s.nc)
	if !ok {
		return
	}
	err, buf := t.CloseWrite(), make([]byte, 4<<10)
	for end := time.Now().Add(most); err == nil && time.Now().Before(end); {
		s.nc.SetReadDeadline(time.Now().Add(pause))
		_, err = t.Read(buf)
	}
}

// tcpOf returns the TCP connection that nc is, or that carries its TLS.
func tcpOf(nc net.Conn) (*net.TCPConn, bool) {
	if t, ok := nc.(TLSConn); ok {
		nc = t.NetConn()
	}
	t, ok := nc.(*net.TCPConn)
	return t, ok
}

// withDescriptor calls f with the descriptor of a TCP connection, which stays open meanwhile.
func withDescriptor(nc net.Conn, f func(fd uintptr)) {
	if t, ok := tcpOf(nc); ok {
		if raw, err := t.SyscallConn(); err == nil {
			_ = raw.Control(f)
		}
	}
}

// fromLoopback reports whether the client is on this machine. A connection other than
// TCP (a pipe, a socket of the file system) always is.
func fromLoopback(nc net.Conn) bool {
	a, ok := nc.RemoteAddr().(*net.TCPAddr)
	return !ok || a.IP.IsLoopback()
}
