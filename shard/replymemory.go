package shard

import (
	"millrace/internal/base/replybuf"
	"millrace/internal/protocol/call"
)

// replyMemory keeps the Buffer of a reply until its call is answered. The sender must not get the Buffer earlier, because
// another goroutine may end the call meanwhile. The zero value stands for a reply that is in no Buffer.
type replyMemory struct{ buf *replybuf.Buffer }

// Take implements replybuf.Taker.
func (m *replyMemory) Take(b *replybuf.Buffer) { m.buf = b }

// passTo gives the Buffer to the sender of c, if that wants it. The caller answers c next, and keeps no reference to the reply.
func (m replyMemory) passTo(c *call.Call) {
	if taker, ok := c.Tag.(replybuf.Taker); ok && m.buf != nil {
		taker.Take(m.buf)
	}
}
