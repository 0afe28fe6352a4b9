package router

import (
	"strconv"

	"millrace/command"
)

// With a large-rate, the large commands and replies of all connections share so many bytes per second, and
// the small ones of other connections do not wait for them. A large command waits while it is read, and a large reply while
// it is sent. For example, at 4 MiB/s forty clients that write values of 1 MiB get one turn each in ten seconds.

// largeBytes is the size above which a command or a reply is large.
const largeBytes = 64 << 10

// A turn has at least leastTurn bytes, so that a long MULTI does not wait for each command. It has at most
// mostTurn, so that one command does not keep the others waiting for long.
const (
	leastTurn = largeBytes / 2
	mostTurn  = 1 << 20
)

// throttleRead waits until the reader may have so many bytes of memory for a command that is not complete. What guard
// reads ahead is paid for later. Only the reader calls it.
func (c *conn) throttleRead(bytes int) {
	if more := bytes - max(c.paid, largeBytes); more >= leastTurn && !c.guarding && c.r.large.On() {
		c.largeSince.CompareAndSwap(0, c.r.now())
		c.throttle(more)
		c.paid = bytes
	}
}

// throttleCommand waits for the part of a large command that throttleRead has not seen, because the reader
// had the memory already. The commands of a MULTI and the watched keys count as one command. Only the reader calls it.
func (c *conn) throttleCommand(argv [][]byte) {
	if c.largeSince.Load() != 0 {
		c.largeSince.Store(0)
	}
	if !c.r.large.On() {
		return
	}
	c.mu.Lock()
	kept := c.keptBytes
	c.mu.Unlock()
	size := memoryOf(argv)
	if size+kept <= largeBytes {
		return
	}
	if c.paid = min(c.paid-size, 0); -c.paid >= leastTurn {
		c.pumpHeld() // the commands before it need not wait
		c.throttle(-c.paid)
		c.paid = 0
	}
}

// throttle waits until the connection has had turns for so many bytes. The wait counts neither as idle time nor against
// the patience of its commands. A client that has yet to log in gets no turns, so that it cannot use up the rate.
func (c *conn) throttle(bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.authed {
		return
	}
	c.throttled++
	c.mu.Unlock()
	for ; bytes > 0; bytes -= mostTurn {
		c.r.large.Pass(min(bytes, mostTurn), c.ending)
	}
	c.lastSeen.Store(c.r.now())
	c.mu.Lock()
	c.throttled--
	for _, l := range c.lanes {
		l.waitsForClient()
	}
}

// trickles reports whether a large command has been read for too long while memory is scarce. Its client may have left long ago,
// but the node learns that only after the last byte. Until then, large reads would wait for the memory.
func (c *conn) trickles(now int64) bool {
	since := c.largeSince.Load()
	return since != 0 && now-since > int64(c.r.lim.WriteStall/2) && c.r.account.Busy()
}

// LeastLargeRate is the least large-rate but zero. With less, one large reply would stop the others for hours.
const LeastLargeRate = 256 << 10

func showLargeRate(r *Router) string { return strconv.FormatInt(r.settings.largeRate.Load(), 10) }

// parseLargeRate reads a number of bytes, which may have a unit: 4mb.
func parseLargeRate(value string) (set change, fault string) {
	rate, ok := command.ParseMemory([]byte(value))
	switch {
	case !ok:
		return nil, "argument must be a memory value"
	case rate != 0 && rate < LeastLargeRate:
		return nil, "argument must be 0 or at least " + strconv.Itoa(LeastLargeRate)
	}
	return func(s *settings) { s.largeRate.Store(rate) }, ""
}
