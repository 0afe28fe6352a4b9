package merged

import (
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
	list, err := s.list()
	return resp.Encode(list, int(r.Proto)), err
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
	list, err := s.list()
	return resp.Encode(list, int(r.Proto)), err
}

// list runs the scan and returns its rows as an array. It refuses one that is too large, because the client would take
// a shorter one for complete.
func (s *scan) list() (resp.Value, error) {
	var rows []byte
	n, room, fits := 0, s.r.replyRoom(protocol.MaxRangeBytes), true
	err := s.run(func(_ protocol.PageRow, data []byte) bool {
		if fits = len(rows)+len(data) <= room; fits {
			rows, n = append(rows, data...), n+1
		}
		return fits && int64(n) != s.count
	})
	if err == nil && !fits {
		err = errNoRoom(room)
	}
	if err != nil {
		return resp.Value{}, err
	}
	return resp.Encoded(n, rows), nil
}
