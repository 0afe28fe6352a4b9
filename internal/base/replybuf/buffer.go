package replybuf

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

const (
	// leastBytes is the size of the smallest Buffer. Sizes then rise in so many steps for each doubling, so that a Buffer is
	// hardly larger than its reply, which counts as the client's memory.
	leastBytes       = 1 << 10
	stepsPerDoubling = 8
	doublings        = 14
	// MostBytes is the size of the largest Buffer that is reused.
	MostBytes = leastBytes << doublings
)

// pools holds the free buffers of each class of sizes. The garbage collector frees those that stay unused.
var pools [1 + doublings*stepsPerDoubling]sync.Pool

// classOf returns the smallest class with room for n bytes, and its size. n is at most MostBytes.
func classOf(n int) (class, size int) {
	if n <= leastBytes {
		return 0, leastBytes
	}
	doubling := bits.Len(uint(n-1)/leastBytes) - 1
	below := leastBytes << doubling
	step := below / stepsPerDoubling
	steps := (n - below + step - 1) / step
	return doubling*stepsPerDoubling + steps, below + steps*step
}

// A Buffer is the memory of the replies to one call. Any goroutine may use its methods.
type Buffer struct {
	bytes []byte
	holds atomic.Int32
}

// Get returns a Buffer of at least n bytes, which the caller holds. It may still contain an earlier reply.
func Get(n int) *Buffer {
	var b *Buffer
	if n <= MostBytes {
		var class int
		class, n = classOf(n)
		b, _ = pools[class].Get().(*Buffer)
	}
	if b == nil {
		b = &Buffer{bytes: make([]byte, n)}
	}
	b.Hold()
	return b
}

// Empty returns the memory of b as an empty slice, to which its only holder may append.
func (b *Buffer) Empty() []byte { return b.bytes[:0] }

// Widen returns part with the n bytes that lie before it in b, so that its only holder can put a head there.
// ok is false unless part is a slice of b that has its full capacity, and begins at least n bytes into b.
func (b *Buffer) Widen(part []byte, n int) (wider []byte, ok bool) {
	at := len(b.bytes) - cap(part)
	if len(part) == 0 || at < n || &b.bytes[at] != &part[0] {
		return nil, false
	}
	return b.bytes[at-n : at+len(part)], true
}

// Hold adds a holder. Only a holder may call it.
func (b *Buffer) Hold() { b.holds.Add(1) }

// Release ends one hold. The holder must not refer to the reply any more, because another client's may overwrite it.
func (b *Buffer) Release() {
	left := b.holds.Add(-1)
	if left < 0 {
		panic("replybuf: a buffer was released more often than held")
	}
	if left == 0 && len(b.bytes) <= MostBytes {
		class, _ := classOf(len(b.bytes))
		pools[class].Put(b)
	}
}

// A Taker is the Tag of a call whose sender wants the reply in a Buffer.
type Taker interface {
	// Take makes the sender the only holder of b. It is called before the call's Done.
	Take(b *Buffer)
}

// A Carrier is a backend that does not refer to a reply after it has called Done. Calls to other backends must have no Taker.
type Carrier interface {
	KeepsNoReplies()
}
