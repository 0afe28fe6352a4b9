package router

import (
	"bytes"
	"cmp"
	"slices"

	"millrace/call"
	"millrace/kv"
	"millrace/stream"
)

// A shard may be split while commands are on their way to it. From then on it refuses everything with
// call.ErrMoved, and a moment later the cluster map has two heirs in its place. The commands go on to the
// heirs in the order in which the client has sent them:
//
//   - The lane to the old shard waits until all its calls are answered. Then its jobs leave for the
//     lanes of the heirs.
//   - The reader may know the new map earlier, and queue further jobs in the lanes of the heirs. These
//     lanes are held until the old one is empty. The jobs that come from there take their places by the
//     number that each job got when it was read.
//
// A command whose keys are on both heirs is not moved. Its client is told that it was not done, unless the
// writer can begin it anew.

// gone reports whether a shard was split and the newest map has its heirs. The map does not have the meta
// group, which is never split.
func (r *Router) gone(shard uint32) bool {
	_, ok := r.topology().Shard(shard)
	return !ok && shard != metaShard
}

// home returns the shard that has all keys of the commands of one call. ok is false if there is none.
func home(t Topology, cmds [][][]byte) (shard uint32, ok bool) {
	for _, argv := range cmds {
		cmd, _ := stream.Lookup(argv)
		if cmd == nil {
			return 0, false
		}
		if cmd.Name == "scan" { // it has no key, but its cursor has a slot
			if slot, ok := stream.ScanSlot(argv[1]); ok {
				return t.ShardOf(slot)
			}
		}
		for _, k := range cmd.KeyIndexes(argv) {
			s, found := t.ShardOf(kv.Slot(argv[k]))
			if !found || ok && s != shard {
				return 0, false
			}
			shard, ok = s, true
		}
	}
	return shard, ok
}

// move sends e to the heir of its shard that has its keys, or ends it.
func (es *errands) move(e *errand) {
	shard, ok := home(e.r.topology(), e.cmds)
	if !ok {
		es.finish(e, call.Result{Err: call.ErrMoved})
		return
	}
	e.route = route{r: e.r, shard: shard}
	es.start(e)
}

// laneTo returns the lane to a shard. c.pipe.mu is held.
func (c *conn) laneTo(shard uint32) *lane {
	l := c.pipe.lanes[shard]
	if l != nil {
		return l
	}
	l = newLane(c, shard)
	for _, old := range c.pipe.lanes {
		if !old.empty() && c.r.gone(old.shard) {
			old.heirs = append(old.heirs, l)
			l.held++
			old.flag() // it may have waited for the client; see choked
		}
	}
	c.pipe.lanes[shard] = l
	return l
}

// empty reports whether no job of l waits for an answer.
func (l *lane) empty() bool { return len(l.queue)+len(l.refused)+l.writes+l.reads == 0 }

// leave moves the queued jobs to the lanes of the heirs. No call of l is on its way.
func (l *lane) leave() {
	t := l.c.r.topology()
	queue := l.queue
	l.queue, l.state, l.follower, l.left = nil, laneOpen, nil, true
	for _, j := range queue {
		shard, ok := home(t, j.cmds)
		if !ok {
			l.finish(j, call.Result{Err: call.ErrMoved})
			continue
		}
		l.c.laneTo(shard).inherit(j)
	}
	l.release()
}

// inherit puts j, which has left the lane of a shard that was split, into the queue in the order in which the
// client has sent the jobs. Nothing was sent in l yet.
func (l *lane) inherit(j *job) {
	i, _ := slices.BinarySearchFunc(l.queue, j.seq, func(o *job, seq uint64) int { return cmp.Compare(o.seq, seq) })
	l.queue = slices.Insert(l.queue, i, j)
	j.lane, j.shard = l, l.shard
	l.flag()
}

// release lets the lanes of the heirs go ahead once l is empty.
func (l *lane) release() {
	if len(l.heirs) == 0 || !l.empty() {
		return
	}
	for _, heir := range l.heirs {
		heir.held--
		heir.flag()
	}
	l.heirs = nil
}

// maxPlacings bounds how often an XREAD is begun anew because its shards were split.
const maxPlacings = 16

// placed runs an XREAD or XREADGROUP in the writer. If a shard was split into two that both have keys of it,
// the keys are divided again.
func (c *conn) placed(x *xread, run func() []byte) []byte {
	for n := 1; ; n++ {
		reply := run()
		if n == maxPlacings || !bytes.Equal(reply, errorReply(textMoved)) {
			return reply
		}
		x.parts = nil
		if refusal := x.place(c.r); refusal != "" {
			return errorReply(refusal)
		}
	}
}
