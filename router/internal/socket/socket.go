package socket

import (
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"millrace/internal/base/lobby"
)

// TLSConn is a connection that the router's TLS listener accepts. Its first Read makes the handshake,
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

// A Socket is the network's end of a client connection. It counts reads, writes and their bytes.
// Only its counters change, so any goroutine may use it.
type Socket struct {
	Conn            net.Conn
	TLS             TLSConn // nc, if it uses TLS; otherwise nil
	Addr, LocalAddr string
	From            netip.Prefix // see lobby.AddressOf
	FD              int          // as CLIENT LIST shows it; -1 if there is none

	SentinelOnly bool // it has come to the Sentinel's port

	total             *Traffic
	BytesIn, BytesOut atomic.Int64
	Writing           atomic.Bool // a write is under way
}

// Traffic counts the reads and writes of many sockets, and their bytes.
type Traffic struct {
	Reads, Writes, BytesIn, BytesOut atomic.Int64
}

// New returns the socket of nc, which also counts in total.
func New(nc net.Conn, total *Traffic) *Socket {
	s := &Socket{Conn: nc, Addr: nc.RemoteAddr().String(), LocalAddr: nc.LocalAddr().String(), From: lobby.AddressOf(nc), FD: -1, total: total}
	s.TLS, _ = nc.(TLSConn)
	withDescriptor(nc, func(fd uintptr) { s.FD = int(fd) })
	return s
}

// Encrypted reports whether the client uses TLS. It is valid after the first Read, because the Sentinel's port may take both kinds.
func (s *Socket) Encrypted() bool {
	if either, ok := s.Conn.(interface{ Encrypted() bool }); ok && s.SentinelOnly {
		return either.Encrypted()
	}
	return s.TLS != nil
}

// Read reads from the client.
func (s *Socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.total.Reads.Add(1)
	s.total.BytesIn.Add(int64(n))
	s.BytesIn.Add(int64(n))
	return n, err
}

// Write sends b. It returns os.ErrDeadlineExceeded unless the client takes all of b within the time limit.
func (s *Socket) Write(b []byte, limit time.Duration) error {
	if err := s.Conn.SetWriteDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	s.Writing.Store(true)
	n, err := s.Conn.Write(b)
	s.wrote(int64(n))
	return err
}

// HasVectors reports whether WriteVector needs only one system call. Other connections would make one for each part.
func (s *Socket) HasVectors() bool {
	_, ok := s.Conn.(*net.TCPConn)
	return ok
}

// WriteVector is write for several parts. It changes the elements of parts, but not their bytes.
func (s *Socket) WriteVector(parts net.Buffers, limit time.Duration) error {
	if err := s.Conn.SetWriteDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	s.Writing.Store(true)
	n, err := parts.WriteTo(s.Conn)
	s.wrote(n)
	return err
}

// wrote notes the end of a write of n bytes.
func (s *Socket) wrote(n int64) {
	s.Writing.Store(false)
	s.total.Writes.Add(1)
	s.total.BytesOut.Add(n)
	s.BytesOut.Add(n)
}

// ExtendWrite gives a write that is under way so much time from now on.
func (s *Socket) ExtendWrite(limit time.Duration) { s.Conn.SetWriteDeadline(time.Now().Add(limit)) }

// Interrupt makes reads fail with os.ErrDeadlineExceeded until resume is called.
func (s *Socket) Interrupt() { s.Conn.SetReadDeadline(time.Unix(1, 0)) }

// Resume lets reads succeed again.
func (s *Socket) Resume() { s.Conn.SetReadDeadline(time.Time{}) }

// SayGoodbye tells a client with TLS that the connection ends in order. Otherwise some clients
// report an error, because anybody could have cut the connection.
func (s *Socket) SayGoodbye() {
	if s.TLS != nil {
		_ = s.TLS.CloseWrite() // the client may be gone
	}
}

// Linger ends the output, and discards input until the client closes or pauses, at most for a time. A close with unread input
// would reset the connection, and destroy the replies that are on their way. Nobody else may read meanwhile.
func (s *Socket) Linger(pause, most time.Duration) {
	t, ok := tcpOf(s.Conn)
	if !ok {
		return
	}
	err, buf := t.CloseWrite(), make([]byte, 4<<10)
	for end := time.Now().Add(most); err == nil && time.Now().Before(end); {
		s.Conn.SetReadDeadline(time.Now().Add(pause))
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

// FromLoopback reports whether the client is on this machine. A connection other than
// TCP (a pipe, a socket of the file system) always is.
func FromLoopback(nc net.Conn) bool {
	a, ok := nc.RemoteAddr().(*net.TCPAddr)
	return !ok || a.IP.IsLoopback()
}
