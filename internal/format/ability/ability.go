// Package ability lists all that a shard may ask of its state machine beyond shard.Machine, which the comments here call Machine.
//
// An outsider's machine may lack any ability, so the shard looks for each one once, with [Of]. Millrace's own machine must have
// [All] of them, and the compiler checks that. Otherwise a renamed method would silently change what the replicas compute.
package ability

import (
	"millrace/internal/format/cold"
	"millrace/internal/format/growth"
	"millrace/internal/format/intent"
	"millrace/internal/format/stall"
	"millrace/internal/kv"
	"millrace/resp"
)

// Leveled is implemented by a Machine whose commands depend on the feature level.
type Leveled interface {
	// SetLevel is called before the calls of each record, with the record's level. A new leader that has yet to
	// hear of an upgrade writes the level before, so the level can fall from one record to the next.
	SetLevel(level uint8)
}

// Metered is implemented by a Machine that counts the work of a call, so that a record
// cannot hold the shard for long.
type Metered interface {
	// Spent returns the units of work that the last call of Apply has taken. All replicas
	// must count alike.
	Spent() int
}

// Coalescer is implemented by a Machine that stores the effects of a record's calls together. Unlike a batch, a record is
// the same on all replicas.
type Coalescer interface {
	// BeginRecord is called before the calls of each record.
	BeginRecord()
	// EndRecord is called after them, and writes into b what they share.
	EndRecord(b kv.Batch) error
}

// SteadyClocked is implemented by a Machine that measures periods which must not end early when the shard's clock jumps ahead.
type SteadyClocked interface {
	// ClockJumped is called before the calls of a record if so much of the time since the record before may not have passed.
	ClockJumped(b kv.Batch, ms int64) error
	// ClockStepped is like ClockJumped, but after a start it counts all the time since the record before. atMS is the record's time.
	ClockStepped(b kv.Batch, atMS, ms int64) error
}

// TimeResetter is implemented by a Machine that can go on after the shard's time was set back. Other machines never see that.
type TimeResetter interface {
	// ResetTime is called for a record that asks for the earlier time toMS. If it returns false, the time stays at fromMS.
	// Otherwise the machine's cut time is at least fromMS from now on; see CutTimed.
	ResetTime(b kv.Batch, fromMS, toMS int64) (done bool, err error)
}

// Causal is implemented by a Machine with commands that follow from records of other shards.
type Causal interface {
	// Cause returns the time of the record that a command follows from, or zero. The leader tries not to stamp the
	// command earlier. It may run beside the applier.
	Cause(argv [][]byte) (ms int64)
}

// CutTimed is implemented by a Causal machine that runs a command whose cause is too far ahead to follow. The record then says
// that backups of moments before that cause must end before it.
type CutTimed interface {
	// RaiseCutTime is called with that time, before the calls of such a record.
	RaiseCutTime(b kv.Batch, ms int64) error
	// CutTime returns the highest such time, or zero. It may run beside the applier.
	CutTime(v kv.Reader) (ms int64, err error)
}

// Blocker is implemented by a Machine that has blocking commands. Blocked is shard.Blocked.
type Blocker[Blocked any] interface {
	// Block reads the words of a blocking command once, for a call that may wait.
	Block(argv [][]byte) Blocked
	// Adds returns the key to which a command adds an entry, or nil for other commands. It may run
	// beside the applier.
	Adds(argv [][]byte) []byte
	// Stock returns how many entries of key wait for the calls of a group, or more, but never
	// fewer. It is zero only if none of the calls would answer anything. The goroutine that applies
	// calls it between two batches.
	Stock(v kv.Reader, nowMS int64, key []byte, group string) (int, error)
}

// Timed is implemented by a Machine whose state changes by the passing of time alone. No
// replica acts on its own clock: such changes go through the log.
type Timed interface {
	// Due returns the command that the leader is to propose at nowMS. If there is none it
	// returns nil, and the time at which to ask again if no record is applied before;
	// zero means never.
	//
	// The command, applied at nowMS or later, must make progress, because the next one
	// follows it until nothing is due any more. Its reply is an integer: how much it did.
	// Applied when nothing is due, it must change nothing.
	Due(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error)
	// Next returns a time before which no command is due, or zero if none will be. The goroutine that applies calls it
	// after each batch of records. It may return zero as long as no record was applied.
	Next() int64
}

// Leaser is implemented by a Timed machine with leases, which end unless other nodes confirm them in time.
type Leaser interface {
	// Overdue is Due for leases. A new leader does not call it for Timing.LeaseGrace, because the confirmations
	// may have waited for the election.
	Overdue(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error)
}

// Shortener is implemented by a Timed machine that can do less work in a command, so that writes wait less for it.
type Shortener interface {
	// Shorten returns a command of Due that does a small part of its work, or the command itself.
	Shorten(argv [][]byte) [][]byte
}

