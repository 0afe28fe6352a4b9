// Package sizes is the table of the sizes, in bytes, above which a node treats something as large.
//
// They keep large work from delaying small work. No stored byte and no result of a record depends on
// them, so nodes may differ in all but FramePart. Bounds that replicas must agree on are in state.
package sizes

const (
	// Large is the size above which one command or reply gives way to others. It counts against the large-rate,
	// small writes pass it in a shard's queue, and it waits while memory is scarce.
	Large = 64 << 10
	// Batch closes a Raft record, and the reply to reads that share a call. It has room for two calls that are not large.
	Batch = 2 * Large
	// Burst is the most that is handed on at once, to a client's socket or as the reads of one call,
	// and the largest buffer that an idle send queue keeps. More would save few system calls.
	Burst = 2 * Batch
	// Bulk is the memory above which a read must ask its node for more, and the size above which an AppendEntries shows
	// that its follower is catching up. It is well above Batch, so that ordinary batches never count as bulk.
	Bulk = 2 * Burst
	// FramePart is the size above which a frame between nodes is sent in parts, so that heartbeats can pass it.
	// It is part of the wire format, and cannot change.
	FramePart = 256 << 10
)
