package router

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"
)

// The cluster client of go-redis asks a random node for the slots. On all other connections it looks like the plain client, but
// in a transaction the two need different replies from a node that stops. So nodes remember which programs have asked.

// goRedis begins the name that go-redis gives with CLIENT SETINFO.
const goRedis = "go-redis"

const (
	// askerTime is how long a program is remembered. A busy cluster client asks each minute.
	askerTime = time.Hour
	// maxAskers bounds the programs that are remembered. A further one takes the place of the one that has not asked for longest.
	maxAskers = 4096
)

// slotAskers has the programs that have lately asked for the slots. Any goroutine may use it.
type slotAskers struct {
	mu    sync.Mutex
	asked map[string]time.Time
}

// program returns a digest of all that the connections of one program have in common. Any goroutine may call it.
func (c *conn) program() string {
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %s %s", host(c.sock.addr), s.as, s.libName, s.libVer))
	return fmt.Sprintf("%x", sum[:8])
}

// noteSlotAsker notes that the client asks for the slots.
func (c *conn) noteSlotAsker() {
	if strings.HasPrefix(c.session.libName, goRedis) {
		c.r.slotAskers.add(c.program(), time.Now())
	}
}

func (a *slotAskers) add(program string, at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.asked == nil {
		a.asked = make(map[string]time.Time)
	}
	if at.After(a.asked[program]) {
		a.asked[program] = at
	}
	if len(a.asked) <= maxAskers {
		return
	}
	oldest := program
	for other, asked := range a.asked {
		if asked.Before(a.asked[oldest]) {
			oldest = other
		}
	}
	delete(a.asked, oldest)
}

func (a *slotAskers) has(program string, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return now.Sub(a.asked[program]) < askerTime
}

// ShareSlotAskers adds the programs that have asked another node for the slots, and returns all that this node knows. Nodes
// exchange them before one closes its clients, so that it knows all, and its own outlast its restart.
func (r *Router) ShareSlotAskers(theirs map[string]time.Time) map[string]time.Time {
	a := &r.slotAskers
	for program, at := range theirs {
		a.add(program, at)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.asked, func(_ string, at time.Time) bool { return time.Since(at) >= askerTime })
	return maps.Clone(a.asked)
}
