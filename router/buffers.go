package router

import "millrace/internal/base/replybuf"

// The reply to a read may be in a buffer that is reused for other clients. Each request holds the buffer of its reply,
// and the only place that releases a hold is writer.send, after the reply was written. Every other path drops the hold without
// releasing it: a reply that is joined, redirected, traced or put into the outbox, and that of a client who has left.

// WantsBuffer implements dispatch.Holder. It reports whether only the writer gets to see the reply of j.
func (j *job) WantsBuffer() bool {
	q := j.req
	return j.pipelined && q.join == nil && q.retry == nil && q.span == nil && !q.withNext
}

// Hold implements dispatch.Holder.
func (j *job) Hold(b *replybuf.Buffer) {
	q, p := j.req, j.req.c.pipe
	if p.dead || !q.done || !j.WantsBuffer() {
		return
	}
	if p.buffers == nil {
		p.buffers = make(map[*request]*replybuf.Buffer)
	}
	p.buffers[q] = b
}

// takeBuffers appends the holds of requests that have left the list to held. p.mu is held.
func (p *pipeline) takeBuffers(held []*replybuf.Buffer, done []*request) []*replybuf.Buffer {
	for _, q := range done {
		if b := p.buffers[q]; b != nil {
			held = append(held, b)
			delete(p.buffers, q)
		}
	}
	return held
}
