// Package seats counts the connections that have logged in, by user, for the rule limit:clients.
package seats

import (
	"sync"

	"millrace/internal/protocol/acl"
)

// A Table has the counts of one node. Its zero value is empty, and any goroutine may use it.
type Table struct {
	mu    sync.Mutex
	taken map[string]int64
}

// Take moves a connection from the user named in seat to u. It returns false if u has as many
// clients on this node as it may have.
func (s *Table) Take(seat *string, u *acl.User) bool {
	if *seat == u.Name {
		return true
	}
	s.mu.Lock()
	if s.taken == nil {
		s.taken = make(map[string]int64)
	}
	ok := u.Quota.Clients(s.taken[u.Name])
	if ok {
		s.taken[u.Name]++
	}
	s.mu.Unlock()
	if ok {
		s.Leave(seat)
		*seat = u.Name
	}
	return ok
}

// Leave undoes Take.
func (s *Table) Leave(seat *string) {
	if *seat == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken[*seat]--; s.taken[*seat] == 0 {
		delete(s.taken, *seat)
	}
	*seat = ""
}
