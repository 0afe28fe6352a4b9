//go:build !mutants

package mutant

const (
	// AckBeforeCommit (a): a replica that cannot be reached counts as having the record,
	// so that writes are answered before a majority has them.
	AckBeforeCommit = false
	// LogNoSync (b): the Raft log is written without waiting for the disk.
	LogNoSync = false
	// VerifyLeaderReads (c): reads go by Raft's VerifyLeader, which counts replies to
	// heartbeats that were sent before the read.
	VerifyLeaderReads = false
	// HeartbeatFastPath (d): a shard offers its transport Raft's fast path for heartbeats.
	HeartbeatFastPath = false
	// SnapshotWithoutPending (e): pending entries are left out of snapshots.
	SnapshotWithoutPending = false
	// ClockInApply (f): records are applied at the replica's own time.
	ClockInApply = false
	// RetryInDoubt (g): the router repeats a write whose outcome is unknown.
	RetryInDoubt = false
	// TruncateBeforeSync (h): a marker lies beyond the flushed index, so that the log is truncated before the state is durable.
	TruncateBeforeSync = false
	// AckOnLeaderOnly (i): XACK takes effect only on the replica that answers the client.
	AckOnLeaderOnly = false
	// BlockedForgotten (j): a blocked call is not registered again when its leader goes.
	BlockedForgotten = false
	// NonvotersCount (k): a replica without a vote counts towards a majority.
	NonvotersCount = false
	// StaleSnapshots (l): a snapshot older than the state is installed.
	StaleSnapshots = false
	// LeftoversSeen (m): commands see the pending entries of a deleted consumer until they
	// are removed.
	LeftoversSeen = false
	// UndoKeepsCache (n): when an EXEC is undone, its changes stay in memory.
	UndoKeepsCache = false
	// LeftForgotten (o): calls that wait are served only by the records that are known to add
	// an entry, and not when a record has left one.
	LeftForgotten = false
	// PeersInTheClear (p): nodes do not use TLS among each other.
	PeersInTheClear = false
	// CallsOvertake (q): in a shard's queue, a small call passes a large one of the same client.
	CallsOvertake = false
	// SealIgnored (r): deliveries of a history are counted although it has changed since it was read.
	SealIgnored = false
	// SplitLosesEntry (w): when a claim splits a run of pending entries, one entry is lost.
	SplitLosesEntry = false
	// AnnounceUnproved (s): the commit index is announced to followers whose log may differ
	// from the leader's.
	AnnounceUnproved = false
	// ShareHasReplicas (t): a node's share of the keys has those of which it only has a
	// replica.
	ShareHasReplicas = false
	// BudgetOnLeaderOnly (u): only the replica that answers the client enforces the budget
	// of an EXEC.
	BudgetOnLeaderOnly = false
	// LeaderUnsynced (v): a leader answers writes, and tells followers that they are committed,
	// before they are on its own disk.
	LeaderUnsynced = false
	// EndUnsynced (x): when a shard was split, its heirs are opened before their state is durable.
	EndUnsynced = false
	// HeirsOvertake (y): when a shard was split, later commands of a client do not wait for those that are
	// still on their way to the old shard.
	HeirsOvertake = false
	// HeldSkipped (z): a snapshot claims records that a follower has not applied yet.
	HeldSkipped = false
	// NotesOutlive (1): reads use what earlier reads have decoded, also after a record.
	NotesOutlive = false
	// BeyondTheEnd (2): a shard that was split takes the records behind its end like others.
	BeyondTheEnd = false
	// TwoOwners (3): a replica is opened on slots that another shard has.
	TwoOwners = false
	// RestoreOvershoots (4): a restore to a moment applies the whole segment of the archive that has this moment.
	RestoreOvershoots = false
	// TrimIgnoresGroups (5): a policy with TRIM-REFS ACKED deletes entries that are not acknowledged.
	TrimIgnoresGroups = false
	// CommitUnclamped (6): a leader waits for its own disk, but tells its followers that a record is committed before that.
	CommitUnclamped = false
	// TornTailTaken (7): a record at the end of a segment of the Raft log counts although only a part of it reached the disk.
	TornTailTaken = false
	// SegmentDroppedEarly (8): a segment of the Raft log is deleted before the copies of its live records are on disk.
	SegmentDroppedEarly = false
	// MarkerUnflushed (9): the marker of a received snapshot claims its index before the installed state is flushed.
	MarkerUnflushed = false
	// ReadsGoBack (0): after a crash, a replica answers stale reads before it has applied its log again.
	ReadsGoBack = false
	// WatermarkSkipped (A): a merged read of a partitioned stream does not close the partitions that are behind its cursor.
	WatermarkSkipped = false
	// ChildEarly (B): after a SCALE, a group reads a new partition without waiting for its parent.
	ChildEarly = false
	// PartRepeated (C): a part of an intent runs again when it is delivered again.
	PartRepeated = false
	// DroppedBeforeCommit (D): the entries of an upload leave the disk when it begins.
	DroppedBeforeCommit = false
	// LiveSegmentCollected (E): the object of an upload becomes garbage although its commit counts.
	LiveSegmentCollected = false
	// CommittedGivenUp (F): a replica follows a leader that lacks its committed records.
	CommittedGivenUp = false
	// VouchesAfterCrash (G): after a crash, a replica votes without comparing the logs of all voters.
	VouchesAfterCrash = false
	// ForgettingIgnored (H): a node that knows that it has forgotten something votes as after any crash.
	ForgettingIgnored = false
	// ElectionWithoutMajority (I): a replica that has lost its leader calls an election, whatever the other voters say.
	ElectionWithoutMajority = false
	// DeferredSkipped (J): a view lacks the writes that the applier still keeps in memory.
	DeferredSkipped = false
	// OriginSkipped (O): after a CONVERT, a group reads the partitions before it has passed the cut.
	OriginSkipped = false
	// RateForgotten (R): a new leader reads its groups again, without the deliveries that RATE has counted.
	RateForgotten = false
	// UnfitLeads (U): a node that is unfit to lead keeps its leaderships.
	UnfitLeads = false
	// StatusBlind (S): the status ignores broken links and slow disks.
	StatusBlind = false
)
