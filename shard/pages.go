package shard

import (
	"sync"

	"millrace/internal/base/replybuf"
	"millrace/internal/base/sizes"
)

// A page is a reply whose entries take more than sizes.Bulk. Pages are ordinary, because a replay asks for nothing else. So the
// readers of all shards make them at the same time, as long as the node has the memory. A read learns that it makes a page only
// while its list of entries grows. It then asks for each further buffer:
//
//   - If the node allows it, the read goes on, and has read nothing twice.
//   - Otherwise it drops its list, and runs again among the [LargeReads], which wait for memory.

const (
	// pageShare says how much of the clients' memory the pages may take while they are being made: one part in so many.
	pageShare = 8
	// freeBytes are what a read may take without asking, in buffers of up to sizes.Bulk. An XREAD has a list for each stream.
	freeBytes = 4 * sizes.Bulk
)

// A replyMaker makes the replies of the reads that one goroutine runs, one at a time.
type replyMaker struct {
	replybuf.Builder
	node    *LargeReads
	hasTurn bool // the read gets all that it asks for: the large reads run it, or it has waited and has a low bound
	counted int  // the bytes of the present reply in node.making
}

var replyMakers = sync.Pool{New: func() any { return new(replyMaker) }}

// newMaker returns a replyMaker whose lists end at most bytes. The caller closes it.
func (l *LargeReads) newMaker(most int, hasTurn bool) *replyMaker {
	m := replyMakers.Get().(*replyMaker)
	m.Most, m.Limit, m.node, m.hasTurn = min(most, l.most), m, l, hasTurn
	return m
}

// Allow implements replybuf.Limit.
func (m *replyMaker) Allow(bytes, lent int) bool {
	all := bytes + lent
	isSmall := bytes <= sizes.Bulk && all <= freeBytes
	if isSmall || all <= m.counted {
		return true
	}
	l, more := m.node, int64(all-m.counted)
	making := l.making.Add(more)
	fits := making <= l.clients.Limit()/pageShare && bytes <= replybuf.MostBytes
	if m.hasTurn || (fits && !l.takeTurns()) {
		m.counted = all
		return true
	}
	l.making.Add(-more)
	return false
}

// mustQueue reports whether the present reply, which takes so many bytes of memory, has to be made again among the large reads.
func (m *replyMaker) mustQueue(taken int) bool {
	const most = sizes.Bulk / 2 // beyond it, a reply that is no list may have ended early
	return taken-m.Lent() > most || (taken > most && m.node.takeTurns())
}

// takeTurns reports whether even pages wait for their turn, because memory is scarce or large replies have a rate.
func (l *LargeReads) takeTurns() bool { return l.busy() || l.throttle.On() }

// settle ends the present reply. If it was encoded, its memory now counts for whoever has got it.
func (m *replyMaker) settle() {
	m.Reset()
	if m.counted > 0 {
		m.node.making.Add(-int64(m.counted))
		m.counted = 0
	}
}

func (m *replyMaker) close() {
	m.settle()
	m.node = nil
	replyMakers.Put(m)
}
