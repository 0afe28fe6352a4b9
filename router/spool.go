package router

import (
	"sync"

	"millrace/internal/base/account"
	"millrace/internal/base/sizes"
)

// A spool holds raw input that was taken off the socket ahead of the reader, so that a client can finish sending its
// pipeline; see outbox.go. The reader reads through it. For most connections it stays empty.
// One goroutine may call Read while another calls fill.
type spool struct {
	pipe *pipeline

	mu      sync.Mutex
	idle    sync.Cond // a read of the socket has ended
	reading bool      // Read or fill reads the socket; guarded by mu, like chunks
	chunks  [][]byte  // oldest first; none is empty
}

func newSpool(p *pipeline) *spool {
	s := &spool{pipe: p}
	s.idle.L = &s.mu
	return s
}

// spoolLimit returns how many bytes one spool may hold.
func spoolLimit(a *account.Account) int64 { return a.Limit() / spoolShare }

// spoolShare is the part of the account, one in so many, that one spool may take. With more, the account would stay busy
// after the client has taken its replies, and the large reads in the spool could never run.
const spoolShare = 2

// hasRoom reports whether the spool may grow. It leaves an eighth of the account, so that it causes no eviction.
func (s *spool) hasRoom() bool {
	m, _ := s.pipe.usage()
	a := m.budget.account
	return int64(m.spooledBytes) < spoolLimit(a) && a.Used() < a.Limit()/8*7
}

// Read takes bytes from the spool, or from the socket if the spool is empty.
func (s *spool) Read(b []byte) (int, error) {
	s.mu.Lock()
	for s.reading && len(s.chunks) == 0 {
		s.idle.Wait()
	}
	if len(s.chunks) == 0 {
		defer s.mu.Unlock()
		return s.readSocket(b)
	}
	n := copy(b, s.chunks[0])
	if s.chunks[0] = s.chunks[0][n:]; len(s.chunks[0]) == 0 {
		s.chunks[0], s.chunks = nil, s.chunks[1:]
	}
	s.mu.Unlock()
	s.pipe.account(func(m *memUsage) { m.spooledBytes -= n })
	return n, nil
}

// fill reads once from the socket into the spool, by way of buf, and returns the number of bytes. That is zero if the
// reader is at the socket, or if the read fails. The reader meets a lasting error again at the end of the spool.
func (s *spool) fill(buf []byte) (n int) {
	s.mu.Lock()
	if !s.reading {
		n, _ = s.readSocket(buf)
	}
	if last := len(s.chunks) - 1; last >= 0 && len(s.chunks[last])+n <= cap(s.chunks[last]) {
		s.chunks[last] = append(s.chunks[last], buf[:n]...)
	} else if n > 0 {
		s.chunks = append(s.chunks, append(make([]byte, 0, sizes.Burst), buf[:n]...))
	}
	s.mu.Unlock()
	s.pipe.account(func(m *memUsage) { m.spooledBytes += n })
	return n
}

// readSocket reads from the socket. s.mu is held, and is released meanwhile.
func (s *spool) readSocket(b []byte) (int, error) {
	s.reading = true
	s.mu.Unlock()
	n, err := s.pipe.sock.Read(b)
	s.mu.Lock()
	s.reading = false
	s.idle.Signal()
	return n, err
}
