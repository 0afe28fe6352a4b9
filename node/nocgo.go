//go:build !cgo

package node

const cacheOutsideHeap = false
