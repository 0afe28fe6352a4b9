package router

import (
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
)

// runSum runs DEL, UNLINK, EXISTS or TOUCH. Each shard counts its own keys, and the sum is
// the reply. Only one key is atomic. If a shard fails, the other shards have done their
// parts, and the reply is the error of the first failed shard in the order of the keys.
func runSum(c *conn, q *request, argv [][]byte) {
	calls, _, err := c.r.split(kindOf(q.cmd), argv)
	switch {
	case err != nil:
		c.fail(q, err)
	case len(argv)-1 > c.r.lim.StepKeys || q.writes() && c.namesPartitioned(argv[1:]):
		c.serially(q, func() ([]byte, error) { return q.sumInSteps(calls, 0) })
	case len(calls) == 1:
		c.single(q, calls[0].Shard, kindOf(q.cmd), argv)
	default:
		if q.writes() {
			q.again = deleteRest(q, calls)
		}
		c.send(q, joinSum, calls...)
	}
}

// runMGet runs MGET, whose reply is an array with an element for each key, in the order of
// the keys. Only one key is atomic.
func runMGet(c *conn, q *request, argv [][]byte) {
	calls, of, err := c.r.split(call.Read, argv)
	switch {
	case err != nil:
		c.fail(q, err)
	case len(calls) == 1:
		c.single(q, calls[0].Shard, call.Read, argv)
	case len(argv)-1 > c.r.lim.FanOut:
		c.fail(q, errWide(c.r.lim.FanOut))
	default:
		c.send(q, func(_ *request, r round) ([]byte, error) { return joinInOrder(r, of) }, calls...)
	}
}

// split makes one call for each shard, with its keys of argv, all of whose arguments are keys.
// Element i of the result of is the index of the call with key i. For example,
// with a and c on one shard, MGET a b c becomes the calls MGET a c and MGET b, and of is
// 0, 1, 0.
func (r *Router) split(kind call.Kind, argv [][]byte) (calls []fanout.Call, of []int, err error) {
	at := make(map[uint32]int)
	of = make([]int, 0, len(argv)-1)
	for _, key := range argv[1:] {
		shard, err := r.locate(key)
		if err != nil {
			return nil, nil, err
		}
		i, ok := at[shard]
		if !ok {
			i, at[shard] = len(calls), len(calls)
			calls = append(calls, newCall(shard, kind, argv[:1:1]))
		}
		calls[i].Cmds[0] = append(calls[i].Cmds[0], key)
		of = append(of, i)
	}
	return calls, of, nil
}

// DBSIZE is the sum over all shards that the connection sees.
func runDBSize(c *conn, q *request, _ [][]byte) { c.readSeen(q, op.DBSize(), joinSum) }

// readSeen sends a read to all shards that the connection sees.
func (c *conn) readSeen(q *request, cmd op.Command, join joinFunc) {
	calls, err := c.scope.seenShards(cmd)
	if err != nil {
		c.fail(q, err)
		return
	}
	c.send(q, join, calls...)
}

// joinSum answers the sum of the numbers.
func joinSum(q *request, r round) ([]byte, error) {
	sum, err := r.sum()
	return q.count(sum, fanout.AfterChanges(q.writes() && sum > 0, err))
}

// joinOK answers OK to a write that all shards have done.
func joinOK(q *request, r round) ([]byte, error) {
	return q.ok(fanout.AfterChanges(r.anyDone(), r.err()))
}

// joinLists makes one array of the arrays.
func joinLists(_ *request, r round) ([]byte, error) {
	var all [][]byte
	for _, j := range r.all {
		raw, err := j.elements()
		if err != nil {
			return nil, err
		}
		all = append(all, raw...)
	}
	return encoded.Array(all), nil
}

// joinInOrder makes one array from the elements of the arrays. Element i comes from job of[i].
func joinInOrder(r round, of []int) (_ []byte, err error) {
	size := 0
	left := make([][][]byte, len(r))
	for i, j := range r.all {
		if left[i], err = j.elements(); err != nil {
			return nil, err
		}
		size += len(j.res.Reply)
	}
	out := resp.AppendArrayLen(make([]byte, 0, size), len(of))
	for _, i := range of {
		if len(left[i]) == 0 {
			return nil, fanout.ErrShape
		}
		out = append(out, left[i][0]...)
		left[i] = left[i][1:]
	}
	return out, nil
}
