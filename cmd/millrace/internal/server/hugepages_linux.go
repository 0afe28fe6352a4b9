package server

import (
	"runtime/debug"
	"syscall"
)

// preferHugePages asks the kernel to back the first bytes of the Go heap with huge pages.
// Otherwise the heap grows by 4 KiB with each page fault. On a virtual machine, these faults
// can take a third of the processor time of a node whose memtables are new.
//
// Go has no setting for it. So preferHugePages lets the heap grow by an allocation, marks that
// memory, and frees it without having touched it. Later allocations use it first.
func preferHugePages(bytes int64) {
	heap := make([]byte, bytes)
	_ = syscall.Madvise(heap, syscall.MADV_HUGEPAGE) // a kernel without huge pages refuses
	debug.FreeOSMemory()
}
