package wire

import (
	"runtime"
	"slices"
)

// copyStep is the most that is copied without a break. The runtime cannot interrupt a copy, and its collector stops all
// goroutines until the copy has ended. Megabytes that go into fresh pages would so keep a node's heartbeats waiting.
const copyStep = 512 << 10

// Copy is the built-in copy for bytes that may be many. It lets other goroutines run in between. The two must not overlap.
func Copy[T ~string | ~[]byte](dst []byte, src T) (n int) {
	for len(src)-n > copyStep && len(dst)-n > copyStep {
		n += copy(dst[n:], src[n:n+copyStep])
		runtime.Gosched()
	}
	return n + copy(dst[n:], src[n:])
}

// Append is the built-in append, in the manner of Copy.
func Append[T ~string | ~[]byte](dst []byte, src T) []byte {
	if len(src) <= copyStep {
		return append(dst, src...)
	}
	dst = Grow(dst, len(src))
	return dst[:len(dst)+Copy(dst[len(dst):cap(dst)], src)]
}

// Grow is slices.Grow, in the manner of Copy.
func Grow(b []byte, n int) []byte {
	if len(b)+n <= max(cap(b), copyStep) {
		return slices.Grow(b, n)
	}
	grown := make([]byte, len(b), len(b)+max(n, len(b)/4))
	Copy(grown, b)
	return grown
}
