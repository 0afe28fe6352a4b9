package router

import (
	"bytes"
	"slices"
	"strconv"

	"millrace/call"
	"millrace/resp"
	"millrace/stream"
)

// watchedKey is a name that an EXEC depends on, with its modification number as it was
// at WATCH. No node keeps a list of watchers: EXEC carries the pairs into its record,
// where they are compared.
type watchedKey struct {
	key    []byte
	number int64
}

// maxWatchedBytes bounds the names of watched keys. They share a call with the commands of the transaction.
const maxWatchedBytes = 1 << 20

// textWatched refuses a WATCH of more keys or bytes than Limits.Watched allows.
const textWatched = "ERR More keys are watched than allowed"

// WATCH key [key …]
func runWatch(c *conn, q *request, argv [][]byte) {
	if c.session.tx != nil {
		c.refuse(q, "ERR WATCH inside MULTI is not allowed")
		return
	}
	shard, refusal := c.r.oneSlot(argv[1:])
	if refusal != "" {
		c.refuse(q, refusal)
		return
	}
	// It runs alone, so that every command before it is done, and none after it.
	c.serially(q, func() []byte { return c.watch(q, shard, argv[1:]) })
}

// watch reads the modification numbers of keys, in the writer. A key that is watched
// already keeps its older number, so that a change in between still counts.
func (c *conn) watch(q *request, shard uint32, keys [][]byte) []byte {
	argv := [][]byte{[]byte("_MODIFIED")}
	size := 0
	for _, w := range c.session.watched {
		size += len(w.key)
	}
	for _, key := range keys {
		if !slices.ContainsFunc(c.session.watched, func(w watchedKey) bool { return bytes.Equal(w.key, key) }) {
			argv = append(argv, key)
			size += len(key)
		}
	}
	added := len(argv) - 1
	switch {
	case added == 0:
		return encode(resp.OK, q.proto)
	case len(c.session.watched)+added > c.r.lim.Watched || size > min(maxWatchedBytes, c.r.lim.MultiBytes):
		return errorReply(textWatched)
	}
	j, reply := q.ask(shard, call.Read, argv, forever)
	if reply != nil {
		return reply
	}
	v, _, err := resp.ParseValue(j.res.Reply)
	if err != nil || len(v.Elems) != added {
		return errorReply(textInternal)
	}
	for i, key := range argv[1:] {
		// The words of a command share their memory, and one of them would keep all.
		c.session.watched = append(c.session.watched, watchedKey{bytes.Clone(key), v.Elems[i].Int})
	}
	c.session.noteKept()
	return encode(resp.OK, q.proto)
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
func (c *conn) execWatched(q *request, queue []queued, watched []watchedKey) []byte {
	guard := [][]byte{[]byte("_WATCHED")}
	for _, w := range watched {
		guard = append(guard, w.key, strconv.AppendInt(nil, w.number, 10))
	}
	guardCmd, _ := stream.Lookup(guard)
	cmds := append(make([]queued, 0, 1+len(queue)), queued{cmd: &guardCmd.Command, argv: guard})
	sent := make([]bool, len(queue))
	for i, it := range queue {
		if sent[i] = it.refusal() == nil && it.forShard(); sent[i] {
			cmds = append(cmds, it)
		}
	}
	raw, failed := q.execOnShards(cmds)
	switch {
	case failed != nil:
		return failed
	case isNull(raw[0]):
		return encode(resp.NullArray(), q.proto)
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
			return errorReply(q.tooLarge())
		}
	}
	return splice(local, raw[1:])
}
