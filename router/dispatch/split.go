package dispatch

import "millrace/internal/protocol/call"

// A shard may be split while jobs are on their way to it. From then on it refuses everything with
// call.ErrMoved, and a moment later the cluster map has two child shards in its place. The jobs go on
// to the children in the order in which they were added:
//
//   - The lane to the parent waits until all its calls are answered. Then its jobs leave for the
//     lanes of the children.
//   - The caller may know the new map earlier, and add further jobs for the children. Their
//     lanes are held until the parent's lane is empty. The jobs that come from there take their
//     places by seq.
//
// A job with keys on both children ends with call.ErrMoved.

// holdBehindParents holds a new lane until the lanes to all split shards are empty.
func (l *lane) holdBehindParents() {
	for _, parent := range l.p.lanes {
		if !parent.empty() && l.p.d.cfg.WasSplit(parent.shard) {
			parent.children = append(parent.children, l)
			l.held++
			parent.flagAndWake() // it may have been paused
		}
	}
}

// leave moves the queued jobs to the child shards. No call of l is in flight, and none was sent
// in the lanes of the children. A solo lane goes along with its job.
func (l *lane) leave() {
	queue := l.queue
	l.queue, l.left = nil, true
	for _, j := range queue {
		shard, ok := l.p.d.cfg.Locate(j.Cmds)
		switch {
		case !ok, j.asksFor() != nil: // a child knows nothing of the request IDs of its parent
			j.Owner.Complete(call.Result{Err: call.ErrMoved})
			continue
		case l.solo:
			l.shard, l.node, l.term, l.hops = shard, "", 0, 0
		default:
			j.lane = l.p.laneTo(shard)
		}
		j.lane.queue = insert(j.lane.queue, j)
		j.lane.flagAndWake()
	}
	l.releaseChildren()
}

// releaseChildren lets the lanes of the child shards go ahead once l is empty.
func (l *lane) releaseChildren() {
	if len(l.children) == 0 || !l.empty() {
		return
	}
	for _, child := range l.children {
		child.held--
		child.flagAndWake()
	}
	l.children = nil
}
