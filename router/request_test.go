package router

import (
	"testing"
	"unsafe"
)

// TestRequestSize keeps the accounting true. The allocator adds a header of 8 bytes, and the next size class makes small pipelined reads slower.
func TestRequestSize(t *testing.T) {
	if n := unsafe.Sizeof(request{}); n+8 > requestBytes {
		t.Errorf("a request takes %d bytes, and counts as %d", n+8, requestBytes)
	}
}
