// Package keyspace is the part of the state machine that all data types share. It knows which keys a shard has, when they
// expire, and how much work a call may do. It knows no data type: it asks a key's [Value], and finds types in a table that its
// caller passes in.
//
// A key is stored as one record of metadata, and any number of further records that belong to its value. For example, after
// RPUSH jobs a b the shard has four records:
//
//	metadata of "jobs"    list, value number 7, length 2     written by this package and Value.AppendMeta
//	index of "jobs"       for SCAN                           written by this package
//	#7 'E' 0              "a"                                written by package list
//	#7 'E' 1              "b"
//
// In memory the metadata is a [Key], which a data type embeds in a struct of its own. A command gets a [Tx], and works in
// four steps:
//
//  1. It finds its key with [Tx.KeyOf], or creates it with [Tx.Register].
//  2. It pays for its work with [Tx.Step] and its relatives (budget.go).
//  3. It reads and writes the records of the value through Tx.KV and Tx.Batch, under Key.Prefix.
//  4. It calls [Tx.Modify] for a changed key, or [Tx.Remove] for one that has become empty.
//
// A [Store] caches the keys of one shard, and writes each changed key once for a batch. The goroutine that applies records
// owns it. Reads run at the same time, on views of their own, and have no Store.
//
// Start with key.go, datatype.go and tx.go. layout.go draws the records.
package keyspace
