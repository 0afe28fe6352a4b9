// Package replybuf reuses the memory of large replies to reads, so that the garbage collector does not have to.
//
// A [Buffer] counts its holders, and is reused once the last one has released it. Releasing is optional: a holder that
// cannot be sure that nobody refers to the bytes keeps its hold, and the garbage collector frees the buffer as usual.
//
// A reply gets a Buffer only if the sender of its call asks for one, with a Tag that is a [Taker].
// Tags do not travel, so replies to other nodes never have one.
package replybuf

import (
	"bytes"
	"sync"
	"sync/atomic"

	"millrace/internal/base/sizes"
	"millrace/resp"
)

// step is the least size of a Buffer, and all sizes are multiples of it. So a Buffer is hardly larger
// than its reply, which counts as the client's memory. Replies above sizes.Burst have no Buffer.
const step = 4 << 10

// pools holds the free buffers of i steps at index i.
var pools [sizes.Burst/step + 1]sync.Pool

// A Buffer is the memory of the replies to one call. Any goroutine may use its methods.
type Buffer struct {
	room  []byte // empty
	holds atomic.Int32
}

// Hold adds a holder. Only a holder may call it.
func (b *Buffer) Hold() { b.holds.Add(1) }

// Release ends one hold. The holder must not refer to the reply any more, because another client's may overwrite it.
func (b *Buffer) Release() {
	switch left := b.holds.Add(-1); {
	case left == 0:
		pools[cap(b.room)/step].Put(b)
	case left < 0:
		panic("replybuf: a buffer was released more often than held")
	}
}

// A Taker is the Tag of a call whose sender wants the reply in a Buffer.
type Taker interface {
	// Take makes the sender the first holder of b. It is called before the call's Done.
	Take(b *Buffer)
}

// A Carrier is a backend that does not refer to a reply after it has called Done. Calls to other backends must have no Taker.
type Carrier interface {
	KeepsNoReplies()
}

// Clone returns a copy of reply for the call with that tag.
func Clone(tag any, reply []byte) []byte {
	if b := give(tag, len(reply)); b != nil {
		return append(b.room, reply...)
	}
	return bytes.Clone(reply)
}

// Encode is resp.Encode for the call with that tag.
func Encode(tag any, v resp.Value, proto int) []byte {
	if v.Kind == resp.KindRaw {
		return v.Str
	}
	n := resp.EncodedSize(&v)
	if b := give(tag, n); b != nil {
		return resp.AppendValue(b.room, v, proto)
	}
	return resp.AppendValue(make([]byte, 0, n), v, proto)
}

// give hands a Buffer for n bytes to tag, and returns it. It returns nil if tag is no Taker, or if no Buffer suits n.
func give(tag any, n int) *Buffer {
	if n < step || n > sizes.Burst {
		return nil
	}
	taker, ok := tag.(Taker)
	if !ok {
		return nil
	}
	steps := (n + step - 1) / step
	b, ok := pools[steps].Get().(*Buffer)
	if !ok {
		b = &Buffer{room: make([]byte, 0, steps*step)}
	}
	b.Hold()
	taker.Take(b)
	return b
}
