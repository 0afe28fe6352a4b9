package router

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"
)

// The cluster client of go-redis asks a random node for the slots. On all other connections it looks like the plain client, but
// in a transaction the two need different replies from a node that stops. So nodes remember which programs have asked.

// goRedis begins the name that go-redis gives with CLIENT SETINFO.
const goRedis = "go-redis"

// program returns a digest of all that the connections of one program have in common. Any goroutine may call it.
func (c *conn) program() string {
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %s %s", host(c.sock.Addr), s.as, s.libName, s.libVer))
	return fmt.Sprintf("%x", sum[:8])
}

// noteSlotAsker notes that the client asks for the slots.
func (c *conn) noteSlotAsker() {
	if strings.HasPrefix(c.session.libName, goRedis) {
		c.r.slotAskers.Add(c.program(), time.Now())
	}
}

// ShareSlotAskers adds the programs that have asked another node for the slots, and returns all that this node knows. Nodes
// exchange them before one closes its clients, so that it knows all, and its own outlast its restart.
func (r *Router) ShareSlotAskers(theirs map[string]time.Time) map[string]time.Time {
	return r.slotAskers.Merge(theirs)
}
