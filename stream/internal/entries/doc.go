// Package entries has the commands that add, read and delete the entries of a stream without a consumer group. It also has the features
// that decide whether and when an entry is added: idempotent IDs, fences and schedules.
//
// A new entry gets an ID above the last ID of its stream, even if the clock has gone back. An XADD with an idempotent ID that the
// stream remembers adds nothing.
//
// The package builds on store, which has the records of entries, and on retention, which deletes them. It imports nothing higher in the
// stack; packages groups and partitions add their entries and build their replies through it. It never reads a clock, waits, or uses the
// network, so all replicas compute the same state and the same replies.
//
// Follow a write through xadd.go and append.go, and a read through xrange.go and xread.go. A command is in the file of its name. The other
// subjects can be read in any order:
//
//	start with        subject
//	idmp.go           idempotent IDs
//	fence.go          IFLAST, FENCE and XFENCE
//	scheduled.go      delayed and repeating entries; promote.go adds them when they are due
//	zones.go          schedules whose time zone has changed its rules
//	xadd_nospace.go   the XADDs that pass while the disks are nearly full
//	reply.go          entries as replies
//	read_cold.go      how many cold blocks a read expects to need
//	read_shares.go    how the streams of one read share its bounds
package entries
