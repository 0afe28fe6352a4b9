// Package writeback keeps a shard's latest small writes in memory, and writes them to Pebble later.
//
// A client that sends one command at a time makes a record of each. Every record rewrites the same few keys: the applied
// index, the shard's counters and the metadata of the client's key. A [Cache] writes such a key once for hundreds of
// records. A key that is created and deleted meanwhile, such as the lease of a pop, never reaches Pebble.
// The cache also saves reads, because it knows spans of keys for which Pebble need not be asked; see value.go.
// Batches and each [View] also jump over the tombstones that earlier iterators have passed; see gaps.go.
//
//	open Batch ──Commit──► Cache ──WriteBack──► Pebble
//
// The cache writes all of its keys at once, so Pebble always holds the state after some batch. Nothing is lost in a crash,
// because the Raft log has the later records. Whoever reads Pebble itself calls WriteBack first, or sees an older state.
//
// A batch gives the same results with and without the cache, so replicas need not agree on when they use it.
package writeback
