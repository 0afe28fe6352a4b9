// Package partitions is the shards' side of partitioned streams. It creates, scales and converts them, keeps the partitions of a
// stream alike, and answers the reads that the router merges.
//
// The name of a partitioned stream holds its root, which has the layout, the options and the groups, but no entries. The
// partitions are streams in other slots. Package store has their stored form, and explains their IDs beside [store.PartHead].
// docs/design/partitions.md also describes the router's side.
//
// The package builds on store, retention, entries, groups and dump. It never reads another shard: roots and partitions talk only
// through the intents of package txn, whose parts run exactly once.
//
// Read guard.go and change.go first. The other files can be read in any order:
//
//	guard.go           which commands may run on a root or a partition, and which are redirected
//	change.go          the steps by which a command reaches all partitions; change_plan.go has their format
//	create.go          XPART CREATE and DEL
//	change_command.go  XGROUP and XCFGSET
//	scale.go           XPART SCALE
//	convert.go         XPART CONVERT; origin.go follows the old stream until it retires
//	restore.go         XPART RESTORE, from the drafts of draft.go
//	dead_letters.go    the families of streams that DEAD-LETTER links
//	wait.go            how a group keeps the order of a key across a SCALE; relay.go does that key by key
//	handover.go        delayed entries whose key has moved to another partition
//	ledger.go          MAX-PENDING and RATE across partitions, with quota.go
//	page.go            the pieces of merged reads, with ready.go, survey.go, info.go and minid.go
//
// hold.go and loan.go only replay the records of older feature levels.
package partitions
