package merged

import (
	"cmp"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Found is the result of an XREAD on one partitioned stream.
type Found struct {
	// Entries are encoded in the protocol version of the request. They lie in the answers of the shards.
	Entries [][]byte
	// After is the ID after which a call waits if there are none. It stands for "$", and lies behind entries that have missed the filter.
	After streamid.ID
	// Held says that a mirror's copy has entries after After that are not readable yet. They would end a wait at once.
	Held bool
}

// Read reads the entries after id, which may also be "$" or "+", with the options of a. It never waits, and ignores the keys and IDs of a.
func Read(r *Request, a *command.Read, id []byte) (Found, error) {
	after, refusal := protocol.ParseReadID(id)
	if refusal != nil {
		return Found{}, fanout.Refusal(refusal.Str)
	}
	if string(id) == "$" || after == streamid.Max {
		e, err := r.closeEnds()
		return Found{After: cmp.Or(after, e.readable()), Held: e.held() && after.IsZero()}, err
	}
	s := scan{r: r, query: protocol.PageQuery{Filter: a.Filter, Fields: a.Fields}, to: streamid.Max}
	s.from, _ = after.Succ()
	s.count = min(cmp.Or(a.Count, a.MaxCount), cmp.Or(a.MaxCount, a.Count))
	if string(id) == "+" {
		s.query.Reverse, s.count = true, 1
	}
	// Half of the output limit leaves room for the last entry, and for other streams.
	room := min(r.replyRoom(2*protocol.MaxReadBytes)/2, protocol.MaxReadBytes)
	if a.MaxSize > 0 {
		around := len("*2\r\n") + len(resp.AppendBulk(nil, r.Layout.Name)) + len("*1\r\n")
		room = int(min(a.MaxSize-int64(around), int64(room)))
		s.bytes = 2*max(room, 0) + 64<<10
	}
	f, units, size := Found{After: after}, protocol.FilterUnits, 0
	err := s.run(func(row protocol.PageRow, data []byte) bool {
		if units -= row.Units; row.Size == 0 && units <= 0 && !s.query.Reverse { // [id, null] tells the reader where to go on
			data = resp.Encode(resp.Array(resp.BulkString(row.ID.String()), resp.NullArray()), int(r.Proto))
		}
		if f.After = row.ID; len(data) > 0 {
			f.Entries, size = s.collect(f.Entries, data), size+len(data)
		}
		isFull := len(f.Entries) > 0 && (int64(len(f.Entries)) == s.count || size >= room)
		return !s.query.Reverse && units > 0 && !isFull
	})
	f.Held = s.ends.held() && f.After.Less(s.ends.greatest)
	return f, err
}
