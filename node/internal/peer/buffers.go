package peer

import (
	"millrace/internal/base/replybuf"
	"millrace/internal/base/sizes"
	"millrace/internal/protocol/call"
)

// Under load, a connection needs a buffer of some hundred KiB for almost each write. A new one costs more than the copy into
// it, because it is cleared and its pages may have to be mapped. So frames lie in the reused buffers of package replybuf.
// A large reply is not even copied:
//
//  1. The shard makes it in a Buffer, and gives that to the call's [incomingTag].
//  2. The head of the frame is written before the reply, and the Buffer joins the send queue.
//  3. The queue releases the Buffer once it is written.
//  4. The other node reads the frame into a Buffer of its own, and gives that to its call's Taker if the reply is complete.
//
// When a connection breaks, its buffers are left to the garbage collector, because a write may still be under way.

// A frameBuffer is whole frames in reused memory. The zero value has neither.
type frameBuffer struct {
	frames []byte
	memory *replybuf.Buffer // nobody else holds it
}

// newFrameBuffer returns an empty frameBuffer with room for n bytes.
func newFrameBuffer(n int) frameBuffer {
	memory := replybuf.Get(n)
	return frameBuffer{memory.Empty(), memory}
}

// release lets others reuse the memory. Nothing may use the frames any more.
func (b frameBuffer) release() {
	if b.memory != nil {
		b.memory.Release()
	}
}

// encodeAlone returns f in a buffer of its own.
func (f *outFrame) encodeAlone() frameBuffer {
	b := newFrameBuffer(frameSize + f.size)
	b.frames = f.encode(b.frames)
	return b
}

// incomingTag is the Tag of a call from another node.
type incomingTag struct {
	runTimes
	reply *replybuf.Buffer // nil unless the shard has made the reply in one
}

// Take implements replybuf.Taker.
func (t *incomingTag) Take(b *replybuf.Buffer) { t.reply = b }

// frameInPlace makes the frame of a large reply to c where the reply lies, and passes the hold on its Buffer to the result.
// The length and the request number are left to sendEncoded. It returns the zero value if the reply has to be copied.
func (t *incomingTag) frameInPlace(c *call.Call, res *call.Result) frameBuffer {
	if t.reply == nil || res.Err != nil || len(res.Reply) <= sizes.Large {
		return frameBuffer{}
	}
	bare := &call.Result{Ends: res.Ends}
	f := t.prefix(replyFrame(c.Shard, 0, bare), bare)
	head := f.encode(make([]byte, 0, replybuf.FrameBytes))
	frame, ok := t.reply.Widen(res.Reply, len(head))
	if !ok {
		return frameBuffer{}
	}
	copy(frame, head)
	b := frameBuffer{frame, t.reply}
	t.reply = nil
	return b
}

// releaseReply ends the hold on a reply that was copied or dropped.
func (t *incomingTag) releaseReply() {
	if t.reply != nil {
		t.reply.Release()
		t.reply = nil
	}
}

// own gives f an empty payload of its own, with a capacity of exactly n bytes. Only a reply gets reused memory, because
// nobody can tell when the words of a call or the records of an AppendEntries are no longer used.
func (f *frame) own(n int) {
	f.owned = true
	if f.typ != typeCall|answer {
		f.payload = make([]byte, 0, n)
		return
	}
	f.memory = replybuf.Get(n)
	f.payload = f.memory.Empty()[:0:n]
}
