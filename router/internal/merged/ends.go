package merged

import (
	"millrace/internal/base/mutant"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// ends sums up the first page of each partition.
type ends struct {
	pages    int
	greatest streamid.ID // of the last IDs; no write that was acknowledged before the request is above it
	lowest   streamid.ID // of the IDs up to which the partitions are closed
	copy     bool        // whether a mirror writes a partition
}

func (e *ends) add(page *protocol.Page) {
	if e.pages++; e.pages == 1 || page.Closed.Less(e.lowest) {
		e.lowest = page.Closed
	}
	if e.greatest.Less(page.Last) {
		e.greatest = page.Last
	}
	e.copy = e.copy || page.Copy
}

// held reports whether a mirror's copy has entries that are not readable yet, because a lower one may still arrive.
func (e *ends) held() bool { return e.copy && e.lowest.Less(e.greatest) }

// readable returns the greatest ID that the request may show.
func (e *ends) readable() streamid.ID {
	if e.held() {
		return e.lowest
	}
	return e.greatest
}

// closedUpTo returns the ID up to which the partition of a page gets no more entries.
func closedUpTo(page *protocol.Page) streamid.ID {
	if mutant.WatermarkSkipped {
		return streamid.Max
	}
	return page.Closed
}

// Greatest returns the greatest ID that the stream has assigned, and closes the partitions that could still assign a lower one.
// On a mirror's copy it returns the greatest ID up to which the copy is complete.
func Greatest(r *Request) (streamid.ID, error) {
	e, err := r.closeEnds()
	return e.readable(), err
}

// closeEnds returns the ends of the stream, and closes all partitions up to the readable one.
func (r *Request) closeEnds() (e ends, err error) {
	pages, err := r.emptyPages()
	if err != nil {
		return e, err
	}
	for p := range pages {
		e.add(&pages[p])
	}
	return e, r.closePartitions(e.greatest, func(p int) bool { return closedUpTo(&pages[p]).Less(e.readable()) })
}
