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

	// NewCommandRules lets the rules of a user name SENTINEL and the new subcommands of MILLRACE, which version 1.0 cannot read.
	NewCommandRules = Five
)
