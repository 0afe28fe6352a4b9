package merged

import (
	"maps"
	"slices"
	"strconv"

	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

func init() { Funcs["xpending"] = xpending }

// maxListBytes bounds a list of pending entries, whatever the client's output limit is.
const maxListBytes = 128 << 20

func xpending(r *Request) ([]byte, error) {
	q, refusal := protocol.ParsePending(r.Argv)
	switch {
	case refusal != nil:
		return nil, fanout.Refusal(refusal.Str)
	case q.Summary:
		return r.pendingSummary()
	}
	m := pendingMerge{r: r, words: q.Page, open: func(reply resp.Value, count int) ([]resp.Value, resp.Value) {
		if last := len(reply.Elems) - 1; last+1 == count && len(reply.Elems[last].Elems) > 0 {
			if next, err := idInBulk(reply.Elems[last].Elems[0]).Succ(); err == nil {
				return reply.Elems, resp.Bulk(next.Append(nil))
			}
		}
		return reply.Elems, resp.Null()
	}}
	if err := m.begin(q.From, int(min(q.Count, maxPendingRows))); err != nil {
		return nil, err
	}
	var rows []byte
	n, room := 0, r.replyRoom(maxListBytes)
	for int64(n) < q.Count && !m.ended() {
		switch row, ok, err := m.step(); {
		case err != nil:
			return nil, err
		case len(rows) > room:
			return nil, errNoRoom(room)
		case ok:
			rows, n = resp.AppendValue(rows, row.Value, int(r.Proto)), n+1
		}
	}
	return append(resp.AppendArrayLen(make([]byte, 0, len(rows)+16), n), rows...), nil
}

// pendingSummary answers XPENDING without a range.
func (r *Request) pendingSummary() ([]byte, error) {
	total, first, last := int64(0), streamid.Max, streamid.ID{}
	owned := make(map[string]int64)
	err := r.readAll(r.Argv, 1, func(v resp.Value) error {
		if len(v.Elems) != 4 {
			return fanout.ErrShape
		}
		if v.Elems[0].Int == 0 {
			return nil
		}
		total += v.Elems[0].Int
		first, last = lesserID(first, idInBulk(v.Elems[1])), greaterID(last, idInBulk(v.Elems[2]))
		for _, owner := range v.Elems[3].Elems {
			if len(owner.Elems) != 2 {
				return fanout.ErrShape
			}
			n, _ := strconv.ParseInt(string(owner.Elems[1].Str), 10, 64)
			owned[string(owner.Elems[0].Str)] += n
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if total == 0 {
		return resp.Encode(resp.Array(resp.Int(0), resp.Null(), resp.Null(), resp.NullArray()), int(r.Proto)), nil
	}
	var owners []resp.Value
	for _, name := range slices.Sorted(maps.Keys(owned)) {
		owners = append(owners, resp.Array(resp.BulkString(name), resp.BulkString(strconv.FormatInt(owned[name], 10))))
	}
	reply := resp.Array(resp.Int(total), resp.Bulk(first.Append(nil)), resp.Bulk(last.Append(nil)), resp.Array(owners...))
	return resp.Encode(reply, int(r.Proto)), nil
}

func lesserID(a, b streamid.ID) streamid.ID {
	if b.Less(a) {
		return b
	}
	return a
}

func greaterID(a, b streamid.ID) streamid.ID {
	if a.Less(b) {
		return b
	}
	return a
}
