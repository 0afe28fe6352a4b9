package router

import "millrace/acl"

const textNoSeat = "OVERLOADED The user has reached its limit of clients on this node."

// takeSeat counts the connection among the clients of a user who has logged in, for the rule
// limit:clients, and no more among those of the user before. It returns false if the user has as many
// clients on this node as it may have.
func (c *conn) takeSeat(u *acl.User) bool {
	r := c.r
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.seat == u.Name {
		return true
	}
	if !u.Quota.Clients(r.seats[u.Name]) {
		r.stats.beyondQuota.Add(1)
		return false
	}
	r.leaveSeat(c)
	c.seat = u.Name
	r.seats[u.Name]++
	return true
}

// leaveSeat undoes takeSeat. r.mu is held.
func (r *Router) leaveSeat(c *conn) {
	if c.seat == "" {
		return
	}
	if r.seats[c.seat]--; r.seats[c.seat] == 0 {
		delete(r.seats, c.seat)
	}
	c.seat = ""
}
