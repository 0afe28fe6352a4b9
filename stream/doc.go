// Package stream is Redis Streams, and Redis strings, hashes, sets and sorted sets, as a pure
// state machine over an ordered key space. It holds the commands and the stored formats.
//
// A command depends only on the state, which it sees through a [Tx], on the time that it
// is given, and on its arguments. It sees no clock, randomness, network or map order.
// Therefore all replicas that run the same commands in the same order hold the same bytes
// and compute the same replies.
//
// A [State] belongs to one shard and caches the metadata of its keys. The goroutine that
// applies records owns it. Reads run at the same time, on views of their own.
//
// # Layout
//
// The prefix of a file names its family. A command's file ends with the command's name.
//
//	core_       State, Tx, the command table, key layout, key metadata ([Head]), budget, due queue
//	key_        commands for keys of any type, and the deadlines of keys
//	entries_    adding, reading and deleting entries; blocks, chunks, idempotent producers, fences
//	retention_  XTRIM, and the policies by which a stream deletes entries itself
//	cold_       entries in a bucket: the manifest, uploads, loaded blocks, garbage
//	group_      consumer groups and their commands
//	pending_    the storage and the indexes of a group's pending entries
//	queue_      retry policies, dead letters, scheduled entries
//	ordered_    groups with at most one pending entry for each key
//	partition_  roots and partitions: the check of envelopes, IDs, changes, and the pieces of merged reads
//	intent_     work that spans shards: open intents and the receipts of their parts
//	string_, hash_, set_, zset_  the other data types; element_ is the storage of the last three
//	list_       lists
//	eval_       Lua scripts: their calls, the host of their commands, and the stored scripts
//	pubsub_     PUBLISH, whose messages the shard takes after each record
//	pop_        blocking pops of lists and sorted sets, and their leases
//	dump_       DUMP, RESTORE, export and import; package rdb has their format
//	mirror_     the two ends of a copy between clusters
//	inspect_    consistency check, printer of records, census
//
// Start with core_state.go, core_tx.go and core_keylayout.go, and then read entries_xadd.go. The families
// share a package with the core because a Head holds their decoded state, and all of them write it.
//
// # Where new code goes
//
// A command is a file FAMILY_COMMAND.go like entries_xlen.go, a line in core_table.go, and a script in testdata.
//
// A data type is a new family. Its TYPE_format.go draws its records. It needs a [Type] and its fields in
// core_metadata.go, a kind of key in core_keylayout.go, and its key ranges in core_records.go, which COPY, DEL
// and MEMORY USAGE walk. Then add its cases to key_type.go, key_object.go, and the dump_ and inspect_ files.
// Package migrate needs to know the type too, in facts.go and elements.go.
//
// Work that becomes due with time is a function in its family, and an item of the list in core_due.go.
package stream
