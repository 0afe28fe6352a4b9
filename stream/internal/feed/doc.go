// Package feed is the state machine's side of mirrors. A mirror copies the streams with some prefix from another cluster, with
// their IDs. The node does the copying, and this package has the commands at both ends.
//
// The source keeps nothing for a mirror. It only answers reads that describe its streams, and the mirror compares them with the
// same reads of the copy. The receiving shard stores the definitions of all mirrors, and admits only the mirror's writes to a
// copy until the promotion.
//
// The package may use all others below package stream, and only that imports it. It never uses the network.
//
//	mirror.go         _MIRROR, which defines, pauses, promotes and drops a mirror
//	promotion.go      all that a promotion changes in the stored state
//	guard.go          who may write to a copy: the refusal of clients, and the guard of a mirror's calls
//	partition.go      the guards for the copy of a partitioned stream
//	heads.go          the reads that describe streams and groups
//	entries.go        the reads that return and count entries
//	state_page.go     the read of all other state: options, delayed entries, idempotent IDs, pending entries
//	state_install.go  the write that installs such a page in the copy
//	due.go            the write that removes delayed entries which have fallen due at the source
//	lowered.go        the write by which a copy remembers how often its source has taken IDs back
//
// The code relies on these invariants:
//
//   - A stream never has both writers at once. The mirror's state is replicated with the shard, so one Raft record stops
//     the mirror and admits the clients.
//   - A copy takes all entries that its source has taken. With Tx.Mirroring, XADD ignores the fence and FULL-BYTES.
//   - A copy does not change its entries or groups by itself. Of the tasks of _DUE, only uploads to the bucket and
//     the reclaiming of deleted entries run before the promotion; see allDuties in package stream.
//   - A copy has all the state of its source (state_page.go), but it outlives its deadline; see stream.Tx.KeyRests.
//   - Head.Origin names the value that a stream was copied from. So a stream that the source has deleted and created
//     again is not taken for the old one.
//   - After a promotion, XFENCE gives numbers above all that the source can have given (entries/fence_floor.go).
//
// docs/design/moving-data.md gives the reasons for the design.
package feed
