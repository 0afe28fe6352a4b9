package peer

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"millrace/internal/base/secure"
)

// socket is a TCP connection that can be written to without waiting for the other node.
//
// It lies below TLS. A deadline on the TLS connection would not do, because a TLS session is broken
// once a write has timed out. The socket instead accepts all bytes, and keeps those that the kernel has no room for.
type socket struct {
	*net.TCPConn
	raw    syscall.RawConn
	noWait atomic.Bool // set during tryWrite

	mu      sync.Mutex // held during a write, because TLS also writes from the reading goroutine
	backlog []byte     // bytes of one tryWrite that the kernel has yet to take; guarded by mu
	err     error      // of a tryWrite; guarded by mu
}

// newSocket returns nc as a socket, or unchanged if it is no TCP connection.
func newSocket(nc net.Conn) net.Conn {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return nc
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nc
	}
	return &socket{TCPConn: tcp, raw: raw}
}

// socketOf returns the socket that nc is or uses, or nil.
func socketOf(nc net.Conn) *socket {
	if tc, ok := nc.(*secure.Conn); ok {
		nc = tc.NetConn()
	}
	s, _ := nc.(*socket)
	return s
}

// tryWrite writes b to top, which is s or the TLS connection above it, and does not wait for the other node.
// It reports whether the kernel has taken everything. If not, drain must precede the next write.
// The caller must be the only one who writes to top.
func (s *socket) tryWrite(top io.Writer, b []byte) (complete bool) {
	s.noWait.Store(true)
	_, err := top.Write(b)
	s.noWait.Store(false)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
	return err == nil && len(s.backlog) == 0
}

// drain finishes an incomplete tryWrite: it returns its error, or waits until the kernel has taken the backlog.
func (s *socket) drain() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.drainLocked()
}

func (s *socket) drainLocked() error {
	if s.err == nil && len(s.backlog) > 0 {
		_, s.err = s.TCPConn.Write(s.backlog)
		s.backlog = nil
	}
	return s.err
}

// Write implements io.Writer.
func (s *socket) Write(b []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.noWait.Load() {
		if err := s.drainLocked(); err != nil {
			return 0, err
		}
		return s.TCPConn.Write(b)
	}
	if len(s.backlog) == 0 { // otherwise b would overtake an earlier TLS record
		if n, err = s.writeOnce(b); err != nil {
			return 0, err
		}
	}
	s.backlog = append(s.backlog, b[n:]...)
	return len(b), nil
}

// writeOnce returns how many bytes of b the kernel takes at once.
func (s *socket) writeOnce(b []byte) (n int, err error) {
	closed := s.raw.Write(func(fd uintptr) (done bool) {
		n, err = syscall.Write(int(fd), b)
		return true
	})
	if errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR) {
		return 0, nil
	}
	return n, errors.Join(closed, err)
}
