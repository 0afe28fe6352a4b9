package merged

import (
	"slices"

	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

func init() {
	Funcs["xrange"] = func(r *Request) ([]byte, error) { return xrange(r, false) }
	Funcs["xrevrange"] = func(r *Request) ([]byte, error) { return xrange(r, true) }
	Funcs["xsched|list"] = xschedList
}

// xrange answers XRANGE, or XREVRANGE.
func xrange(r *Request, reverse bool) ([]byte, error) {
	args, refusal := protocol.ParseRange(r.Argv, reverse)
	start, end, count := args.Start, args.End, args.Count
	if refusal != nil {
		return nil, fanout.Refusal(refusal.Str)
	}
	if count == 0 {
		_, err := r.emptyPages() // because the layout may be out of date
		return resp.Encode(resp.NullArray(), int(r.Proto)), err
	}
	s := scan{r: r, query: protocol.PageQuery{Reverse: reverse}, from: start, to: end, count: max(count, 0)}
	return s.reply()
}

// xschedList answers XSCHED LIST. A ticket is no cursor, because a later XADD may name an earlier time, so nothing is closed.
func xschedList(r *Request) ([]byte, error) {
	a, refusal := protocol.ParseSchedList(r.Argv)
	if refusal != nil {
		return nil, fanout.Refusal(refusal.Str)
	}
	s := scan{r: r, query: protocol.PageQuery{Scheduled: true, Full: a.Full, Proto: r.Proto}, to: streamid.Max, count: a.Count}
	var err error
	if s.from, err = a.After.Succ(); err != nil {
		s.from, s.to = streamid.Max, streamid.ID{}
	} else if a.Only { // a partitioned stream has no named entries
		if s.to = a.Ticket; s.from.Less(a.Ticket) {
			s.from = a.Ticket
		}
	}
	return s.reply()
}

// reply runs the scan and returns its rows as an encoded array.
func (s *scan) reply() ([]byte, error) {
	rows, err := s.rows()
	if err != nil {
		return nil, err
	}
	head := resp.AppendArrayLen(nil, len(rows))
	if s.r.Concat == nil {
		return slices.Concat(slices.Insert(rows, 0, head)...), nil
	}
	return s.r.Concat(head, rows), nil
}

// rows runs the scan and returns its rows, where they lie in the pages. It refuses too many, because the client would take
// a shorter array for complete.
func (s *scan) rows() ([][]byte, error) {
	var rows [][]byte
	size, room := 0, s.r.replyRoom(protocol.MaxRangeBytes)
	err := s.run(func(_ protocol.PageRow, data []byte) bool {
		rows, size = s.collect(rows, data), size+len(data)
		return size <= room && int64(len(rows)) != s.count
	})
	if err == nil && size > room {
		err = errNoRoom(room)
	}
	return rows, err
}
