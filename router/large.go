package router

import (
	"strconv"
	"sync/atomic"

	"millrace/internal/base/input"
	"millrace/internal/base/sizes"
)

// With a large-rate, the large commands and replies of all connections share so many bytes per second, and
// the small ones of other connections do not wait for them. A large command waits while it is read, and a large reply while
// it is sent. For example, at 4 MiB/s forty clients that write values of 1 MiB get one turn each in ten seconds.

// A turn has at least leastTurn bytes, so that a long MULTI does not wait for each command. It has at most
// mostTurn, so that one command does not keep the others waiting for long.
const (
	leastTurn = sizes.Large / 2
	mostTurn  = 1 << 20
)

// A largeLimiter makes the large commands and replies of one connection wait for the node's large-rate.
type largeLimiter struct {
	budget *budget
	pipe   *pipeline
	// paid is how many bytes of large commands have passed the throttle ahead of time. If it is
	// negative, so many have yet to pass. Owned by the reader.
	paid  int
	since atomic.Int64 // now() of the first wait of the command that is being read; zero: it has had none
}

func (l *largeLimiter) on() bool { return l.budget.large.On() }

// reading waits until the reader may have so many bytes of memory for a command that is not complete.
// Only the reader calls it.
func (l *largeLimiter) reading(bytes int) {
	if more := bytes - max(l.paid, sizes.Large); more >= leastTurn && l.on() {
		l.since.CompareAndSwap(0, l.budget.now())
		l.wait(more)
		l.paid = bytes
	}
}

// command waits for the part of a large command that reading has not seen, because the reader
// had the memory already. The commands of a MULTI and the watched keys count as one command. Only the reader calls it.
func (l *largeLimiter) command(argv [][]byte) {
	if l.since.Load() != 0 {
		l.since.Store(0)
	}
	if !l.on() {
		return
	}
	size := memoryOf(argv)
	if m, _ := l.pipe.usage(); size+m.keptBytes <= sizes.Large {
		return
	}
	if l.paid = min(l.paid-size, 0); -l.paid >= leastTurn {
		l.pipe.submit() // the commands before it need not wait
		l.wait(-l.paid)
		l.paid = 0
	}
}

// wait waits until so many bytes have passed the throttle. The wait counts neither as idle time nor against
// the retry timeout of commands. A client that has yet to log in does not wait, so that it cannot use up the rate.
func (l *largeLimiter) wait(bytes int) {
	p := l.pipe
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mem.preAuth {
		return
	}
	p.throttled++
	p.mu.Unlock()
	for ; bytes > 0; bytes -= mostTurn {
		l.budget.large.Pass(min(bytes, mostTurn), p.ending)
	}
	p.lastSeen.Store(p.now())
	p.mu.Lock()
	p.throttled--
	p.calls.Extend()
}

// trickles reports whether a large command has been read for too long while memory is scarce. Its client may have left long ago,
// but the node learns that only after the last byte. Until then, large reads would wait for the memory.
func (l *largeLimiter) trickles(now int64) bool {
	since := l.since.Load()
	return since != 0 && now-since > int64(l.budget.lim.WriteStall/2) && l.budget.account.Busy()
}

// LeastLargeRate is the least large-rate but zero. With less, one large reply would stop the others for hours.
const LeastLargeRate = 256 << 10

func showLargeRate(r *Router) string { return strconv.FormatInt(r.settings.largeRate.Load(), 10) }

// parseLargeRate reads a number of bytes, which may have a unit: 4mb.
func parseLargeRate(value string) (set change, fault string) {
	rate, err := input.Rate(value)
	switch {
	case err != nil:
		return nil, "argument must be a memory value"
	case rate != 0 && rate < LeastLargeRate:
		return nil, "argument must be 0 or at least " + strconv.Itoa(LeastLargeRate)
	}
	return func(s *settings) { s.largeRate.Store(rate) }, ""
}
