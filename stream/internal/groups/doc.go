// Package groups runs the consumer groups of a stream. It decides which entry goes to which consumer, when a pending entry comes
// again, and when a group gives it up. It has the commands of groups, their background tasks, and XINFO, whose replies list groups.
//
// A pending entry has at most one owner, and no entry leaves a group unseen: it is acknowledged, becomes a dead letter, is left out
// at the user's wish, or is counted as missed.
//
// The package builds on store, which has the records of groups, consumers and pending entries, and on retention and entries. It
// imports nothing higher in the stack; package partitions calls it for each partition of a stream. It never reads a clock, waits, or
// uses the network, so all replicas compute the same state and the same replies, or their sizes. A read with BLOCK answers at once, and the shard
// asks the functions in blocked.go whether to run it again.
//
// Follow a delivery through xreadgroup.go and deliver.go, and then read xack.go and claim.go. That covers a group as Redis has it.
// A command is in the file of its name. The other subjects can be read in any order:
//
//	start with          subject
//	read_take.go        the entries of a reply, and replicas that answer nobody
//	history.go          the pending entries that a consumer asks for again
//	recall.go           reads whose reply was lost in a failover
//	policy.go           changes of a group's rules
//	retry_read.go       retries; retry_ruling.go says which entries may come again
//	retry_last.go       last deliveries, which come alone
//	deadletter.go       entries that a group has given up
//	filter.go           entries that a group passes over
//	ordered_read.go     ordered and fair groups
//	limits.go           MAX-PENDING and RATE; ledger.go divides them among partitions
//	lag.go              the lag of a group; lag_age.go gives it an age
//	cold_miss.go        reads that meet an absent cold block; cold_pass.go lets them go on
//	retry_due.go        the work of _DUE for all of these
package groups
