package router

import (
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/stream/protocol"
)

// reviewTries is how often a history is read before it is left to one record.
const reviewTries = 3

// reviews reports whether x asks for the history of a consumer. Such a call never blocks. A call with a wrong ID
// does not count, because it is refused.
func (x *xread) reviews() bool {
	if !x.Grouped || !slices.ContainsFunc(x.IDs, func(id []byte) bool { return !isNew(id) }) {
		return false
	}
	return !slices.ContainsFunc(x.IDs, func(id []byte) bool { return protocol.ReadIDRefusal(id, true) != nil })
}

// isNew reports whether an ID of XREADGROUP asks for new entries.
func isNew(id []byte) bool { return protocol.ReadIDRefusal(id, true) == nil && protocol.ReadsNew(id) }

// review runs an XREADGROUP that asks for the history of a consumer, in the writer, one stream after another.
func (x *xread) review() ([]byte, error) {
	if len(x.parts) == 1 {
		return x.readPart(0, forever)
	}
	if _, err := x.checkGroups(forever); err != nil {
		return nil, err
	}
	return x.readInTurn(forever, false)
}

// readPart reads part p of x.
func (x *xread) readPart(p int, end int64) ([]byte, error) {
	part := &x.parts[p]
	if i := part.at[0]; x.Grouped && len(part.at) == 1 && !isNew(x.IDs[i]) {
		return x.readHistory(p, end)
	}
	return x.q.ask(part.shard, kindOf(x.cmd), x.sub(p, false), end)
}

// readHistory is readPart for the history of a consumer in one stream. A history may take megabytes, so it is not read
// by the record that counts the deliveries of its entries; see stream/internal/groups/xhistory.go. If it changes
// again and again before that record is applied, one record does both, with a shorter reply.
//
// That record also takes those entries from the consumer that a retry policy withholds, but only some thousands. An empty
// reply would tell the consumer that it has no others, so the history is read again then.
func (x *xread) readHistory(p int, end int64) ([]byte, error) {
	for until := x.r.now() + int64(x.r.lim.Patience); ; {
		if reply, err := x.readSealed(p, end); reply != nil || err != nil {
			return reply, err
		}
		reply, err := x.q.ask(x.parts[p].shard, call.Write, x.sub(p, false), end)
		withheld := x.Joined && encoded.IsNull(reply) // the history begins with a last delivery
		if err != nil || withheld || hasEntries(reply) {
			return reply, err
		}
		if x.r.now() >= until {
			return nil, call.ErrTimeout
		}
	}
}

// readSealed reads a history on a view, and counts its deliveries by a record. It returns nil if that record has refused each try.
func (x *xread) readSealed(p int, end int64) ([]byte, error) {
	shard := x.parts[p].shard
	look := *x
	look.name = op.NameXHistory
	for range reviewTries {
		reply, err := x.q.ask(shard, call.Read, look.sub(p, false), end)
		if err != nil {
			return nil, err
		}
		answer, _ := encoded.Elements(reply)
		if len(answer) != 3 {
			return nil, fanout.ErrShape
		}
		most, seal, history := encoded.Decode(answer[0]).Str, encoded.Decode(answer[1]).Str, answer[2]
		if reply, err = x.q.ask(shard, call.Write, op.XReviewed(most, seal, x.sub(p, false)), end); err != nil {
			return nil, err
		}
		if !encoded.IsNull(reply) {
			return history, nil
		}
	}
	return nil, nil
}

// hasEntries reports whether an encoded reply of XREADGROUP has an entry.
func hasEntries(reply []byte) bool {
	v, _, err := resp.ParseValue(reply)
	entries, _ := protocol.ReadTaken(v)
	return err != nil || entries > 0
}
