package merged

import (
	"errors"
	"slices"

	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/streamid"
)

// readEach runs a reading command on each partition for which want is nil or true, with one call for each shard. words
// returns the command in its envelope. The first refusal ends it.
func (r *Request) readEach(want func(p int) bool, words func(p int) [][]byte, take func(p int, v resp.Value) error) error {
	return r.askPartitions(want, 1, func(g fanout.Group) fanout.Call {
		c := fanout.Call{Shard: g.Shard, Kind: call.Read, Multi: true, Proto: 3}
		for _, p := range g.Partitions {
			c.Cmds = append(c.Cmds, words(p))
		}
		return c
	}, func(p int, v []resp.Value) error {
		if v[0].IsErr() {
			return fanout.Refusal(v[0].Str)
		}
		return take(p, v[0])
	})
}

// partitionsAtOnce bounds the replies in memory of a command that lists all groups or consumers of each partition.
const partitionsAtOnce = 16

// readAll is readEach for all partitions and the same words, in several rounds if there are many. key is the index of the name.
// The partitions of a shard share the bound of one reply. If they exceed it together, it reads the rest one by one.
func (r *Request) readAll(argv [][]byte, key int, take func(v resp.Value) error) error {
	taken, atOnce := make([]bool, r.Layout.Holders()), partitionsAtOnce
	for first := 0; first >= 0; first = slices.Index(taken, false) {
		err := r.readEach(
			func(p int) bool { return first <= p && p < first+atOnce && !taken[p] },
			func(p int) [][]byte { return r.Layout.For(p, argv, key) },
			func(p int, v resp.Value) error { taken[p] = true; return take(v) })
		refusal, refused := errors.AsType[fanout.Refusal](err)
		switch {
		case refused && refusal.Code() == "EXECABORT" && atOnce > 1:
			atOnce = 1
		case err != nil:
			return err
		}
	}
	return nil
}

// maxPendingRows bounds the rows of one round of a pendingMerge.
const maxPendingRows = 1 << 14

// A pendingMerge walks over the pending lists of all partitions in the order of their IDs. It reads them in pages, which
// begin small, because most walks need only a share of each list.
type pendingMerge struct {
	r *Request
	// words returns the command that reads a page. Its second word is replaced by the partition's name.
	words func(from streamid.ID, count int) [][]byte
	// open returns the rows in a reply, each an array that begins with an ID. Unless next is null, more may follow from there.
	open func(reply resp.Value, count int) (rows []resp.Value, next resp.Value)

	lists []pendingList
	page  int // rows that the next round asks of a partition
}

// pendingList is the part of one partition's list that was read, and not yet walked over.
type pendingList struct {
	rows  []pendingRow
	next  streamid.ID // the rest begins here
	ended bool        // there is no rest
}

type pendingRow struct {
	id        streamid.ID
	partition int
	resp.Value
}

// begin starts the walk at an ID. want is the number of rows that it will probably take.
func (m *pendingMerge) begin(from streamid.ID, want int) error {
	m.lists = slices.Repeat([]pendingList{{next: from}}, m.r.Layout.Holders())
	m.page = min(want+1, 2*want/len(m.lists)+8)
	return m.fill()
}

// position returns the least ID that the next row may have, and its list. That is nil at the end of the walk.
func (m *pendingMerge) position() (least streamid.ID, of *pendingList) {
	for i := range m.lists {
		l, id := &m.lists[i], m.lists[i].next
		if len(l.rows) > 0 {
			id = l.rows[0].id
		} else if l.ended {
			continue
		}
		if of == nil || id.Less(least) {
			least, of = id, l
		}
	}
	return least, of
}

// step returns the next row. If that is not known yet, it reads more pages instead, and ok is false. The walk must not be at its end.
func (m *pendingMerge) step() (row pendingRow, ok bool, err error) {
	_, l := m.position()
	if len(l.rows) == 0 {
		return row, false, m.fill()
	}
	row, l.rows = l.rows[0], l.rows[1:]
	return row, true, nil
}

func (m *pendingMerge) ended() bool {
	return !slices.ContainsFunc(m.lists, func(l pendingList) bool { return len(l.rows) > 0 || !l.ended })
}

// fill reads a page for each list that is running short.
func (m *pendingMerge) fill() error {
	page := min(m.page, maxPendingRows/len(m.lists), maxPendingRows/2)
	m.page = 2 * page
	return m.r.readEach(
		func(p int) bool { return !m.lists[p].ended && len(m.lists[p].rows) <= page/2 },
		func(p int) [][]byte { return m.r.Layout.For(p, m.words(m.lists[p].next, page), 1) },
		func(p int, reply resp.Value) error {
			l := &m.lists[p]
			rows, next := m.open(reply, page)
			for _, v := range rows {
				if len(v.Elems) < 2 {
					return fanout.ErrShape
				}
				l.rows = append(l.rows, pendingRow{idInBulk(v.Elems[0]), p, v})
			}
			l.next, l.ended = idInBulk(next), next.IsNull()
			return nil
		})
}
