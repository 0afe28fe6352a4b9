package router

import (
	"bytes"
	"slices"

	"millrace/call"
	"millrace/internal/format/op"
	"millrace/resp"
	"millrace/stream"
)

// An XREAD or XREADGROUP that needs more than one round of calls is a serial request. The methods
// of this file are its rounds, and run in the writer. None of them blocks.

// maxPlacings bounds how often a read is begun anew because its shards were split.
const maxPlacings = 16

var replyMoved = errorReply(textMoved)

// placed returns the reply of run. If a shard was split into two that both have keys of x, the keys
// are divided again, and run is repeated.
func (x *xread) placed(run func() []byte) []byte {
	for {
		reply := run()
		if !bytes.Equal(reply, replyMoved) {
			return reply
		}
		if x.placings++; x.placings == maxPlacings {
			return reply
		}
		x.parts = nil
		if refusal := x.place(); refusal != "" {
			return errorReply(refusal)
		}
	}
}

// pin replaces each ID "$" of an XREAD by the present last ID of its stream, so that the
// call reads the entries added after this moment, also when it moves to another leader.
// It returns a reply only if the call ends here. It leaves an XREADGROUP alone, which is
// refused later because "$" is no ID there.
func (x *xread) pin(end int64) []byte {
	if x.Grouped {
		return nil
	}
	var list []*serialJob
	var at [][]int
	for p := range x.parts {
		var which []int
		for _, i := range x.parts[p].at {
			if bytes.Equal(x.IDs[i], dollar) {
				which = append(which, i)
			}
		}
		if len(which) > 0 {
			at = append(at, which)
			list = append(list, x.q.serialJob(x.parts[p].shard, call.Read, op.XLastID(x.keysOf(which))))
		}
	}
	if len(list) == 0 {
		return nil
	}
	if reply := x.q.gather(list, end); reply != nil {
		return reply
	}
	ids := append([][]byte(nil), x.IDs...)
	for n, j := range list {
		v, _, err := resp.ParseValue(j.res.Reply)
		if err != nil || len(v.Elems) != len(at[n]) {
			return errorReply(textInternal)
		}
		for k, i := range at[n] {
			ids[i] = v.Elems[k].Str
		}
	}
	x.IDs = ids
	return nil
}

var dollar = []byte("$")

// checkGroups asks all shards of an XREADGROUP for key and group, and checks the IDs. As
// in Redis, no entry of any key is delivered unless all arguments are right. It returns
// the first refusal in the order of the arguments, nil if there is none.
func (x *xread) checkGroups(end int64) []byte {
	checks := make([]*serialJob, len(x.parts))
	for p := range x.parts {
		checks[p] = x.q.serialJob(x.parts[p].shard, call.Read, op.XGroupCheck(x.Group, x.keysOf(x.parts[p].at)))
	}
	if reply := x.q.gather(checks, end); reply != nil {
		return reply
	}
	refusals := make([]*resp.Value, len(x.Keys))
	for p, j := range checks {
		v, _, err := resp.ParseValue(j.res.Reply)
		if err != nil || len(v.Elems) != len(x.parts[p].at) {
			return errorReply(textInternal)
		}
		for k, i := range x.parts[p].at {
			if v.Elems[k].IsErr() {
				refusals[i] = &v.Elems[k]
			}
		}
	}
	for i, refusal := range refusals {
		if refusal == nil {
			refusal = stream.ReadIDRefusal(x.IDs[i], true)
		}
		if refusal != nil {
			return encode(*refusal, x.q.proto)
		}
	}
	return nil
}

// refuseID answers an XREAD over several shards whose ID at position at is no ID. As in
// Redis, a key up to that position that is no stream is reported first.
func (x *xread) refuseID(at int, refusal *resp.Value) []byte {
	if reply := x.checkTypes(at, forever); reply != nil {
		return reply
	}
	return encode(*refusal, x.q.proto)
}

