package router

import (
	"bytes"
	"errors"
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
)

// change gives the root name a change, and drives it to its end. It runs in the writer.
func (q *request) change(name []byte, words [][]byte) (resp.Value, error) {
	cluster := requestCluster{q, forever}
	v, err := fanout.Ask(cluster, name, call.Write, op.XChange(name, words))
	if err != nil {
		return v, err
	}
	return courier.Finish(cluster, v)
}

// runChange returns the reply to a change. While another one is under way the error is a redirect, so the request is repeated.
func (q *request) runChange(name []byte, words [][]byte) ([]byte, error) {
	v, err := q.change(name, words)
	return encode(v, q.proto), errorOf(call.Write, err)
}

// namesPartitioned reports whether one of the keys is believed to be a partitioned stream.
func (c *conn) namesPartitioned(keys [][]byte) bool {
	return c.routes.view != nil && slices.ContainsFunc(keys, func(key []byte) bool { return c.layoutOf(key) != nil })
}

// deleteRest returns request.again for the DEL q, whose round has calls. It repeats only the calls that a root has refused.
func deleteRest(q *request, calls []fanout.Call) func(*request) {
	return func(fresh *request) {
		var rest []fanout.Call
		for i, j := range q.round.all {
			if redirectIn(j.err()) != nil {
				rest, j.res.Reply = append(rest, calls[i]), encode(resp.Int(0), q.proto)
			}
		}
		sum, err := q.round.sum()
		if err != nil {
			q.c.fail(fresh, fanout.AfterChanges(sum > 0, err))
			return
		}
		q.c.serially(fresh, func() ([]byte, error) { return fresh.sumInSteps(rest, sum) })
	}
}

// deleteRefused does the work of those jobs of a DEL that a root has refused, and replaces their results.
func (q *request) deleteRefused(r round) {
	for _, j := range r.all {
		if redirect := redirectIn(j.err()); redirect != nil {
			n, err := q.deleteAmong(j.Cmds[0], redirect.Layout.Name)
			j.res = result{Err: fanout.AfterChanges(n > 0 || errors.Is(err, call.ErrInDoubt), err)}
			if err == nil {
				j.res.Reply = encode(resp.Int(n), q.proto)
			}
		}
	}
}

// deleteAmong runs a DEL whose keys are on one shard, and which the partitioned stream root has refused. It deletes
// that stream by a change and sends the other keys again, until no root is left among them.
func (q *request) deleteAmong(argv [][]byte, root []byte) (deleted int64, err error) {
	r := q.c.r
	until := r.now() + int64(r.lim.Patience)
	for tries := 0; ; tries++ {
		v, err := q.change(root, [][]byte{[]byte("DEL")})
		switch {
		case err == nil:
			r.layouts.learn(root, nil)
			keys := slices.DeleteFunc(slices.Clone(argv[1:]), func(key []byte) bool { return bytes.Equal(key, root) })
			if deleted, argv = deleted+v.Int, append(argv[:1:1], keys...); len(keys) == 0 {
				return deleted, nil
			}
			tries, until = 0, r.now()+int64(r.lim.Patience)
		case redirectIn(err) == nil:
			return deleted, err
		case r.now() >= until || !q.c.pipe.sleep(changePause(tries), nil):
			return deleted, errChanging
		}
		v, err = fanout.Ask(requestCluster{q, forever}, argv[1], call.Write, argv)
		redirect := redirectIn(err)
		if redirect == nil {
			return deleted + v.Int, err
		}
		root = redirect.Layout.Name
	}
}
