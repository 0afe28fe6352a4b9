// Package cold holds the formats of tiered storage that the state machine, the shard and the bucket share.
// It does no I/O and reads no clock.
//
// Entries beyond a stream's local limit are cold: they live in a bucket instead of on the disks. They are always a prefix
// of the stream. A segment is an immutable object with cold entries of one stream. It consists of blocks, one after the
// other, and of nothing else. The manifest, which is replicated state, has a [Row] for each block.
//
//	block.go    the bytes of a block
//	segment.go  manifest records, and references to blocks
//	miss.go     what a command does without a block
//	command.go  the commands by which a shard's leader uploads, loads and collects garbage
package cold
