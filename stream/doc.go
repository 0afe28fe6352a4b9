// Package stream is Redis Streams, and Redis strings, hashes and sorted sets, as a pure
// state machine over an ordered key space. It holds the command table, one file per
// command, and the stored formats.
//
// A command depends only on the state, which it sees through a [Tx], on the time that it
// is given, and on its words. It sees no clock, randomness, network or map order.
// Therefore all replicas that run the same commands in the same order hold the same bytes
// and compute the same replies.
//
// Where to start: core_keylayout.go draws the keys, core_metadata.go the record of a name, entries_block.go how entries are stored,
// entries_chunk.go the chunks of entries that trims with "~" remove, group_format.go consumer groups, pending_run_format.go their pending entries,
// entries_idmp.go idempotent producers, element_format.go hashes and sorted sets. core_table.go holds the command table;
// entries_xadd.go is a typical command.
//
// A [State] belongs to one shard and caches the heads of its names. The goroutine that
// applies records owns it. Reads run at the same time, on views of their own.
package stream