// Tiered is implemented by a Machine whose writes may need cold entries. The goroutine that applies calls its methods.
// A read of such a machine returns a *cold.Miss if it needs a block that its view, a cold.Source, does not have.
type Tiered interface {
	// Missed returns the blocks for lack of which the last call of Apply was refused, or nil.
	Missed() *cold.Miss
	// Wishes returns and forgets the blocks that commands will need soon.
	Wishes() []cold.Ref
}

// Splitter is implemented by a Machine whose shard can be split.
type Splitter interface {
	// MaySplit reports whether the shard can be split before slot at.
	MaySplit(at uint16) bool
	// Split writes into b the records with which two heirs go on. The shard's machine is not used any more.
	Split(b kv.Batch, at uint16) error
}

// Sizer is implemented by a Machine that can bound the memory of what a read answers.
type Sizer interface {
	// ReadWithin is Read with replies of at most so many bytes of memory. taken is what they
	// take, or math.MaxInt if they would take more; then they are of no use.
	ReadWithin(v kv.Reader, nowMS int64, cmds [][][]byte, within int) (replies []resp.Value, refusal *resp.Value, taken int, err error)
}

// Keyed is implemented by a Machine whose commands have keys, so that the busiest slots of a shard are known.
type Keyed interface {
	// Key returns the first key of a command, or nil. It may run beside the applier.
	Key(argv [][]byte) []byte
}

// Itemizer is implemented by a Machine that tells operators which scripts and keys make its load.
type Itemizer interface {
	// SetProposed says whether this replica has proposed the record that is applied next.
	SetProposed(yes bool)
	// Sampled takes the commands of a call that stands for so many calls. It may run beside the applier.
	Sampled(cmds [][][]byte, calls int)
}

// Publisher is implemented by a Machine whose commands publish messages.
type Publisher interface {
	// Published is called after the calls of each record. It returns their messages, which the caller keeps.
	Published() []byte
}

// Marker is implemented by a Machine with a command that asks all replicas for a Verification.
type Marker interface {
	// Marked returns the token of such a command in the record that was just applied, or 0, and how fast the state may be read.
	Marked() (token, bytesPerSecond uint64)
}

// Coordinator is implemented by a Machine that stores work for other shards. Its methods may run beside the applier.
type Coordinator interface {
	// OpenIntents returns the number of intents that have not ended, and the time of the oldest.
	OpenIntents(v kv.Reader) (open int, oldestMS int64, err error)
	// HasReceipts reports whether the shard remembers work that it has done for others.
	HasReceipts(v kv.Reader) (bool, error)
}

// IntentLister is implemented by a Coordinator whose intents may have times that lie ahead, and so tell no age.
type IntentLister interface {
	// FirstIntents returns the oldest open intent of each section that has one. It may run beside the applier.
	FirstIntents(v kv.Reader) ([]intent.ID, error)
}

// Deferrable is implemented by a Machine that reads the state only through the batches and views that the shard hands it.
// The shard may keep the writes of such a machine in memory for a while; see package writeback.
type Deferrable interface {
	// CacheBytes returns the memory that the shard may use for that. It is called for each batch.
	CacheBytes() int
}

// MemoryOwner is implemented by a Machine that knows how much memory its node has.
type MemoryOwner interface {
	// OwnMemoryHalvings says how much less than usual this node can afford for a call. The leader writes that into each call.
	OwnMemoryHalvings() uint8
}

// MemoryBounded is implemented by a Machine that bounds the memory of a call.
type MemoryBounded interface {
	// SetMemoryHalvings hands the leader's number for the next call to every replica.
	SetMemoryHalvings(n uint8)
}

// GrowthBounded is implemented by a Machine that bounds and reports the bytes that a call adds.
type GrowthBounded interface {
	// OwnGrowthLimit returns the limit that this node, as the leader, gives a call that has none yet. It may run beside the applier.
	OwnGrowthLimit(cmds [][][]byte) growth.Limit
	// LimitGrowth hands the leader's limit for the next call to every replica.
	LimitGrowth(l growth.Limit)
	// Growth returns the report of the last call of Apply.
	Growth() growth.Report
}

// LongRunner is implemented by a Machine with commands that may run for seconds.
type LongRunner interface{ MayBeLong(argv [][]byte) bool }

// Rationed is implemented by a Machine whose calls may exceed their budgets, so that the leader can bound the time of such calls.
type Rationed interface {
	// Identify returns what a call has in common with its repetitions. It may run beside the applier.
	Identify(cmds [][][]byte) stall.Call
	// SetTrial says whether the next call gets only a small budget. All replicas hear the same.
	SetTrial(yes bool)
	// Overspent reports whether the last call of Apply was refused for exceeding its budget.
	Overspent() bool
}

// Mutable is implemented by a Machine that helps the mutants of package shard, which otherwise treats all commands and keys alike.
type Mutable interface {
	// IsAck reports whether a command acknowledges entries.
	IsAck(argv [][]byte) bool
	// IsPending reports whether a key is that of a pending entry.
	IsPending(key []byte) bool
	// IgnoreBudget lets calls spend as much as they like.
	IgnoreBudget(yes bool)
}
