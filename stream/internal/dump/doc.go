// Package dump translates between a stored stream and an rdb.Stream, for DUMP, RESTORE, exports, imports and mirrors.
//
// An rdb.Stream has only the logical contents of a stream, and package rdb encodes it in Redis's RDB format. That format knows
// nothing of blocks, runs or indexes, and a payload may come from Redis, from another release, or from a client that has made
// it up. So this package never copies records. It may import groups and the packages below that.
//
// A [Dumper] reads a stream through the same iterators as commands do. A restore builds it again with the same methods of
// store.Tx as commands do, such as StoreEntry, CreateGroup and AddPending. So this package needs no code for blocks, runs or
// indexes. For example, three Raft records have each added an entry, and one entry is pending:
//
//	before DUMP               in the payload                after RESTORE
//	three records of entries  entries 1-0, 2-0 and 3-0      one block
//	a chunk of three          a node of three               a chunk of three
//	group g, number 7         group g, at 2-0               group g, number 1
//	consumer c, number 4      consumer c                    consumer c, number 1
//	a run with three keys     2-0 is pending for c          a run with three keys
//
// rdb.Stream is the one definition of the state of a stream. These ways lead through the package:
//
//	way       start with                 size                             cold entries   partitioned stream
//	DUMP      Stream in dump.go          up to 64 MiB of memory           refused        refused
//	RESTORE   check.go, restore.go       the same, and 100,000 records
//	export    export.go                  any; one chunk at a time         read           merged, or by partition
//	load      Load in restore.go         any; one chunk at a time
//	import    _XLOAD, adopt.go           any; in pieces                                  by partition
//	mirror    _STATE, _SETSTATE (feed)   any; in pages, without entries   copied apart   by partition
//
// A new field of a stream or a group belongs in [NewDumper] or [Dumper.GroupHead], and in [RestoreCounts] or
// [RestoreGroupCounts]. All ways call these. A backup copies the records themselves, so it needs nothing.
//
// The code relies on these invariants:
//
//   - RESTORE checks the whole payload before it writes (CheckRestored). It refuses a stream that commands could not
//     have made, so the other packages may trust a restored stream like any other.
//   - DUMP keeps the borders of the chunks, so that a trim with "~" cuts a restored stream at the same entries.
//   - A payload grants no rights. RESTORE drops DEAD-LETTER, because nobody has checked that the user may write there.
//   - A payload has no local limits, because it may go to a cluster without a bucket.
//
// A payload also has retry policies, scheduled entries and ordered groups, which Redis lacks. protocol/payload_options.go
// translates these for tools that write them as text.
package dump
