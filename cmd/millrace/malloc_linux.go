package main

// With cgo, Pebble takes its blocks and memtables from C's allocator. glibc spreads the threads over
// up to eight arenas for each processor, and memory that is freed in one arena serves no other. Any
// thread may fill the block cache, so the arenas together would outgrow the cache's share of --memory.
//
// A constructor sets the limit, because a thread chooses its arena when it starts, and the Go runtime
// starts threads before any Go code runs. MALLOC_ARENA_MAX in the environment takes precedence.

/*
#include <malloc.h>
#include <stdlib.h>

__attribute__((constructor)) static void useOneArena(void) {
#ifdef M_ARENA_MAX
	if (getenv("MALLOC_ARENA_MAX") == NULL) {
		mallopt(M_ARENA_MAX, 1);
	}
#endif
}
*/
import "C"
