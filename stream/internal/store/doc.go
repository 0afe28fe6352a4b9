// Package store holds the stored records of streams: their keys and codecs, the iterators over them, and the decoded copies
// that a shard keeps in memory. It is the bottom of the stack below package stream.
//
// Its promise is that replicas which run the same commands store the same bytes and spend the same units of work, whatever
// their caches hold and wherever their batches end. tx.go states the rules that follow from this.
//
// The package has no command, parses no arguments and builds no reply of a command. It never reads a clock, waits, or uses
// the bucket. Of the stack it imports only streamid and protocol.
//
// # Changing a record
//
// A [Tx] is the transaction of one call, and a [State] is the memory that outlives it. Commands change a [Head], a [Group]
// or a [Consumer] in place, so most of their fields are exported. The caller then calls [Tx.Dirty], [Tx.ChangedGroup] or
// [Tx.ChangedConsumer], because otherwise the change is never written. A field that must agree with other records names
// the methods that keep it so.
//
// # Where to start
//
// Read the first five rows in order. They cover a stream as Redis has it. Files with the same prefix belong together.
//
//	tx.go         Tx, and the points at which changes are written; state.go has State
//	keys.go       the keys of all records; records.go visits them, and print.go prints them
//	head.go       the metadata of one stream
//	entry.go      entries, with their blocks, chunks, deadlines and iterators
//	group.go      consumer groups; pending.go has their pending entries
//	retry.go      the retry policy of a group, and the turns of its pending entries
//	ordered.go    the busy keys and parked entries of ordered and fair groups
//	policy.go     the retention policy of a stream; trim_deferred.go and its neighbours have the notes of trims
//	cold.go       the index of the entries that are in a bucket
//	partition.go  the state of roots and partitions
//	due.go        the place of a stream on the agenda, which is the queue of timed work
//	mirror.go     the mirrors of a shard, and the journal of changes that they read
package store
