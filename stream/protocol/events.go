package protocol

import "sync/atomic"

// Event is something that streams and groups do by themselves.
type Event int

// The events that a shard counts.
const (
	DueWork        Event = iota // a unit of work in a _DUE
	Trimmed                     // a policy has deleted an entry
	TrimmedPending              // such an entry has left a pending list
	Redelivered                 // a retry policy has delivered an entry again
	DeadTimedOut                // an entry has become a dead letter, for one of these reasons
	DeadFailed
	DeadRejected
	DeadUnfiltered
	GroupPaused  // DEAD-PAUSE has paused a group
	Promoted     // a scheduled entry was added to its stream
	Replaced     // compaction has deleted an entry
	FilterFailed // the filter of a group could not be computed for an entry
	DeadTrimmed  // an entry has become a dead letter, because its stream spared too many
	numEvents
)

// Events has the count of each Event, for all shards that share it. The counts are not part of the state.
type Events [numEvents]atomic.Uint64
