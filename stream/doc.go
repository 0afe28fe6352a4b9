// Package streams is the data type of Redis Streams, with Millrace's additions: retention, job queues, ordered groups,
// entries in a bucket, partitions and mirrors. It holds their commands and their stored formats.
//
// A command depends only on the stored state, on the time that it is given, and on its arguments. It never reads a clock,
// waits, or uses the network. So all replicas that run the same commands store the same bytes and compute the same replies.
//
// # Streams and the key space
//
// Package keyspace knows keys, deadlines and budgets. This package extends three of its types, and gives it a fourth:
//
//   - [Head] embeds keyspace.Key. It is the metadata of one stream, and holds the stream's decoded groups.
//   - [Tx] embeds keyspace.Tx, and is the transaction of one call. It is also that transaction's Observer, so it learns
//     when DEL, RENAME, COPY or a flush affects a stream (core_observer.go).
//   - [State] lives beside the keyspace.Store of a shard, and holds what streams keep in memory between calls. The
//     goroutine that applies Raft records owns both. Reads run at the same time, on views of their own.
//   - [Type] lists the commands and the kinds of records. Package state has it in its table of data types.
//
// # Families
//
// The prefix of a file names its family. Each family starts with a file of that name, whose first comment explains the
// algorithm with an example. Most commands are in a file that ends with their name, such as group_xclaim.go.
//
//	start with    the family has
//	core.go       Tx, State and Head; IDs, the keys of records, the list of commands, the due queue
//	entries.go    adding, reading and deleting entries; blocks, chunks, idempotent IDs, fences
//	group.go      consumer groups, their commands, blocked reads, filters, limits, lag
//	pending.go    the storage and the indexes of a group's pending entries
//	retention.go  trims, and the policies by which a stream deletes entries itself
//	queue.go      retry policies, dead letters, scheduled entries
//	ordered.go    ordered and fair groups, which bound the pending entries of each key
//	cold.go       entries in a bucket: the manifest, uploads, loaded blocks, garbage
//	partition.go  roots and partitions: IDs, redirects, changes, and the pieces of merged reads
//	mirror.go     the two ends of a copy between clusters
//	dump.go       DUMP, RESTORE and exports
//	inspect.go    the consistency check, the printer of records, MEMORY USAGE, the census
//
// Read core.go, core_keys.go and entries.go first, and follow a write through entries_xadd.go. Then read group.go and
// pending.go, and follow a delivery through group_xreadgroup.go. That covers a stream as Redis has it. The other families
// can be read in any order.
//
// A family mostly builds on those below it in this picture:
//
//	dump   inspect                  read all kinds of records
//	partition   mirror              decide who may write to a stream
//	retention   queue   ordered     decide which entries are deleted or delivered
//	group   pending
//	entries   cold
//	core
//
// But calls also go upward, which is why the families are not packages. A trim must know the pending entries, and an XACK
// tells later trims which entries it has freed. The iterator over entries reads cold blocks, and an upload replaces
// chunks. XADD asks a partition for its ID, and a delivery may release the groups of a child partition. All of them keep
// their state in one Head, which is stored as one record. Interfaces between them would have hundreds of names, and would
// hide nothing.
//
// # Terms
//
// A stored record is a key with its value, and a Raft record is a unit of the log; an entry always belongs to a stream. A
// call is one command, or all commands of an EXEC. The code calls the due queue the agenda, and each of its background
// tasks a duty.
//
// # Where new code goes
//
// A command is a keyspace.Command in its family; entries_xlen.go is the smallest. It needs a place in the list in
// core_type.go, and a script in testdata. The root of a partitioned stream redirects each client command whose name begins
// with X. So the router must know how to send the command to the partitions, or refusePartitioned must refuse it.
//
// A kind of record needs a byte and a row in core_keys.go, and a place in Type.Kinds. Tx.eachRecord (core_records.go) must
// visit it and Head.RecordCount must count it, because COPY, DEL and MEMORY USAGE depend on them. Then add it to the check
// (inspect.go), to the printer (inspect_print.go), and to the dump family if it should survive DUMP and RESTORE. Replicas
// of an older release cannot read it, so write it only from a new feature level on.
//
// Work that becomes due with time is a function in its family, and an item of the list in core_due.go. The commands that
// create such work call Tx.wake.
package stream
