package router

import (
	"cmp"
	"slices"

	"millrace/internal/account"
)

// A node has one account of the memory that it holds for clients (package account). Each
// connection has a share in it: the bytes of its unread and unanswered commands, of its open
// transaction, and of the replies that it has yet to take.
//
// While the account is busy, a connection that holds more than smallShare gets nothing more
// read, until it has taken replies. Beyond the limit, the client that holds the most is closed,
// then the next, until the rest fits. For example, with a limit of 128 MiB and forty clients that
// ask for 50 MiB each and read nothing, two are served and the others are closed.

const (
	// strangerBytes is how much the clients that have yet to log in may hold together. Beyond it, one
	// that would hold more than strangerShare is closed. A log-in takes a few hundred bytes.
	strangerBytes = 2 << 20
	strangerShare = 4 << 10
	// smallShare is how much a connection may hold while the account is busy.
	smallShare = 64 << 10
	// requestBytes is the approximate memory of a request without its words, and wordBytes that
	// of a word without its bytes.
	requestBytes = 512
	wordBytes    = 24
)

// memoryOf returns the approximate memory of a request with the words of a command.
func memoryOf(argv [][]byte) int { return requestBytes + len(argv)*wordBytes + words(argv) }

// held returns the bytes that the node holds for the client. c.mu is held.
func (c *conn) held() int {
	if c.dead {
		return 0
	}
	return c.readBytes + c.inBytes + c.outBytes + c.keptBytes + c.gathered
}

// settle reports to the account what the connection holds by now. c.mu is held.
func (c *conn) settle() {
	held := c.held()
	if c.share.Set(c.r.account, held) {
		c.r.relieveSoon()
	}
	if c.authed {
		held = 0
	}
	if held != c.strange {
		c.r.strangers.Add(int64(held - c.strange))
		c.strange = held
	}
}

// noteRead takes the memory of the commands that are being read, and reports whether the reader may
// have it. The reader calls it before it allocates, so it waits until clients that hold more have been
// closed.
func (c *conn) noteRead(bytes int) bool {
	c.throttleRead(bytes)
	c.mu.Lock()
	c.readBytes = bytes
	c.settle()
	if c.strange > strangerShare && c.r.strangers.Load() > strangerBytes && c.killLocked() {
		c.r.stats.crowdedOut.Add(1)
	}
	alive := !c.dead
	c.mu.Unlock()
	if c.r.account.Over() {
		c.r.relieve()
	}
	return alive
}

// noteGathered takes a reply of size bytes for the serial request that runs, and reports whether the
// client may have it.
func (c *conn) noteGathered(size int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead || c.gathered+size > c.r.outputHard() {
		return false
	}
	c.gathered += size
	c.settle()
	return true
}

// dropGathered gives back what noteGathered has taken.
func (c *conn) dropGathered() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gathered = 0
	c.settle()
}

// noteKept takes the number of commands that MULTI has queued, or -1 outside of a transaction,
// and the memory of these commands and of the watched keys.
func (c *conn) noteKept() {
	n, size := -1, 0
	if c.tx != nil {
		n, size = len(c.tx.queue), c.tx.memory
	}
	for _, w := range c.watched {
		size += wordBytes + len(w.key)
	}
	c.totals.watched.Store(int64(len(c.watched)))
	c.mu.Lock()
	c.inTx, c.keptBytes = n, size
	c.settle()
	c.mu.Unlock()
}

// relieveSoon wakes the sweeper to relieve the account. It does not block.
func (r *Router) relieveSoon() {
	select {
	case r.crowded <- struct{}{}:
	default:
	}
}

// relieve closes the clients that hold the most, until the account is within its limit.
// Clients that have yet to authenticate come first, and those that said CLIENT NO-EVICT ON last.
func (r *Router) relieve() {
	r.relieving.Lock()
	defer r.relieving.Unlock()
	if !r.account.Over() {
		return
	}
	type holder struct {
		c     *conn
		bytes int
		turn  int // those with a lower one are closed first
	}
	var all []holder
	for _, c := range r.clients() {
		c.mu.Lock()
		if n := c.held(); n >= account.Step {
			turn := 1
			if !c.authed {
				turn = 0
			} else if c.noEvict {
				turn = 2
			}
			all = append(all, holder{c, n, turn})
		}
		c.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b holder) int {
		return cmp.Or(cmp.Compare(a.turn, b.turn), cmp.Compare(b.bytes, a.bytes))
	})
	for _, h := range all {
		if !r.account.Over() {
			return
		}
		if h.c.kill() {
			r.stats.evicted.Add(1)
			r.log.Warn("client closed: it holds the most memory, and the clients of this node hold more than they may",
				"client", h.c.addr, "name", h.c.shownName(), "bytes", h.bytes, "limit", r.account.Limit())
		}
	}
}

// shownName returns the name that CLIENT SETNAME gave to the connection.
func (c *conn) shownName() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.name
}
