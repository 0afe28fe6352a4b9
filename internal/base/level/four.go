package level

// Four is the level after release 0.2. Until it is active, nodes send and keep only bytes that 0.2 can read.
// A check names one of the rules below instead.
const Four = 4

// The rules that level 4 brings for data types and commands.
const (
	// LargeValues raises the limits of a value, a command, a MULTI and the watched keys.
	LargeValues = Four

	// ManyElements lets a command name more than 10,000 members or fields.
	ManyElements = Four

	// SetAlgebra brings SUNION, SINTER and SDIFF.
	SetAlgebra = Four

	// MultiPops brings LMPOP, ZMPOP and their blocking forms, whose lease holds several elements.
	MultiPops = Four

	// LongListSearches lets a command search a long list, because several elements share a unit of work.
	LongListSearches = Four

	// LargeKeySearches lets KEYS look at more names.
	LargeKeySearches = Four

	// KeysByPrefix lets KEYS read only the names with the literal prefix of its pattern, if they all lie in one slot.
	KeysByPrefix = Four

	// KeySearchesPayPerKey charges KEYS and SCAN for each key that they look at, and not for the size of the database.
	KeySearchesPayPerKey = Four

	// KeyspaceInMulti lets a transaction in a numbered database run SCAN, KEYS, RANDOMKEY, DBSIZE and FLUSHDB.
	KeyspaceInMulti = Four

	// ShortBackLengths lets RESTORE read the short back lengths in the listpacks of Valkey 9.1.
	ShortBackLengths = Four

	// RewordedRefusals brings new texts for some refusals, which scripts and receipts may store.
	RewordedRefusals = Four

	// AdaptingRules brings the ACL rules errors:close, mode:standalone and limit:script.
	AdaptingRules = Four
)

// The rules that level 4 brings for budgets and scripts.
const (
	// MemoryBudgets gives an EXEC, a script and a costly single command a budget of memory beside that of work.
	MemoryBudgets = Four

	// LargerScriptBudget raises the default of script-budget from 1 to 8.
	LargerScriptBudget = Four

	// CompiledScriptsCostLess charges a record less for each script that it has compiled already, and not only for the latest one.
	CompiledScriptsCostLess = Four

	// RevisedLua brings more settings of cjson, drops the sign of a zero argument, and charges a script's memory to its own budget.
	RevisedLua = Four
)

// The rules that level 4 brings for streams and their groups.
const (
	// GroupLimits brings fair groups, and the limits of a group such as MAX-PENDING and RATE.
	GroupLimits = Four

	// KeysTakeTurns serves the keys of an ordered or fair group in turn, so that a flood of some keys does not delay the others.
	KeysTakeTurns = Four

	// AddsWithoutSpace lets an XADD that does not grow its stream run while space is short.
	AddsWithoutSpace = Four

	// ConditionalPolicies brings if-stream-policies, which sets stream-policies only if nobody has changed them meanwhile.
	ConditionalPolicies = Four

	// CancelsUnderMirrors lets XSCHED CANCEL remove a stream's own delayed entries although a mirror holds its name.
	CancelsUnderMirrors = Four
)

// The rules that level 4 brings for partitioned streams.
const (
	// Conversions brings XPART CONVERT, and lets a mirror repeat it.
	Conversions = Four

	// PartitionedImports brings the drafts of partitions, from which an import restores a partitioned stream.
	PartitionedImports = Four

	// Handovers lets a stream with delayed entries scale, because a partition hands them over to the one that has their key.
	Handovers = Four

	// HeldKeys opens a new partition to an ordered group for all keys but those that are busy in the old one.
	HeldKeys = Four

	// StraysAreNoted makes a partition note the last entry that it has added for a key which it no longer has.
	StraysAreNoted = Four

	// IdempotenceAcrossScales keeps IDMP in force after a SCALE also for an XADD that names a partition.
	IdempotenceAcrossScales = Four

	// AddsTrimAllPartitions takes the MINID of an XADD to all partitions.
	AddsTrimAllPartitions = Four

	// PartitionsCheckOptions asks all partitions before an XCFGSET whose options depend on their entries.
	PartitionsCheckOptions = Four

	// DeadLettersAlign places a partitioned stream like its DEAD-LETTER stream, and names the difference if they do not match.
	DeadLettersAlign = Four

	// ChildrenInheritExpiring lets a new partition take entries with deadlines if its parent does.
	ChildrenInheritExpiring = Four

	// PartitionLagInRecords counts a group's unknown lag in a partition also in a record, and not only in a read.
	PartitionLagInRecords = Four
)

// The rules that level 4 brings for tiered storage.
const (
	// Rehearsals runs and undoes the parts of a transaction beforehand, so that their cold entries are loaded.
	Rehearsals = Four

	// MissesNameAllBlocks makes a command ask for the cold blocks of all its IDs at once.
	MissesNameAllBlocks = Four

	// ColdEntriesArePassed lets a group go on with other entries while a cold one waits for its block.
	ColdEntriesArePassed = Four

	// LostSegments lists the streams of each segment, and brings millrace tier drop for those that are lost.
	LostSegments = Four

	// DeliveriesCarryLosses lets _DELIVER bring the TIERLOST replies of its part, so that a lost block does not hold up a transaction.
	DeliveriesCarryLosses = Four
)

// The rules that level 4 brings for records and the cluster.
const (
	// CommitIndexInRecords notes in each record how far the log was committed, so that a replica knows that after a crash.
	CommitIndexInRecords = Four

	// ClockSkewInRecords lets a record tell of a jump of its leader's clock, and of a cut time that is far ahead of it.
	ClockSkewInRecords = Four

	// BackupsFollowCutTimes takes the moment of a backup from the highest cut time of all shards, if that is far ahead of the clock.
	BackupsFollowCutTimes = Four

	// LanesStayRefused refuses the later writes of a lane after a full queue has refused one, so that they cannot overtake it.
	LanesStayRefused = Four

	// ProbesReportWork lets a replica tell other nodes that it is busy with a record, a large read or a queue of writes.
	ProbesReportWork = Four

	// LeaderLocality brings the setting leader-locality.
	LeaderLocality = Four

	// KeyCensus brings the internal commands that describe chosen streams, lists and sorted sets for monitoring.
	KeyCensus = Four

	// CensusStamps brings _CENSUSSTAMPS, by which a census asks only the partitions that have changed.
	CensusStamps = Four

	// PushTimes stores with each element of a list the time at which it was pushed.
	PushTimes = Four
)
