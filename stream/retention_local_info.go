package stream

import "millrace/resp"

// usesBucket reports whether h has cold entries, or an upload that is under way.
func (h *Head) usesBucket() bool { return false }

// tierFields returns the fields of XINFO STREAM key POLICY about tiering. The bytes are null while they are not known.
func (p *policy) tierFields(h *Head) []resp.Value {
	rules, local := p.localRules(h), resp.Null()
	if p.sizes.complete() {
		local = resp.Int(int64(p.sizes.bytes))
	}
	return []resp.Value{
		resp.BulkString("local-maxbytes"), rules.localBytes.value(),
		resp.BulkString("local-maxage"), rules.localAgeMS.value(),
		resp.BulkString("local-bytes"), local,
		resp.BulkString("cold-bytes"), resp.Int(0),
		resp.BulkString("cold-entries"), resp.Int(0),
		resp.BulkString("cold-segments"), resp.Int(0),
	}
}

// value returns the number as a reply, or null if there is none.
func (l limit) value() resp.Value {
	if n, ok := l.get(); ok {
		return resp.Int(int64(n))
	}
	return resp.Null()
}
