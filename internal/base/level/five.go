package level

// Five is the level after release 1.0. A check names one of the rules below instead, so that its reader learns what changes.
const Five = 5

// The rules that level 5 brings.
const (
	// LargeMembers lets a member of a set or a sorted set, and a field of a hash, be as large as a value.
	LargeMembers = Five

	// StoreCommands brings SUNIONSTORE, SINTERSTORE, SDIFFSTORE, ZUNIONSTORE and ZINTERSTORE.
	StoreCommands = Five

	// HyperLogLog brings PFADD, PFCOUNT and PFMERGE.
	HyperLogLog = Five

	// FlushSetting brings the cluster's setting flushdb, which is on in a cluster that is created at this level.
	FlushSetting = Five

	// RefusalsUndo undoes a whole script or EXEC if one of its commands meets a refusal that Redis does not have.
	RefusalsUndo = Five

	// NamedInScripts names the command that a script may not call, or that Millrace lacks.
	NamedInScripts = Five

	// CappedByCount lets a capped stream go on while the disks are nearly full, whatever the sizes of its entries.
	CappedByCount = Five

	// TakingStopsFirst lets a nearly full disk refuse the commands that take a job before those that keep one.
	TakingStopsFirst = Five

	// GroupLedger lets MAX-PENDING and RATE follow the work among the partitions of a stream, in place of fixed shares and loans.
	GroupLedger = Five

	// CausesKeepTheClock lets a step from a shard with a faster clock run without a jump of its own shard's clock.
	CausesKeepTheClock = Five

	// PlacesAreJobs makes a retry or a claim wait for a place of MAX-PENDING, and frees a place at the end of ACK-TIMEOUT.
	PlacesAreJobs = Five

	// HeldKeysInPages opens a new partition to an ordered or fair group however many keys are busy in the old one.
	HeldKeysInPages = Five

	// HeldByNamesAll lets held-by name a pause, and the busy keys of an ordered group.
	HeldByNamesAll = Five

	// NullMeansNothing lets a partition tell a reader that entries are about to be released.
	NullMeansNothing = Five

	// DeclarationsAreNoChanges lets any number of workers declare a partitioned stream's options and their own names at once.
	DeclarationsAreNoChanges = Five

	// CapsReachTheOrigin removes the entries from before a CONVERT once a cap removes later ones.
	CapsReachTheOrigin = Five

	// HandoversMerge keeps the delayed entries of a key in order across more than one CONVERT or SCALE.
	HandoversMerge = Five

	// TrimsAreCounted counts for each group the entries that a trim takes before the group has delivered them.
	TrimsAreCounted = Five

	// OldNamesCostLittle lets XPENDING, and XINFO GROUPS of a partitioned stream, answer however many consumers a group has had.
	OldNamesCostLittle = Five

	// CountedRanges lets a sorted set keep the results of a script's ZCOUNTs up to date.
	CountedRanges = Five

	// GapTables lets the metadata of a list name each of its gaps.
	GapTables = Five

	// InsertsLeaveGaps lets a script's LINSERT that moves many elements leave room for the next ones, and a walk step between distant gaps.
	InsertsLeaveGaps = Five

	// NewCommandRules lets the rules of a user name SENTINEL and the new subcommands of MILLRACE, which version 1.0 cannot read.
	NewCommandRules = Five
)
