// Package retention decides which entries leave a stream, and deletes them: for a trim, a policy, a deadline, compaction, or a client
// that names them. It also decides when a stream is full, and when its entries should move to the bucket.
//
// Each step does a bounded amount of work, however long the stream is. An entry that a limit takes from a group is counted as missed.
//
// The package builds on store, and imports nothing higher in the stack. It changes the records of groups, but delivers nothing and adds
// no entry. It never reads a clock, waits, or uses the network, so all replicas delete the same entries.
//
// # Trims
//
// Every trim is decided by [TrimStart], at the top of trim.go. It chooses the way, and the comment above it lists the ways. These ask it:
//
//	XTRIM alone                                     xtrim.go, in steps (trim_steps.go)
//	XADD, and XTRIM in a transaction or a script    TrimOrLeave, which leaves its rest to _DUE (trim_rest.go)
//	TRIM-MAXLEN, TRIM-MAXBYTES and TRIM-MAXAGE      ApplyPolicies after each call, and Retain in _DUE (policy.go)
//
// # Other subjects
//
//	start with         subject
//	policy_change.go   changes of a policy; policy_info.go shows it
//	full.go            FULL-BYTES, and writes that make their own room
//	entry_ttl.go       deadlines of entries
//	compaction.go      COMPACT, which keeps the newest entry for each value of a field
//	empty.go           DELETE-EMPTY, which deletes a stream that has stayed empty
//	local.go           LOCAL-MAXBYTES and LOCAL-MAXAGE
//	finder.go          looking up and deleting single entries
//	references.go      the groups that still need an entry; missed.go counts what they lose
package retention
