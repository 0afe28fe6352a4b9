package router

import (
	"sync"

	"millrace/internal/format/database"
	"millrace/internal/protocol/command"
)

// reached collects how the clients of this node have come to their databases. Only a client that writes counts, so that an
// operator may look at a database in either way.
type reached struct {
	mu   sync.Mutex
	ways database.Reach
}

// add notes more ways, and returns the databases that are reached both ways because of them.
func (r *reached) add(more database.Reach) database.Set {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.ways.Shared()
	r.ways = r.ways.With(more)
	return r.ways.Shared() &^ before
}

// Reach returns how the clients that have written since the router's start have come to their databases.
func (r *Router) Reach() database.Reach {
	r.reached.mu.Lock()
	defer r.reached.mu.Unlock()
	return r.reached.ways
}

// noteWrite reports how the connection has come to its numbered database, if cmd is its first write there.
func (c *conn) noteWrite(cmd *command.Command) {
	if c.arrival == (database.Reach{}) || !mayWrite(cmd) || aboutCluster(cmd) {
		return
	}
	for _, db := range c.r.reached.add(c.arrival).Numbers() {
		c.r.log.Warn("clients with different URLs share a database: give --default-db a number that no application selects",
			"database", db, "client", c.sock.Addr)
	}
	c.arrival = database.Reach{}
}
