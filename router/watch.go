package router

import (
	"bytes"
	"slices"

	"millrace/call"
	"millrace/internal/format/op"
	"millrace/internal/service/fanout"
	"millrace/internal/state"
	"millrace/resp"
)

// maxWatchedBytes bounds the names of watched keys. They share a call with the commands of the transaction.
const maxWatchedBytes = 1 << 20

// textWatched refuses a WATCH of more keys or bytes than Limits.Watched allows.
const textWatched = "ERR More keys are watched than allowed"

// WATCH key [key …]. No node keeps a list of watchers: EXEC carries the keys and their modification numbers
// into its record, where they are compared.
func runWatch(c *conn, q *request, argv [][]byte) {
	if c.session.tx != nil {
		c.refuse(q, "ERR WATCH inside MULTI is not allowed")
		return
	}
	shard, err := c.r.oneSlot(argv[1:])
	if err != nil {
		c.fail(q, err)
		return
	}
	// It runs alone, so that every command before it is done, and none after it.
	c.serially(q, func() ([]byte, error) { return c.watch(q, shard, argv[1:]) })
}

// watch reads the modification numbers of keys, in the writer. A key that is watched
// already keeps its older number, so that a change in between still counts.
func (c *conn) watch(q *request, shard uint32, keys [][]byte) ([]byte, error) {
	var added [][]byte
	size := 0
	for _, w := range c.session.watched {
		size += len(w.Key)
	}
	for _, key := range keys {
		if !slices.ContainsFunc(c.session.watched, func(w op.Watch) bool { return bytes.Equal(w.Key, key) }) {
			added = append(added, key)
			size += len(key)
		}
	}
	switch {
	case len(added) == 0:
		return q.ok(nil)
	case len(c.session.watched)+len(added) > c.r.lim.Watched || size > min(maxWatchedBytes, c.r.lim.MultiBytes):
		return nil, fanout.Refusal(textWatched)
	}
	r, err := q.do(forever, newCall(shard, call.Read, op.Modified(added)))
	if err != nil {
		return nil, err
	}
	numbers, err := r[0].array(len(added))
	if err != nil {
		return nil, err
	}
	for i, key := range added {
		// The words of a command share their memory, and one of them would keep all.
		c.session.watched = append(c.session.watched, op.Watch{Key: bytes.Clone(key), Number: numbers[i].Int})
	}
	c.session.noteKept()
	return q.ok(nil)
}

// UNWATCH
func runUnwatch(c *conn, q *request, _ [][]byte) {
	if !q.inExec {
		c.session.watched = nil
		c.session.noteKept()
	}
	c.answer(q, resp.OK)
}

// execWatched runs an EXEC that depends on watched keys, in the writer. The commands that
// need no shard run only after the shard has found no key changed. If all commands read,
// so does the guard: it compares the numbers on the view that the commands read.
func (c *conn) execWatched(q *request, queue []queued, watched []op.Watch) ([]byte, error) {
	guard := op.Watched(watched)
	guardCmd, _ := state.Lookup(guard)
	cmds := append(make([]queued, 0, 1+len(queue)), queued{cmd: &guardCmd.Command, argv: guard})
	sent := make([]bool, len(queue))
	for i, it := range queue {
		if sent[i] = it.refusal() == nil && it.forShard(); sent[i] {
			cmds = append(cmds, it)
		}
	}
	raw, err := q.execOnShards(cmds)
	switch {
	case err != nil:
		return nil, err
	case isNull(raw[0]):
		return encode(resp.NullArray(), q.proto), nil
	}
	local := make([][]byte, len(queue))
	size := 0
	for i, it := range queue {
		c.r.stats.executed(it.cmd)
		if sent[i] {
			continue
		}
		local[i] = c.runLocally(q, it)
		if size += len(local[i]); size > c.r.outputHard() {
			return nil, q.tooLarge()
		}
	}
	return splice(local, raw[1:]), nil
}
