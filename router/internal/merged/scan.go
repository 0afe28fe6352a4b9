package merged

import (
	"cmp"
	"container/heap"
	"fmt"
	"math"
	"slices"

	"millrace/router/fanout"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The sizes of a scan's pages.
const (
	scanRows   = 1 << 14 // of all partitions together in a round, before pages grow
	scanBytes  = 8 << 20 // that wait to be merged; one row may come on top
	pageGrowth = 4       // of the next page of a partition whose rows were all used
	maxGrowth  = 256
)

// A scan visits the rows of all partitions in the order of their IDs. It works in rounds:
//
//  1. It reads a small page from each partition. The greatest last ID among them ends the range, so that the scan
//     has every write that was acknowledged before it began, and does not chase later ones.
//  2. It merges the pages until the next row is one that it has not read, or until a partition without
//     further rows could still assign a lower ID than that row's.
//  3. In the second case it closes the partitions up to the end of the range. Then it reads the partitions
//     that it needs, and goes on with step 2.
//
// A reverse scan closes before it visits anything, if its first row needs that.
type scan struct {
	r        *Request
	query    protocol.PageQuery
	from, to streamid.ID // both included
	count    int64       // of rows that the visitor takes at most, without those that miss the filter; zero: unknown
	bytes    int         // that wait to be merged, if that is less than scanBytes; zero: no such limit

	ends    ends
	cursors []*cursor // by partition
	share   protocol.PageSpan
	taken   int64 // rows of count
}

// cursor is the position of a scan in one partition.
type cursor struct {
	partition int
	rows      []protocol.PageRow // read and not yet visited
	data      [][]byte           // of rows, in the pages that they came in; none is empty
	closed    streamid.ID        // the partition gets no more entries up to here
	growth    int                // the size of its next page, in shares

	more      bool        // whether there may be unread rows in the range
	next      streamid.ID // no unread row comes before it
	nextBytes int         // of the row next; zero: unknown
	reread    bool        // whether the partition was closed after its last page, which may lack rows therefore
}

// head returns the ID of the cursor's next row, which may be unread.
func (c *cursor) head() streamid.ID {
	if len(c.rows) > 0 {
		return c.rows[0].ID
	}
	return c.next
}

// pop removes the first row, and returns it with its bytes.
func (c *cursor) pop() (row protocol.PageRow, data []byte) {
	row, c.rows = c.rows[0], c.rows[1:]
	if row.Size == 0 {
		return row, nil
	}
	data, c.data[0] = c.data[0][:row.Size:row.Size], c.data[0][row.Size:]
	if len(c.data[0]) == 0 {
		c.data = c.data[1:]
	}
	return row, data
}

// A visitor takes a row and its bytes, which it may keep for the reply. It returns false to end the scan.
type visitor func(row protocol.PageRow, data []byte) bool

func (s *scan) run(visit visitor) error {
	if err := s.begin(); err != nil {
		return err
	}
	for {
		done, open := s.merge(visit)
		if done {
			return nil
		}
		if open {
			if err := s.close(); err != nil {
				return err
			}
		}
		if err := s.read(s.needed()); err != nil {
			return err
		}
	}
}

// begin reads the first pages, and fixes the end of the range.
func (s *scan) begin() error {
	n := s.r.Layout.Holders()
	s.share = protocol.PageSpan{Count: scanRows / n, Units: protocol.FilterUnits / n}
	if s.count > 0 && s.count < scanRows {
		// Rows that the reply does not take are read in vain. If the entries are spread by chance, a partition
		// hardly ever has four standard deviations more than the mean.
		mean := int(s.count) / n
		spare := min(mean/2, int(4*math.Sqrt(float64(mean))))
		s.share.Count = min(mean+spare+2, s.share.Count)
	}
	for p := range n {
		c := &cursor{partition: p, growth: 1, more: true, next: s.from}
		if s.query.Reverse {
			c.next = s.to
		}
		s.cursors = append(s.cursors, c)
	}
	if err := s.read(s.cursors); err != nil || s.query.Scheduled {
		return err
	}
	if end := s.ends.readable(); end.Less(s.to) {
		s.to = end
	}
	if s.query.Reverse {
		return s.closeTop()
	}
	return nil
}

// closeTop makes the greatest row the end of a reverse scan. It closes the partitions that are behind it, and forgets their pages.
func (s *scan) closeTop() error {
	var top streamid.ID
	for _, c := range s.cursors {
		if (len(c.rows) > 0 || c.more) && top.Less(c.head()) {
			top = c.head()
		}
	}
	if top.Less(s.to) {
		s.to = top
	}
	behind := func(p int) bool { return s.cursors[p].closed.Less(s.to) }
	if err := s.r.closePartitions(s.ends.greatest, behind); err != nil {
		return err
	}
	for p, c := range s.cursors {
		// A mirror's copy may have rows above the end.
		if behind(p) || s.to.Less(c.head()) && (len(c.rows) > 0 || c.more) {
			*c = cursor{partition: p, growth: 1, more: true, next: s.to, reread: true}
		}
	}
	return nil
}

// merge visits rows until the scan is done or needs a round. open says that it needs to close partitions.
func (s *scan) merge(visit visitor) (done, open bool) {
	q, safe := cursorHeap{compare: s.compare}, streamid.Max
	exhausted := func(c *cursor) bool {
		if len(c.rows) > 0 || c.more {
			return false
		}
		if !s.query.Reverse && !s.query.Scheduled && c.closed.Less(safe) {
			safe = c.closed
		}
		return true
	}
	q.cursors = slices.DeleteFunc(slices.Clone(s.cursors), exhausted)
	for heap.Init(&q); len(q.cursors) > 0; {
		c := q.cursors[0]
		switch id := c.head(); {
		case s.to.Less(id) || id.Less(s.from):
			return true, false
		case safe.Less(id) || len(c.rows) == 0:
			return false, safe.Less(id)
		}
		row, data := c.pop()
		if !visit(row, data) {
			return true, false
		}
		s.taken += int64(min(row.Size, 1))
		if len(c.rows) == 0 {
			c.rows, c.data, c.growth = nil, nil, min(c.growth*pageGrowth, maxGrowth)
		}
		if exhausted(c) {
			heap.Pop(&q)
		} else {
			heap.Fix(&q, 0)
		}
	}
	return true, false
}

// close closes all partitions up to the end of the range, so that a scan does that only once.
func (s *scan) close() error {
	behind := func(p int) bool { return s.cursors[p].closed.Less(s.to) }
	if err := s.r.closePartitions(s.ends.greatest, behind); err != nil {
		return err
	}
	for p, c := range s.cursors {
		if !behind(p) {
			continue
		}
		if !c.more {
			after, _ := c.closed.Succ() // it is below s.to
			c.more, c.reread, c.next, c.nextBytes = true, true, slices.MaxFunc([]streamid.ID{after, s.from}, streamid.ID.Compare), 0
		}
		c.closed = s.ends.greatest
	}
	return nil
}

// needed returns the cursors that the next round reads, the most urgent first: those that are low on rows
// and may have one before the scan ends.
func (s *scan) needed() []*cursor {
	horizon := s.horizon()
	needed := slices.DeleteFunc(slices.Clone(s.cursors), func(c *cursor) bool {
		return !c.more || !c.reread && (s.compare(horizon, c.next) < 0 || !s.low(c))
	})
	slices.SortFunc(needed, func(a, b *cursor) int { return s.compare(a.next, b.next) })
	if len(needed) > 0 && (needed[0].nextBytes != protocol.NextIsCold || s.hasRowBefore(needed[0].next)) {
		// The scan may end before it comes to cold entries, and then it needs no bucket.
		return slices.DeleteFunc(needed, func(c *cursor) bool { return c.nextBytes == protocol.NextIsCold })
	}
	return needed
}

// hasRowBefore reports whether a row that was read comes before id.
func (s *scan) hasRowBefore(id streamid.ID) bool {
	return slices.ContainsFunc(s.cursors, func(c *cursor) bool { return len(c.rows) > 0 && s.compare(c.head(), id) < 0 })
}

// low reports whether the rows of c are no more than a first page.
func (s *scan) low(c *cursor) bool {
	count, units := 0, 0
	for _, row := range c.rows {
		count, units = count+min(row.Size, 1), units+row.Units
	}
	return count <= s.share.Count && units <= s.share.Units
}

// horizon returns an ID beyond which the scan needs no rows, judging by those that it has read.
func (s *scan) horizon() streamid.ID {
	var ids []streamid.ID
	if s.count > 0 {
		for _, c := range s.cursors {
			for _, row := range c.rows {
				if row.Size > 0 {
					ids = append(ids, row.ID)
				}
			}
		}
	}
	switch left := s.left(); {
	case len(ids) >= left:
		slices.SortFunc(ids, s.compare)
		return ids[left-1]
	case s.query.Reverse:
		return s.from
	}
	return s.to
}

// left returns the number of rows that a further page should have at most.
func (s *scan) left() int {
	if s.count == 0 {
		return protocol.MaxPageRows
	}
	return int(min(max(s.count-s.taken, 1), protocol.MaxPageRows))
}

// read reads the next page of some cursors. They share the free memory, and the first has room for its next row in any case.
func (s *scan) read(cursors []*cursor) error {
	free := min(s.r.replyRoom(protocol.MaxRangeBytes)/4, cmp.Or(s.bytes, scanBytes), scanBytes)
	for _, c := range s.cursors {
		for _, page := range c.data {
			free -= len(page)
		}
	}
	spans := make(map[int]protocol.PageSpan, len(cursors))
	for i, c := range cursors {
		span := protocol.PageSpan{From: c.next, To: s.to, Count: s.share.Count, Units: s.share.Units, Bytes: max(free, 0) / (len(cursors) - i)}
		if s.query.Reverse {
			span.From, span.To = s.from, c.next
		}
		if len(c.rows) == 0 {
			span.Count, span.Units = span.Count*c.growth, min(span.Units*c.growth, protocol.FilterUnits)
		}
		if i == 0 || c.nextBytes <= free {
			span.Bytes = max(span.Bytes, c.nextBytes)
		}
		span.Count = min(span.Count, s.left())
		free -= span.Bytes
		spans[c.partition] = span
	}
	return s.r.readPages(s.query, spans, s.add)
}

// add appends a page to the rows of its partition.
func (s *scan) add(p int, page *protocol.Page) {
	if s.ends.pages < len(s.cursors) {
		s.ends.add(page)
	}
	c := s.cursors[p]
	if len(c.rows) == 0 {
		c.rows = page.Rows
	} else {
		c.rows = append(c.rows, page.Rows...)
	}
	if len(page.Data) > 0 {
		c.data = append(c.data, page.Data)
	}
	c.more, c.next, c.nextBytes, c.reread = page.More, page.Next, page.NextBytes, false
	if closed := closedUpTo(page); c.closed.Less(closed) {
		c.closed = closed
	}
}

// collect appends the bytes of a row to those of a reply. The first row makes room for all that were read with it.
func (s *scan) collect(rows [][]byte, data []byte) [][]byte {
	if rows == nil {
		n := 1
		for _, c := range s.cursors {
			n += len(c.rows)
		}
		rows = make([][]byte, 0, min(n, s.left()))
	}
	return append(rows, data)
}

// compare orders IDs in the direction of the scan.
func (s *scan) compare(a, b streamid.ID) int {
	if s.query.Reverse {
		return b.Compare(a)
	}
	return a.Compare(b)
}

// replyRoom returns the bytes that the reply may take: most, or less if the client's output limit is lower.
func (r *Request) replyRoom(most int) int { return min(cmp.Or(r.MaxReplyBytes, most), most) }

// errNoRoom refuses a reply of more bytes than replyRoom has returned.
func errNoRoom(room int) error {
	return fanout.Refusal(fmt.Sprintf("ERR The reply is larger than the output limit of a client, %.4g MiB; ask for fewer entries", float64(room)/(1<<20)))
}

// cursorHeap has the cursor with the first head on top. It implements heap.Interface, and never grows.
type cursorHeap struct {
	cursors []*cursor
	compare func(a, b streamid.ID) int
}

func (h *cursorHeap) Len() int { return len(h.cursors) }
func (h *cursorHeap) Less(i, j int) bool {
	return h.compare(h.cursors[i].head(), h.cursors[j].head()) < 0
}
func (h *cursorHeap) Swap(i, j int) { h.cursors[i], h.cursors[j] = h.cursors[j], h.cursors[i] }
func (h *cursorHeap) Push(any)      {}

func (h *cursorHeap) Pop() any {
	h.cursors = h.cursors[:len(h.cursors)-1]
	return nil
}
