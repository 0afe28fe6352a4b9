package level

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
