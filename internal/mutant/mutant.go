// Package mutant names wrong implementations that the tests must catch. They are bugs that
// systems like this one have had. `make mutants` shows that a test fails with each of them.
//
// The build tags mutant_a to mutant_z and mutant_0 to mutant_9 select one bug each. Without such a tag all names
// are the constant false, so that the compiler leaves out the wrong branches. test/mutants
// has the table of the tests that catch them.
package mutant

const (
	// AckBeforeCommit (a): a replica that cannot be reached counts as having the record,
	// so that writes are answered before a majority has them.
	AckBeforeCommit = active == 'a'
	// LogNoSync (b): the Raft log is written without waiting for the disk.
	LogNoSync = active == 'b'
	// VerifyLeaderReads (c): reads go by Raft's VerifyLeader, which counts replies to
	// heartbeats that were sent before the read.
	VerifyLeaderReads = active == 'c'
	// HeartbeatFastPath (d): heartbeats are handled beside Raft's main loop.
	HeartbeatFastPath = active == 'd'
	// SnapshotWithoutPending (e): pending entries are left out of snapshots.
	SnapshotWithoutPending = active == 'e'
	// ClockInApply (f): records are applied at the replica's own time.
	ClockInApply = active == 'f'
	// RetryInDoubt (g): the router repeats a write whose outcome is unknown.
	RetryInDoubt = active == 'g'
	// TruncateBeforeSync (h): a marker lies beyond the flushed index, so that the log is truncated before the state is durable.
	TruncateBeforeSync = active == 'h'
	// AckOnLeaderOnly (i): XACK takes effect only on the replica that answers the client.
	AckOnLeaderOnly = active == 'i'
	// BlockedForgotten (j): a blocked call is not registered again when its leader goes.
	BlockedForgotten = active == 'j'
	// NonvotersCount (k): a replica without a vote counts towards a majority.
	NonvotersCount = active == 'k'
	// StaleSnapshots (l): a snapshot older than the state is installed.
	StaleSnapshots = active == 'l'
	// LeftoversSeen (m): commands see the pending entries of a deleted consumer until they
	// are removed.
	LeftoversSeen = active == 'm'
	// UndoKeepsCache (n): when an EXEC is undone, its changes stay in memory.
	UndoKeepsCache = active == 'n'
	// LeftForgotten (o): calls that wait are served only by the records that are known to add
	// an entry, and not when a record has left one.
	LeftForgotten = active == 'o'
	// PeersInTheClear (p): nodes do not use TLS among each other.
	PeersInTheClear = active == 'p'
	// CallsOvertake (q): between nodes, a small call passes a large one of the same client.
	CallsOvertake = active == 'q'
	// SealIgnored (r): deliveries of a history are counted although it has changed since it was read.
	SealIgnored = active == 'r'
	// SplitLosesEntry (w): when a claim splits a run of pending entries, one entry is lost.
	SplitLosesEntry = active == 'w'
	// AnnounceUnproved (s): the commit index is announced to followers whose log may differ
	// from the leader's.
	AnnounceUnproved = active == 's'
	// ShareHasReplicas (t): a node's share of the keys has those of which it only has a
	// replica.
	ShareHasReplicas = active == 't'
	// BudgetOnLeaderOnly (u): only the replica that answers the client enforces the budget
	// of an EXEC.
	BudgetOnLeaderOnly = active == 'u'
	// LeaderUnsynced (v): a leader answers writes, and tells followers that they are committed,
	// before they are on its own disk.
	LeaderUnsynced = active == 'v'
	// EndUnsynced (x): when a shard was split, its heirs are opened before their state is durable.
	EndUnsynced = active == 'x'
	// HeirsOvertake (y): when a shard was split, later commands of a client do not wait for those that are
	// still on their way to the old shard.
	HeirsOvertake = active == 'y'
	// HeldSkipped (z): a snapshot claims records that a follower has not applied yet.
	HeldSkipped = active == 'z'
	// NotesOutlive (1): reads use what earlier reads have decoded, also after a record.
	NotesOutlive = active == '1'
	// BeyondTheEnd (2): a shard that was split takes the records behind its end like others.
	BeyondTheEnd = active == '2'
	// TwoOwners (3): a replica is opened on slots that another shard has.
	TwoOwners = active == '3'
	// RestoreOvershoots (4): a restore to a moment applies the whole segment of the archive that has this moment.
	RestoreOvershoots = active == '4'
	// TrimIgnoresGroups (5): a policy with TRIM-REFS ACKED deletes entries that are not acknowledged.
	TrimIgnoresGroups = active == '5'
	// CommitUnclamped (6): a leader waits for its own disk, but tells its followers that a record is committed before that.
	CommitUnclamped = active == '6'
	// TornTailTaken (7): a record at the end of a segment of the Raft log counts although only a part of it reached the disk.
	TornTailTaken = active == '7'
	// SegmentDroppedEarly (8): a segment of the Raft log is deleted before the copies of its live records are on disk.
	SegmentDroppedEarly = active == '8'
	// MarkerUnflushed (9): the marker of a received snapshot claims its index before the installed state is flushed.
	MarkerUnflushed = active == '9'
	// ReadsGoBack (0): after a crash, a replica answers stale reads before it has applied its log again.
	ReadsGoBack = active == '0'
)