// checkTypes asks the shards whether each key up to position last is a stream or does not
// exist. It returns the refusal if a key holds another type, otherwise nil.
func (x *xread) checkTypes(last int, end int64) []byte {
	var checks []*serialJob
	for _, part := range x.parts {
		if n, _ := slices.BinarySearch(part.at, last+1); n > 0 {
			checks = append(checks, x.q.serialJob(part.shard, call.Read, op.XLastID(x.keysOf(part.at[:n]))))
		}
	}
	return x.q.gather(checks, end)
}

// readAll reads once from all shards of x without blocking, in the writer.
func (x *xread) readAll(end int64, waited bool) []byte {
	kind := kindOf(x.cmd)
	if kind == call.Write {
		if reply := x.checkGroups(end); reply != nil {
			return reply
		}
	}
	if kind == call.Read && waited {
		on := *x
		on.name = op.NameXReadOn // an XREAD that has waited
		x = &on
	}
	if x.Capped() {
		return x.readInTurn(end, waited)
	}
	list := make([]*serialJob, len(x.parts))
	for p := range x.parts {
		list[p] = x.q.serialJob(x.parts[p].shard, kind, x.sub(p, false))
	}
	if reply := x.q.gather(list, end); reply != nil {
		if got := x.delivered(x.q.proto, list); got != nil && len(reply) > 0 {
			return got
		}
		return reply
	}
	parts := make([]part, len(list))
	for p, j := range list {
		parts[p] = part{reply: j.res.Reply}
	}
	return x.merge(x.q.proto, parts)
}

// delivered returns the reply to an XREADGROUP that some shards have not done: the entries that
// the other shards have delivered, which nobody would get otherwise. It returns nil if there are
// none, and if a shard is in doubt.
func (x *xread) delivered(proto uint8, list []*serialJob) []byte {
	parts := make([]part, len(list))
	for p, j := range list {
		switch {
		case j.Kind != call.Write, mayHaveRun(j.res.Err):
			return nil
		case failure(j.Kind, part{j.res.Reply, j.res.Err}) != nil:
			parts[p].reply = encode(resp.NullArray(), proto)
		default:
			parts[p].reply = j.res.Reply
		}
	}
	if got := x.merge(proto, parts); !isNull(got) {
		return got
	}
	return nil
}

// maxInTurn bounds the answers that readInTurn keeps, as a shard bounds those of one call.
const maxInTurn = 16 << 20

// readInTurn reads once from the parts of a capped x, one after another. Each part may use
// the rest of the caps, and reading ends when nothing is left. So no entry is delivered
// that the reply has no room for. For example, with MAXCOUNT 10 and 7 entries from the
// first part, the second part is asked for 3. Reading also ends once the answers have maxInTurn
// bytes; the client reads the other keys with its next call.
func (x *xread) readInTurn(end int64, waited bool) []byte {
	kind := kindOf(x.cmd)
	if kind == call.Read && !waited {
		// As on one shard, a key that is no stream is refused even if the reply ends before it.
		if reply := x.checkTypes(len(x.Keys)-1, end); reply != nil {
			return reply
		}
	}
	var parts []part
	entries, size, kept := int64(0), int64(0), 0
	for p := range x.parts {
		left, ok := x.After(entries, size)
		if !ok {
			break
		}
		rest := *x
		rest.Read = left
		j, reply := rest.readPart(p, end)
		if reply != nil {
			if entries > 0 && len(reply) > 0 && !mayHaveRun(j.res.Err) {
				break // what the parts before have delivered must reach the client
			}
			return reply
		}
		v, _, err := resp.ParseValue(j.res.Reply)
		if err != nil {
			return errorReply(textInternal)
		}
		n, b := stream.ReadTaken(v)
		entries, size = entries+n, size+b
		parts = append(parts, part{reply: j.res.Reply})
		if kept += len(j.res.Reply); kept > maxInTurn {
			break
		}
	}
	return x.merge(x.q.proto, parts)
}

// keysOf returns the keys at some positions.
func (x *xread) keysOf(at []int) [][]byte {
	keys := make([][]byte, len(at))
	for k, i := range at {
		keys[k] = x.Keys[i]
	}
	return keys
}
