//go:build cgo && !race

package main

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/sstable/block"
)

// Threads fill Pebble's cache in turn, and each evicts nearly all of its blocks again.
// The next thread must reuse that memory.
func TestThreadsShareFreedBlocks(t *testing.T) {
	const threads, cacheBytes, blockBytes = 8, 32 << 20, 32 << 10
	before := residentBytes(t)
	var fillers sync.WaitGroup
	t.Cleanup(fillers.Wait)
	for range threads {
		filled := make(chan struct{})
		fillers.Go(func() {
			runtime.LockOSThread()
			blocks := make([]block.Value, cacheBytes/blockBytes)
			for i := range blocks {
				blocks[i] = block.Alloc(blockBytes, nil)
				data := blocks[i].BlockData()
				for j := range data {
					data[j] = 1
				}
			}
			last := len(blocks) - 1
			for _, b := range blocks[:last] {
				b.Release()
			}
			t.Cleanup(blocks[last].Release) // it keeps the allocator from shrinking its heap
			close(filled)
			<-t.Context().Done() // so that the next goroutine gets another thread
		})
		<-filled
	}
	if grown := residentBytes(t) - before; grown > 2*cacheBytes {
		t.Errorf("%d MiB of blocks at a time have taken %d MiB", cacheBytes>>20, grown>>20)
	}
}

func residentBytes(t *testing.T) int {
	t.Helper()
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	var size, resident int
	if _, err := fmt.Sscan(string(statm), &size, &resident); err != nil {
		t.Fatal(err)
	}
	return resident * os.Getpagesize()
}
