package peer

import "sync"

// Under load, a connection needs a buffer of some hundred KiB for almost each write. A new one costs more than the copy into
// it, because it is cleared and its pages may have to be mapped. So all connections share the buffers that were written.
const (
	// bufferStep is the size of the smallest shared buffer. All others have a multiple of it.
	bufferStep = 64 << 10
	// maxSharedBuffer is the size of the largest one. It holds a full AppendEntries.
	maxSharedBuffer = maxAppendBytes + bufferStep
)

// sharedBuffers holds the unused buffers of i*bufferStep bytes at index i. The garbage collector frees those that stay unused.
var sharedBuffers [maxSharedBuffer/bufferStep + 1]sync.Pool

// takeBuffer returns an empty buffer with room for n bytes, and for less than bufferStep more.
func takeBuffer(n int) []byte {
	if n < bufferStep || n > maxSharedBuffer {
		return make([]byte, 0, n)
	}
	steps := (n + bufferStep - 1) / bufferStep
	if b, ok := sharedBuffers[steps].Get().(*[]byte); ok {
		return *b
	}
	return make([]byte, 0, steps*bufferStep)
}

// releaseBuffer offers b to later calls of takeBuffer. Nothing may use its bytes any more. b may be nil.
func releaseBuffer(b []byte) {
	if cap(b) >= bufferStep && cap(b) <= maxSharedBuffer && cap(b)%bufferStep == 0 {
		sharedBuffers[cap(b)/bufferStep].Put(new(b[:0]))
	}
}
