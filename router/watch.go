package router

import (
	"bytes"

	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
)

// A watchSet holds the keys that a connection watches. The zero value is empty.
type watchSet struct {
	list  []op.Watch
	names map[string]struct{} // of list
	bytes int                 // of the names
}

// watchBytes is the approximate memory of a watched key without its name, which is kept twice.
const watchBytes = 64

func (w *watchSet) memory() int { return len(w.list)*watchBytes + 2*w.bytes }

// missing returns the keys that are not watched yet, each once. ok is false if the set would exceed lim with them.
func (w *watchSet) missing(keys [][]byte, lim *sizeLimits) (added [][]byte, ok bool) {
	seen, size := make(map[string]bool), w.bytes
	for _, key := range keys {
		if _, watched := w.names[string(key)]; watched || seen[string(key)] {
			continue
		}
		seen[string(key)] = true
		added, size = append(added, key), size+len(key)
		if len(w.list)+len(added) > lim.WatchedKeys || size > lim.WatchedBytes {
			return nil, false
		}
	}
	return added, true
}

// add copies key, because the arguments of a command share their memory, and one of them would keep all.
func (w *watchSet) add(key []byte, number int64) {
	if w.names == nil {
		w.names = make(map[string]struct{})
	}
	w.names[string(key)] = struct{}{}
	w.list = append(w.list, op.Watch{Key: bytes.Clone(key), Number: number})
	w.bytes += len(key)
}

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
	lim := c.r.sizeLimits()
	added, ok := c.session.watched.missing(keys, lim)
	switch {
	case !ok:
		return nil, fanout.Refusal(lim.textWatched())
	case len(added) == 0:
		return q.ok(nil)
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
		c.session.watched.add(key, numbers[i].Int)
	}
	c.session.noteKept()
	return q.ok(nil)
}

// UNWATCH
func runUnwatch(c *conn, q *request, _ [][]byte) {
	if !q.inExec {
		c.session.watched = watchSet{}
		c.session.noteKept()
	}
	c.answer(q, resp.OK)
}
