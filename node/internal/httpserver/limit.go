package httpserver

import (
	"net"
	"net/http"
	"slices"
	"sync"

	"millrace/internal/base/lobby"
)

// connLimit bounds the connections of an HTTP server, so that no number of them keeps a health
// check out. When there is one too many, the one that has waited longest for a request is closed.
// If all others are being answered, the newcomer gets the place of the oldest one from the address
// that has the most: clients that do not read their answers would keep their places for minutes.
type connLimit struct {
	max int

	mu   sync.Mutex
	idle []net.Conn            // guarded by mu: those without a request, the longest first
	busy lobby.Lobby[net.Conn] // guarded by mu: those that are being answered
	// late are connections that had to give up their place, while the server still makes their page. It
	// is guarded by mu. When there are max of them, newcomers are closed instead.
	late map[net.Conn]struct{}
}

func newConnLimit(most int) *connLimit {
	return &connLimit{max: most, late: make(map[net.Conn]struct{})}
}

// note is the server's ConnState.
func (l *connLimit) note(nc net.Conn, s http.ConnState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.idle, nc); i >= 0 {
		l.idle = slices.Delete(l.idle, i, i+1)
	}
	l.busy.Leave(nc)
	switch s {
	case http.StateNew:
		if len(l.idle)+l.busy.Len() >= l.max && !l.makeRoom() {
			_ = nc.Close() // the server notes its end
			return
		}
		l.idle = append(l.idle, nc)
	case http.StateIdle:
		l.idle = append(l.idle, nc)
	case http.StateActive:
		l.busy.Enter(nc, lobby.AddressOf(nc))
	case http.StateClosed, http.StateHijacked:
		delete(l.late, nc)
	}
}

// makeRoom closes a connection, and reports whether it found one. l.mu is held.
func (l *connLimit) makeRoom() bool {
	if len(l.idle) > 0 {
		_ = l.idle[0].Close()
		l.idle = l.idle[1:]
		return true
	}
	if len(l.late) >= l.max {
		return false
	}
	nc, ok := l.busy.Evict()
	if ok {
		_ = nc.Close()
		l.late[nc] = struct{}{}
	}
	return ok
}
