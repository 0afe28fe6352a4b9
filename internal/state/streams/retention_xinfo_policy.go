package streams

import "millrace/resp"

// maxSpentCounted bounds the spent entries that XINFO counts. The groups of a stream share it.
const maxSpentCounted = 100_000

// groupPolicy returns the retry policy of g as XINFO GROUPS key POLICY answers it.
func (tx *Tx) groupPolicy(h *Head, g *group) (resp.Value, error) {
	p, next := g.retry, resp.Null()
	if p == nil {
		p = &retryPolicy{}
	} else if p.on() && !p.paused {
		atMS, err := tx.firstTurn(h, g, p.from, finalPlaces)
		if err != nil {
			return resp.Value{}, err
		}
		if atMS != 0 {
			next = resp.Int(atMS)
		}
	}
	spent := int64(0)
	if p.on() {
		most := int64(maxSpentCounted / h.GroupCount)
		if _, err := tx.eachSpent(h, g, func(ID, pendingEntry) (bool, error) { spent++; return spent < most, nil }); err != nil {
			return resp.Value{}, err
		}
	}
	backoff := resp.Null()
	if len(p.backoffMS) > 0 {
		list := make([]resp.Value, len(p.backoffMS))
		for i, ms := range p.backoffMS {
			list[i] = resp.Int(int64(ms))
		}
		backoff = resp.Array(list...)
	}
	return resp.Map(
		resp.BulkString("name"), resp.Bulk(g.name),
		resp.BulkString("ack-timeout"), numberOrNull(p.ackTimeoutMS),
		resp.BulkString("backoff"), backoff,
		resp.BulkString("max-deliveries"), numberOrNull(p.maxDeliveries),
		resp.BulkString("dead-letter"), textOrNull(string(tx.DB.Name([]byte(p.deadLetter)))),
		resp.BulkString("dead-pause"), numberOrNull(p.deadPause),
		resp.BulkString("filter"), textOrNull(p.filter),
		resp.BulkString("paused"), yesOrNo(p.paused),
		resp.BulkString("redeliveries"), resp.Int(int64(p.redeliveries)),
		resp.BulkString("spent"), resp.Int(spent),
		resp.BulkString("dead-letters"), resp.Int(int64(p.deadLetters)),
		resp.BulkString("walk"), yesOrNo(p.walking),
		resp.BulkString("next-retry-ms"), next,
	), nil
}

func numberOrNull(n uint64) resp.Value {
	if n == 0 {
		return resp.Null()
	}
	return resp.Int(int64(n))
}

func textOrNull(s string) resp.Value {
	if s == "" {
		return resp.Null()
	}
	return resp.BulkString(s)
}

func yesOrNo(yes bool) resp.Value {
	if yes {
		return resp.BulkString("YES")
	}
	return resp.BulkString("NO")
}
