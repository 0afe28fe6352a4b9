//go:build cgo

package node

// cacheOutsideHeap is set if Pebble takes blocks and memtables from C's allocator, which the
// memory limit of the Go runtime does not count.
const cacheOutsideHeap = true
