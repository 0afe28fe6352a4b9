package router

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
)

// An XREAD or XREADGROUP that needs more than one round of calls is a serial request. The methods
// of this file are its rounds, and run in the writer. None of them blocks.

// maxPlacings bounds how often a read is begun anew because its shards were split.
const maxPlacings = 16

// placed returns the reply of run. If a shard was split into two that both have keys of x, the keys
// are divided again, and run is repeated.
func (x *xread) placed(run func() ([]byte, error)) ([]byte, error) {
	for {
		reply, err := run()
		if !errors.Is(err, call.ErrMoved) {
			return reply, err
		}
		if x.placings++; x.placings == maxPlacings {
			return nil, err
		}
		x.parts = nil
		if err := x.place(); err != nil {
			return nil, err
		}
	}
}

// pin replaces each ID "$" of an XREAD by the present last ID of its stream, so that the
// call reads the entries added after this moment, also when it moves to another leader.
// It leaves an XREADGROUP alone, which is
// refused later because "$" is no ID there.
func (x *xread) pin(end int64) error {
	if x.Grouped {
		return nil
	}
	var calls []fanout.Call
	var at [][]int
	for _, part := range x.parts {
		var which []int
		for _, i := range part.at {
			if bytes.Equal(x.IDs[i], dollar) {
				which = append(which, i)
			}
		}
		if len(which) > 0 {
			at, calls = append(at, which), append(calls, newCall(part.shard, call.Read, op.XLastID(x.keysOf(which))))
		}
	}
	if len(calls) == 0 {
		return nil
	}
	r, err := x.q.do(end, calls...)
	if err != nil {
		return err
	}
	ids := slices.Clone(x.IDs)
	for n, j := range r.all {
		last, err := j.array(len(at[n]))
		if err != nil {
			return err
		}
		for k, i := range at[n] {
			ids[i] = last[k].Str
		}
	}
	x.IDs = ids
	return nil
}

var dollar = []byte("$")

// checkGroups asks all shards of an XREADGROUP for key and group, and checks the IDs. As
// in Redis, no entry of any key is delivered unless all arguments are right. It returns
// the first refusal in the order of the arguments, or else the result of withholdLast.
func (x *xread) checkGroups(end int64) (lastMayBeDue bool, err error) {
	r, err := x.q.do(end, newCalls(call.Read, len(x.parts), func(p int) (uint32, [][]byte) {
		return x.parts[p].shard, op.XGroupCheck(x.Group, x.keysOf(x.parts[p].at))
	})...)
	if err != nil {
		return false, err
	}
	refusals := make([]*resp.Value, len(x.Keys))
	outlooks := make([][]resp.Value, len(x.parts))
	for p, j := range r.all {
		answers, err := j.array(len(x.parts[p].at))
		if err != nil {
			return false, err
		}
		outlooks[p] = answers
		for k, i := range x.parts[p].at {
			if answers[k].IsErr() {
				refusals[i] = &answers[k]
			}
		}
	}
	for i, refusal := range refusals {
		if refusal = cmp.Or(refusal, protocol.ReadIDRefusal(x.IDs[i], true)); refusal != nil {
			return false, fanout.Refusal(refusal.Str)
		}
	}
	return x.withholdLast(outlooks), nil
}

// checkTypes asks the shards whether each key up to position last is a stream or does not
// exist. It returns the refusal if a key holds another type, otherwise nil.
func (x *xread) checkTypes(last int, end int64) error {
	var calls []fanout.Call
	for _, part := range x.parts {
		if n, _ := slices.BinarySearch(part.at, last+1); n > 0 {
			calls = append(calls, newCall(part.shard, call.Read, op.XLastID(x.keysOf(part.at[:n]))))
		}
	}
	_, err := x.q.do(end, calls...)
	return err
}

// readAll reads once from all shards of x without blocking, in the writer.
func (x *xread) readAll(end int64, waited bool) ([]byte, error) {
	kind := kindOf(x.cmd)
	inTurn := x.Capped()
	if kind == call.Write {
		lastMayBeDue, err := x.checkGroups(end)
		if err != nil {
			return nil, err
		}
		inTurn = inTurn || lastMayBeDue
	}
	if kind == call.Read && waited {
		on := *x
		on.name = op.NameXReadOn // an XREAD that has waited
		x = &on
	}
	if inTurn {
		return x.readInTurn(end, waited)
	}
	if kind == call.Write {
		return x.deliverInWaves(end)
	}
	r, err := x.q.do(end, x.calls(kind, false)...)
	if err != nil {
		return nil, err
	}
	return x.merge(len(r), func(p int) ([]byte, error) { return r[p].res.Reply, nil })
}

// readInTurn reads once from the parts of x, one after another.
func (x *xread) readInTurn(end int64, waited bool) ([]byte, error) {
	kind := kindOf(x.cmd)
	if kind == call.Read && !waited {
		// As on one shard, a key that is no stream is refused even if the reply ends before it.
		if err := x.checkTypes(len(x.Keys)-1, end); err != nil {
			return nil, err
		}
	}
	replies := slices.Repeat([][]byte{x.null()}, len(x.parts))
	turns := x.newTurns(len(x.parts), end)
	if p := x.owingPart(); p >= 0 {
		turns.beginWith(p)
	}
	var failure error
	for p, a := range turns.all {
		rest := *x
		rest.Read = a
		rest.room = turns.room()
		reply, err := rest.readPart(p, end)
		if errors.Is(err, errGone) || replyLost(err) {
			return nil, err
		}
		if err != nil {
			x.noteFailure(err)
			failure = cmp.Or(failure, err)
			if x.Capped() || x.reviews() {
				break
			}
			continue
		}
		if err := turns.add(reply, nil); err != nil {
			return nil, err
		}
		replies[p] = reply
	}
	if failure != nil && turns.entries == 0 { // otherwise the delivered entries must reach the client
		return nil, failure
	}
	return x.merge(len(replies), func(p int) ([]byte, error) { return replies[p], nil })
}

// keysOf returns the keys at some positions.
func (x *xread) keysOf(at []int) [][]byte {
	keys := make([][]byte, len(at))
	for k, i := range at {
		keys[k] = x.Keys[i]
	}
	return keys
}
