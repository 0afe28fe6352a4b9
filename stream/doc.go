// Package stream is the data type of Redis Streams, with Millrace's additions: retention, job queues, ordered groups,
// entries in a bucket, partitions and mirrors. It joins the packages below it into the one type that package state sees.
//
// A command depends only on the stored state, on the time that it is given, and on its arguments. It never reads a clock,
// waits, or uses the network. So all replicas that run the same commands store the same bytes and compute the same replies.
//
// # The stack
//
//	stream                the list of commands, the steps of a call, the work that becomes due, and purges
//	internal/feed         the two ends of a mirror, which copies streams between clusters
//	internal/inspect      the consistency check, the printer of records, MEMORY USAGE, the census
//	internal/partitions   roots and partitions: IDs, redirects, changes, and the pieces of merged reads
//	internal/tier         uploads of entries to a bucket, and the garbage there
//	internal/dump         DUMP, RESTORE and exports
//	internal/groups       consumer groups: deliveries, retries, dead letters, limits, ordered and fair groups
//	internal/entries      adding, reading and deleting entries; idempotent IDs, fences, scheduled entries
//	internal/retention    trims, and the policies by which a stream deletes entries itself
//	internal/store        the stored records of a stream, their caches, and the transaction that changes them
//	internal/quota        the arithmetic that divides a limit among partitions
//	protocol              parsers, the rules of policies, and the messages to routers, mirrors and tools
//	rdb                   Redis's RDB format
//	streamid              the ID of an entry
//
// A package imports only those below it in this list, and test/imports checks that. Other code uses this package, protocol,
// rdb and streamid. The router imports only protocol and streamid, so it never sees a stored stream.
//
// Begin with package store. Then follow a write through entries/xadd.go, and a delivery through groups/xreadgroup.go. That
// covers a stream as Redis has it. The other packages can be read in any order. Most commands are in a file with their name.
//
// The scripts in testdata and the tests in stream/test run the whole stack.
//
// # Streams and the key space
//
// Package keyspace knows keys, deadlines and budgets. The stack extends three of its types, and gives it a fourth:
//
//   - store.Head embeds keyspace.Key. It is the metadata of one stream, and holds the stream's decoded groups.
//   - store.Tx embeds keyspace.Tx, and is the transaction of one call. [Tx] embeds it in turn, and is its Observer, so it
//     learns when DEL, RENAME, COPY or a flush affects a stream (observer.go).
//   - [State] lives beside the keyspace.Store of a shard, and is the memory that streams keep between calls. The
//     goroutine that applies Raft records owns both. Reads run at the same time, on views of their own.
//   - [Type] lists the commands and the kinds of records. Package state has it in its table of data types.
//
// # Terms
//
// A stored record is a key with its value, and a Raft record is a unit of the log; an entry always belongs to a stream. A
// call is one command, or all commands of an EXEC. The code calls the due queue the agenda, and each of its background
// tasks a duty.
//
// # Where new code goes
//
// A command is a keyspace.Command in the lowest package that has all it needs; entries/xlen.go is the smallest. It needs a
// place in that package's Commands, and a script in testdata. Its parser goes into protocol if the router needs it too.
// The root of a partitioned stream redirects each client command whose name begins with X. So the router must know how to
// send the command to the partitions, or refusePartitioned in partitions/guard.go must refuse it.
//
// A kind of record needs a byte and a row in store/keys.go, and a place in Type.Kinds. store.Tx.EachRecord must visit it
// and store.Head.RecordCount must count it, because COPY, DEL and MEMORY USAGE depend on them. Then add it to the check and
// the printer in package inspect, and to package dump if it should survive DUMP and RESTORE. Replicas of an older release
// cannot read it, so write it only from a new feature level on.
//
// Work that becomes due with time is a store.Duty in the package that it belongs to, and an item of the list in due.go. The
// commands that create such work call store.Tx.Wake. A lower package never calls a higher one: it leaves a note in the
// transaction or wakes the stream, and [Tx.EndCall] or a duty does the rest.
package stream
