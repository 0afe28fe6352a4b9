package dispatch

import (
	"millrace/internal/base/replybuf"
	"millrace/internal/protocol/call"
)

// A Holder is an Owner that can tell when nobody refers to its reply any more, so that the memory can be reused.
// Its methods are called with the mutex of the Pipeline held.
type Holder interface {
	// WantsBuffer reports whether the owner expects to release the buffer of its reply.
	WantsBuffer() bool
	// Hold follows Complete, and passes on one hold of the buffer that the reply is in. The owner may release it once.
	Hold(b *replybuf.Buffer)
}

// A bufferedRead is the Tag of an attempt whose replies may come in a replybuf.Buffer.
type bufferedRead struct {
	*attempt
	buf *replybuf.Buffer // nil unless the shard has used one
}

// Take implements replybuf.Taker.
func (r *bufferedRead) Take(b *replybuf.Buffer) { r.buf = b }

// wantsBuffer reports whether an attempt asks for a buffer. Of the writes, only the tracked reads of groups do.
func (d *Dispatcher) wantsBuffer(a *attempt) bool {
	j := a.jobs[0]
	if j.Kind != call.Read && j.Kind != call.Block && a.tracked == nil {
		return false
	}
	_, safe := d.cfg.Backend.(replybuf.Carrier)
	h, ok := j.Owner.(Holder)
	return safe && ok && h.WantsBuffer()
}

// holdFor adds a hold of b for a job whose reply is in it. If the owner is no Holder, that hold never ends.
func holdFor(j *Job, b *replybuf.Buffer) {
	b.Hold()
	if h, ok := j.Owner.(Holder); ok {
		h.Hold(b)
	}
}
