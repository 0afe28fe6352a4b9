package router

import (
	"bytes"

	"millrace/internal/base/replybuf"
	"millrace/internal/protocol/call"
)

// The reply to a read may be in a buffer that is reused for other clients. A request holds the buffer of its reply until
// writer.send has written it. A read of several shards also holds the buffers of their pages, until it has copied them into its reply.
// Every other path drops its holds without releasing them: a reply that is redirected, traced or put into the outbox,
// and that of a client who has left.

// leastReused is the size of the smallest reply that concat makes in a buffer. Smaller ones are cheaper to allocate.
const leastReused = 4 << 10

// WantsBuffer implements dispatch.Holder. It reports whether nothing refers to the answer to j once its request is answered.
// For example, that is not so for a layout, which the node keeps.
func (j *job) WantsBuffer() bool {
	switch q := j.req; {
	case q.retry != nil, q.span != nil, q.withNext:
		return false
	case j.pipelined && q.join == nil:
		return true
	case j.Kind == call.Block:
		return endsOwnReply(q.cmd) // and so it is no pop
	case j.Kind != call.Read || !q.readsEntries():
		return false
	}
	cmd := openEnvelopes(j.Cmds[0]).cmd
	return isXRead(j.Cmds[0]) || cmd != nil && cmd.Name == "_xpage"
}

// readsEntries reports whether q is an XREAD, XRANGE or XREVRANGE with a reply of its own.
func (q *request) readsEntries() bool {
	if q.cmd == nil || q.inExec {
		return false
	}
	return q.cmd.Name == "xread" || q.cmd.Name == "xrange" || q.cmd.Name == "xrevrange"
}

// Hold implements dispatch.Holder. An answer that was cut is not held, because only its rest counts as the client's memory.
func (j *job) Hold(b *replybuf.Buffer) {
	isLate := !j.pipelined && j.req.done
	mayNameLayout := bytes.HasPrefix(j.res.Reply, []byte("-"))
	if !isLate && !j.cut && !mayNameLayout && j.WantsBuffer() {
		j.req.c.pipe.hold(j.req, b)
	}
}

// hold adds a hold of q, whose holds the writer has yet to take. p.mu is held.
func (p *pipeline) hold(q *request, b *replybuf.Buffer) {
	if p.dead {
		return
	}
	if p.buffers == nil {
		p.buffers = make(map[*request][]*replybuf.Buffer)
	}
	p.buffers[q] = append(p.buffers[q], b)
}

// concat returns a copy of head and pieces, which is valid until q is answered. It runs in the writer.
func (q *request) concat(head []byte, pieces [][]byte) (reply []byte) {
	if size := len(head) + words(pieces); size < leastReused || q.span != nil || !q.readsEntries() {
		reply = make([]byte, 0, size)
	} else {
		b := replybuf.Get(size)
		q.c.pipe.locked(func() { q.c.pipe.hold(q, b) })
		reply = b.Empty()
	}
	reply = append(reply, head...)
	for _, piece := range pieces {
		reply = append(reply, piece...)
	}
	return reply
}

// takeBuffer appends the last hold of q, which has left the list with that reply, to held. Its other holds end here, because
// only the reply counts as the memory of a slow client. p.mu is held.
func (p *pipeline) takeBuffer(held []*replybuf.Buffer, q *request, reply []byte) []*replybuf.Buffer {
	all := p.buffers[q]
	if len(all) == 0 {
		return held
	}
	delete(p.buffers, q)
	pages, last := all[:len(all)-1], all[len(all)-1]
	if _, hasReply := last.Widen(reply, 0); hasReply { // otherwise the reply may lie in a page
		for _, b := range pages {
			b.Release()
		}
	}
	return append(held, last)
}
