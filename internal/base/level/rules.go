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

// Six is the level after release 1.1. A check names one of the rules below instead.
const Six = 6

// The rules that level 6 brings.
const (
	// FormerAddresses lets the map keep the peer address that a node had before its last move.
	FormerAddresses = Six

	// StartsAreKept lets a node store its earlier starts, so that a copy can tell what it lacks however often it has restarted.
	StartsAreKept = Six

	// StreamsShareTheReply divides the bounds of one reply among the streams of an XREAD or XREADGROUP.
	StreamsShareTheReply = Six

	// KeylessAreCounted counts the entries that lack the field of a partitioned stream, or of an ordered or fair group.
	KeylessAreCounted = Six

	// GroupsHaveStates lets a group store the failures of its filter, and a census in a record report the facts of a group's state.
	GroupsHaveStates = Six

	// BusyKeysNeedNoAllowance lets a partition whose waiting keys are all busy be held by them, and not by its part of a limit.
	BusyKeysNeedNoAllowance = Six

	// GrowthLimits lets a record bound the bytes that a call adds, while the disks are nearly full.
	GrowthLimits = Six

	// LimitsFollowTheCut keeps a limited group delivering after a CONVERT or a SCALE: an origin with a backlog begins with the
	// whole limits, a drained parent wants no tokens, and an allowance of a RATE moves together with its spent tokens.
	LimitsFollowTheCut = Six

	// LastDeliveryAlone puts the last delivery of an entry into a reply of its own.
	LastDeliveryAlone = Six

	// RetriesTakeTurns begins a reply with new entries if retries have filled the one before it.
	RetriesTakeTurns = Six

	// ChunksCountDeletions marks each chunk that counts all its deleted entries, so that a trim need not read the next entry.
	ChunksCountDeletions = Six

	// TrimsDeleteRanges deletes the trimmed entries of short streams, and those of exact trims, with range tombstones.
	TrimsDeleteRanges = Six

	// RadixTreeIsSampled lets XINFO STREAM estimate radix-tree-nodes from fewer chunks.
	RadixTreeIsSampled = Six

	// CountsFromOutside lets ZCOUNT count the members outside its range, if those are few.
	CountsFromOutside = Six

	// RunsDeleteRanges lets a script or an EXEC remove many neighbouring members of a sorted set with range tombstones.
	RunsDeleteRanges = Six

	// LargeScriptReplies lets the reply of a script share the script's strings, and take more of its budget of memory.
	LargeScriptReplies = Six

	// TrialBudgets lets a record give a call a small budget, because calls like it have exceeded the whole one.
	TrialBudgets = Six

	// MoreSentinelRules lets the rules of a user name the subcommands of SENTINEL that version 1.1 cannot read, such as MYID.
	MoreSentinelRules = Six

	// WrongWordsAreNamed ends a refusal that Redis does not have with the argument that is wrong.
	WrongWordsAreNamed = Six

	// FieldsHaveNoExpiry brings HTTL, HPTTL, HEXPIRETIME, HPEXPIRETIME and HPERSIST, which answer that no field expires.
	FieldsHaveNoExpiry = Six

	// TimeResets lets a record set a shard's time back to the clocks.
	TimeResets = Six
)
