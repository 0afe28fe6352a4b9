package router

import (
	"cmp"
	"errors"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/stream/protocol"
)

// An XREADGROUP over several shards reads from all of them at once, if their answers are sure to fit into memory together. An
// answer has up to 1 MiB and one more entry, which may be large. So beyond a few shards, it first asks each how much it may
// deliver. If that is too much, it reads in waves, and ends once its reply is full. For example, each of 16 shards has an entry
// of 8 MiB, and there is room for 48: the first wave reads five shards, and the next call begins with others.

// deliverInWaves reads once from the parts of an XREADGROUP whose groups were checked.
//
// If some shards have not done the command, the reply has the entries that the others have delivered,
// because nobody would get them otherwise. A shard in doubt makes the whole command fail.
func (x *xread) deliverInWaves(end int64) ([]byte, error) {
	weights, err := x.weights(end)
	if err != nil {
		return nil, err
	}
	replies := slices.Repeat([][]byte{x.null()}, len(x.parts))
	rest, gathered := x.newTurns(len(x.parts), end).order, 0
	var failure error
	for len(rest) > 0 {
		wave := firstWave(rest, weights, x.q.c.pipe.deliveryRoom()-gathered)
		r, err := x.q.do(end, newCalls(call.Write, len(wave), func(i int) (uint32, [][]byte) {
			return x.parts[wave[i]].shard, x.sub(wave[i], false)
		})...)
		if r == nil {
			return nil, err
		}
		for i, j := range r.all {
			x.noteFailure(j.err())
			if replyLost(j.err()) {
				return nil, err
			}
			if j.err() == nil && !encoded.IsNull(j.res.Reply) {
				replies[wave[i]] = j.res.Reply
				gathered += len(j.res.Reply)
			}
		}
		failure = cmp.Or(failure, err)
		rest = rest[len(wave):]
		isFull := gathered >= min(x.room, x.q.c.pipe.deliveryRoom()/2)
		isRisky := failure != nil || x.r.now() >= end // a further wave could end in doubt, and lose these entries
		if isFull || gathered > 0 && isRisky {
			break
		}
	}
	if gathered == 0 && failure != nil {
		return nil, failure
	}
	return x.merge(len(replies), func(p int) ([]byte, error) { return replies[p], nil })
}

// firstWave returns the first of some parts whose weights fit into room together, and at least one.
func firstWave(parts, weights []int, room int) []int {
	for n, p := range parts {
		if room -= weights[p]; room < 0 && n > 0 {
			return parts[:n]
		}
	}
	return parts
}

// weights returns the most bytes that each part is expected to answer. Shards below level.RepliesFit cannot tell, and
// are assumed to have no large entries, because to assume the worst would slow all consumers down.
func (x *xread) weights(end int64) ([]int, error) {
	if x.r.activeLevel() < level.RepliesFit {
		return slices.Repeat([]int{protocol.MaxReadGroupBytes}, len(x.parts)), nil
	}
	worst := protocol.MaxReadGroupBytes + x.r.activeSizes().CommandBytes
	weights := slices.Repeat([]int{worst}, len(x.parts))
	if worst*len(x.parts) <= x.q.c.pipe.deliveryRoom() || len(x.parts) == 1 {
		return weights, nil
	}
	weigh := *x
	weigh.name = op.NameXWeigh
	r, err := x.q.do(end, weigh.calls(call.Read, false)...)
	if _, refused := errors.AsType[fanout.Refusal](err); r == nil || err != nil && !refused {
		return nil, err
	}
	for p, j := range r.all {
		if n, err := j.integer(); err == nil && n >= 0 { // the read itself meets the same refusal
			weights[p] = int(n)
		}
	}
	return weights, nil
}
