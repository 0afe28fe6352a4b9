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

// pageShare says how much of the clients' memory the pages may take while they are being made: one part in so many.
const pageShare = 8

// A replyMaker makes the replies of the reads that one goroutine runs, one at a time.
type replyMaker struct {
	replybuf.Builder
	node    *LargeReads
	hasTurn bool // the read is the one that the large reads run, so it gets all that it asks for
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
func (m *replyMaker) Allow(bytes int) bool {
	if bytes <= max(sizes.Bulk, m.counted) {
		return true
	}
	l, more := m.node, int64(bytes-m.counted)
	fits := l.making.Add(more) <= l.clients.Limit()/pageShare && bytes <= replybuf.MostBytes
	mustWait := l.busy() || l.throttle.On()
	if m.hasTurn || fits && !mustWait {
		m.counted = bytes
		return true
	}
	l.making.Add(-more)
	return false
}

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
