package level

// Three is the level after release 0.1. A command that stores or refuses anything else than it did in that release
// does so only in a record of this level, so that replicas of both versions compute the same state.
// A check names one of the rules below instead.
const Three = 3

// The rules that level 3 brings for data types and commands.
const (
	// Databases brings the databases 1 to 15, whose keys are stored under a prefix and counted apart.
	Databases = Three

	// Lists brings the commands of lists that do not block.
	Lists = Three

	// Sets brings the commands that work on a single set.
	Sets = Three

	// ListAndSetPayloads lets RESTORE take the payload of a list or a set.
	ListAndSetPayloads = Three

	// BitFields brings BITFIELD and BITFIELD_RO.
	BitFields = Three

	// BlockingPops brings BLPOP and its relatives, with leases that put an element back if its reply is lost.
	BlockingPops = Three

	// RangeRemovalSteps lets a router remove a large range of a sorted set in steps.
	RangeRemovalSteps = Three

	// PubSub brings the commands that publish, subscribe and list channels.
	PubSub = Three

	// Scripts brings Lua scripts and the parameter script-budget.
	Scripts = Three

	// CrossSlotTransactions brings intents, by which a transaction or a change reaches the keys of several slots.
	CrossSlotTransactions = Three

	// RefusalsCostUnits charges a call for the work that comes before a refusal.
	RefusalsCostUnits = Three
)

// The rules that level 3 brings for streams and their retention.
const (
	// PartitionedStreams brings XPART, and the internal commands that read and change partitions.
	PartitionedStreams = Three

	// Tiering brings tiered storage, with its options of a stream and its part of the cluster map.
	Tiering = Three

	// EntryBlocks packs small entries into blocks, and reclaims the space of those that are deleted.
	EntryBlocks = Three

	// ExactFirstID makes the first ID in a stream's metadata exact after a trim, where it could be a lower bound.
	ExactFirstID = Three

	// ExpiredEntriesAreGone treats an entry as deleted from its deadline on, although it may still be stored.
	ExpiredEntriesAreGone = Three

	// PoliciesHoldAtOnce applies a change of stream-policies to a stream at its next use, ahead of the walk over all streams.
	PoliciesHoldAtOnce = Three

	// SizesFromTheStart knows the size of a stream with one chunk without a walk, so that FULL-BYTES holds from the first entry on.
	SizesFromTheStart = Three

	// FullStreamsMakeRoom lets a full stream take a write that frees the room it needs.
	FullStreamsMakeRoom = Three

	// CompactionWaits suspends COMPACT while a stream has TRIM-REFS ACKED or cold entries, and refuses a name whose rule would suspend it.
	CompactionWaits = Three

	// FenceFloors stores a floor for XFENCE at a promotion or a takeover, so that no number is given twice.
	FenceFloors = Three

	// ScheduleListOptions brings the options ONLY and FULL of XSCHED LIST.
	ScheduleListOptions = Three

	// SchedulesAreRedeclared lets a full or fenced stream accept a repeating entry that it has already.
	SchedulesAreRedeclared = Three

	// DueEntriesDoNotPause pauses the adding of scheduled entries only if the stream has refused one of them.
	DueEntriesDoNotPause = Three
)

// The rules that level 3 brings for consumer groups.
const (
	// OrderedGroups brings groups that deliver the entries of each key one after another.
	OrderedGroups = Three

	// ClaimsObeyPolicy applies a group's policy to XCLAIM, XAUTOCLAIM and reads of a consumer's history alike.
	ClaimsObeyPolicy = Three

	// RewindsKeepRetries lets a pending entry keep its redelivery time and its count of deliveries when XGROUP SETID moves the group back.
	RewindsKeepRetries = Three

	// MaxDeliveriesHoldsAtOnce stops the retries of an entry that has reached a lowered MAX-DELIVERIES.
	MaxDeliveriesHoldsAtOnce = Three

	// SilentNacksCountOnce lets XNACK SILENT take back only a delivery that is under way, so that a repetition changes no count.
	SilentNacksCountOnce = Three

	// ReplaysCountOnce keeps XREPLAY from adding an entry twice, and from restarting one that is under way.
	ReplaysCountOnce = Three

	// ReplaysNeedNoRoom lets a full stream refuse XREPLAY READD only for the entries that it would add anew.
	ReplaysNeedNoRoom = Three

	// NoOwnDeadLetters refuses a RENAME that would make a stream the DEAD-LETTER stream of one of its own groups.
	NoOwnDeadLetters = Three

	// ResumesResetDeadRun restarts the count of consecutive dead letters when a paused group is resumed.
	ResumesResetDeadRun = Three

	// SkipsStopAtZero keeps the filter of one stream from leaving a negative number of skips to the next stream of a read.
	SkipsStopAtZero = Three

	// LagInRecords counts a group's unknown lag also in a record, and not only in a read.
	LagInRecords = Three

	// GapsKeepLag keeps counting the lags of a stream in which expired entries have left gaps, also after DUMP and RESTORE.
	GapsKeepLag = Three
)

// The rules that level 3 brings for mirrors.
const (
	// MirrorsCarryPartitions lets a mirror copy partitioned streams, and brings the requests for a single stream that this needs.
	MirrorsCarryPartitions = Three

	// MirrorTagsAndLag brings the words TAGGED and BEHIND of _MIRROR, which extend its prefix to hash tags and store since when it lags.
	MirrorTagsAndLag = Three

	// CopiesDeferPolicies applies the rules of a stream to the entries of a mirror only after the promotion.
	CopiesDeferPolicies = Three

	// MirrorsForgetIdempotentIDs forgets a stream's idempotent IDs when a mirror takes entries back, so that a producer can add them again.
	MirrorsForgetIdempotentIDs = Three
)

// The rules that level 3 brings for the cluster and its disks.
const (
	// BlobFiles keeps large values in blob files, so that compactions move only the references to them.
	BlobFiles = Three

	// LevelIsStored keeps the highest level of a shard's records in its system record.
	LevelIsStored = Three

	// ReplicasRaiseExpect raises the expected number of nodes together with the setting replicas.
	ReplicasRaiseExpect = Three
)
