package shard

import (
	"millrace/internal/base/replybuf"
	"millrace/internal/format/cold"
	"millrace/internal/format/growth"
	"millrace/internal/format/intent"
	"millrace/internal/format/stall"
	"millrace/internal/kv"
	"millrace/resp"
)

// Machine is the replicated state machine of a shard. One goroutine at a time applies records. Only that goroutine calls
// a method, unless its comment says that it may run beside the applier.
//
// A machine with few features embeds [Defaults], and writes only the methods that this type lacks.
type Machine interface {
	Executor
	Querier
	Budgeter
	Timekeeper
	Scheduler
	Blocker
	Tiered
	Splitter
	Coordinator
	Profiler
	Mutable
}

// Executor is the part of a Machine that applies records. The applier calls it in this order:
//
//	for each record:  SetLevel, BeginRecord, ExpectReply and Apply for each call, EndRecord, Published, Marked
//	for each batch:   Flush, Committed, Touched
type Executor interface {
	// SetLevel is called before the calls of each record, with the record's level. A new leader that has yet to
	// hear of an upgrade writes the level before, so the level can fall from one record to the next.
	SetLevel(level uint8)
	// BeginRecord is called before the calls of each record. Unlike a batch, a record is the same on all replicas,
	// so the machine may store the effects of its calls together.
	BeginRecord()
	// EndRecord is called after them, and writes into b what they share.
	EndRecord(b kv.Batch) error
	// ExpectReply is called before each Apply, and says whether this replica uses the replies. If not, they may lack their
	// contents. Otherwise they may lie in lists, and are valid until that is reset. No stored byte and no unit may depend on either.
	ExpectReply(wanted bool, lists *replybuf.Builder)
	// Apply runs one call's commands at nowMS, which never goes back, and returns one
	// reply for each command, or the refusal of the whole call, which then has changed
	// nothing. It must be deterministic. An error halts the shard: the disk failed, or the
	// command is unknown. The words stay valid, but they belong to the log. The slices that
	// hold the words are used again once Apply has returned.
	Apply(b kv.Batch, nowMS int64, cmds [][][]byte) (replies []resp.Value, refusal *resp.Value, err error)
	// Flush writes into b the effects that Apply kept in memory. It is called once for
	// each batch.
	Flush(b kv.Batch) error
	// Committed tells the machine that the batch has been committed.
	Committed()
	// Reset drops caches, because the state below was replaced.
	Reset()
	// Touched returns the keys that are worth a look for blocked calls since it was last
	// called; all means that every key is. The keys are valid until the next Apply.
	Touched() (keys [][]byte, all bool)
	// Published is called after the calls of each record. It returns their messages, which the caller keeps.
	Published() []byte
	// Marked returns the token of a command in the last record that asks all replicas for a Verification, or 0.
	// It also returns how fast the state may be read for that.
	Marked() (token, bytesPerSecond uint64)
	// CacheBytes returns the memory in which the shard may keep the machine's writes for a while; see package writeback.
	// It is called for each batch. A machine that reads the state past the shard's batches and views must return zero.
	CacheBytes() int
}

// Querier is the part of a Machine that answers reads.
type Querier interface {
	// ReadWithin runs one call's read-only commands on a view, and returns one reply for each, or the refusal of the
	// whole call. The replies may take within bytes of memory. taken is what they take, or math.MaxInt if they would
	// take more; then they are of no use. It may run beside the applier.
	//
	// The reply to a single command may have lists in the memory of lists, which may be nil. That has bounds of its own, in place
	// of within. taken includes these lists.
	ReadWithin(v kv.Reader, nowMS int64, cmds [][][]byte, within int, lists *replybuf.Builder) (replies []resp.Value, refusal *resp.Value, taken int, err error)
}

// Budgeter is the part of a Machine that bounds the work, the memory and the growth of a call. The leader chooses the
// bounds and writes them into the record, so that all replicas refuse the same calls.
type Budgeter interface {
	// Spent returns the units of work that the last call of Apply has taken. All replicas
	// must count alike.
	Spent() int
	// MayBeLong reports whether a command may run for seconds. It may run beside the applier.
	MayBeLong(argv [][]byte) bool
	// Identify returns what a call has in common with its repetitions. It may run beside the applier.
	Identify(cmds [][][]byte) stall.Call
	// SetTrial says whether the next call gets only a small budget. All replicas hear the same.
	SetTrial(yes bool)
	// Overspent reports whether the last call of Apply was refused for exceeding its budget.
	Overspent() bool
	// OwnMemoryHalvings says how much less than usual this node can afford for a call. The leader writes that into each call.
	// It may run beside the applier.
	OwnMemoryHalvings() uint8
	// SetMemoryHalvings hands the leader's number for the next call to every replica.
	SetMemoryHalvings(n uint8)
	// OwnGrowthLimit returns the limit that this node, as the leader, gives a call that has none yet. It may run beside the applier.
	OwnGrowthLimit(cmds [][][]byte) growth.Limit
	// LimitGrowth hands the leader's limit for the next call to every replica.
	LimitGrowth(l growth.Limit)
	// Growth returns the report of the last call of Apply.
	Growth() growth.Report
}

// Timekeeper is the part of a Machine that follows the shard's time when it jumps, is set back, or lags behind another shard's.
type Timekeeper interface {
	// ClockJumped is called before the calls of a record if so much of the time since the record before may not have passed.
	// Periods that the machine measures must not end early because of it.
	ClockJumped(b kv.Batch, ms int64) error
	// ClockStepped is like ClockJumped, but after a start it counts all the time since the record before. atMS is the record's time.
	ClockStepped(b kv.Batch, atMS, ms int64) error
	// MayResetTime reports whether the machine can go on after the shard's time was set back. It may run beside the applier.
	MayResetTime() bool
	// ResetTime is called for a record that asks for the earlier time toMS. If it returns false, the time stays at fromMS.
	// Otherwise the machine's cut time is at least fromMS from now on; see RaiseCutTime.
	ResetTime(b kv.Batch, fromMS, toMS int64) (done bool, err error)
	// Cause returns the time of the record of another shard that a command follows from, or zero. The leader tries not to
	// stamp the command earlier. It may run beside the applier.
	Cause(argv [][]byte) (ms int64)
	// RaiseCutTime is called before the calls of a record whose cause was too far ahead to follow. Backups of moments
	// before ms, the time of that cause, must end before the record.
	RaiseCutTime(b kv.Batch, ms int64) error
	// CutTime returns the highest such time, or zero. It may run beside the applier.
	CutTime(v kv.Reader) (ms int64, err error)
}

// Scheduler is the part of a Machine whose state changes by the passing of time alone. No replica acts on its own
// clock: such changes go through the log. All its methods but Next may run beside the applier.
type Scheduler interface {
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
	// Overdue is Due for leases, which end unless other nodes confirm them in time. A new leader holds its command back
	// for Timing.LeaseGrace, because the confirmations may have waited for the election.
	Overdue(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error)
	// Shorten returns a command of Due that does a small part of its work, so that writes wait less for it, or the command itself.
	Shorten(argv [][]byte) [][]byte
}

// Blocker is the part of a Machine that has blocking commands.
type Blocker interface {
	// Block reads the words of a blocking command once, for a call that may wait. A machine without such commands
	// returns nil. It may run beside the applier.
	Block(argv [][]byte) Blocked
	// Adds returns the key to which a command adds an entry, or nil for other commands. It may run
	// beside the applier.
	Adds(argv [][]byte) []byte
	// Stock returns how many entries of key wait for the calls of a group, or more, but never
	// fewer. It is zero only if none of the calls would answer anything. The goroutine that applies
	// calls it between two batches.
	Stock(v kv.Reader, nowMS int64, key []byte, group string) (int, error)
}

// Blocked is the command of one blocked call. Its methods change nothing; they may run
// beside each other and beside the applier.
type Blocked interface {
	// Keys returns the keys that the command waits on.
	Keys() [][]byte
	// Takes returns the group for which the command takes entries, and how many of one key at
	// most. No other call of the group gets these entries. The command changes the state when it
	// finds something, so it has to be proposed. ok is false for a command that only reads.
	Takes() (group string, most int, ok bool)
	// Ages reports whether time alone can make the command answer something. No record
	// touches its keys then.
	Ages() bool
	// Ready reports whether the command, run now, would answer data or an error.
	Ready(v kv.Reader, nowMS int64) (bool, error)
	// Read runs a command that does not write, and that was found ready after it had
	// waited. An error that would have refused it at the start need not end it.
	Read(v kv.Reader, nowMS int64, lists *replybuf.Builder) (resp.Value, error)
}

// Popper is implemented by a Blocked that may pop an element of a list or a sorted set.
type Popper interface {
	// Pops reports whether it does. Then Takes is true, and the group has only pops.
	Pops() bool
	// Ignores reports whether a pop that has waited takes a reply for null, and goes on waiting.
	Ignores(reply resp.Value) bool
}

// Tiered is the part of a Machine whose writes may need cold entries. A read returns a *cold.Miss if it needs a block that
// its view, a cold.Source, does not have.
type Tiered interface {
	// Missed returns the blocks for lack of which the last call of Apply was refused, or nil.
	Missed() *cold.Miss
	// Wishes returns and forgets the blocks that commands will need soon.
	Wishes() []cold.Ref
}

// Splitter is the part of a Machine that divides its state when the shard is split.
type Splitter interface {
	// MaySplit reports whether the shard can be split before slot at.
	MaySplit(at uint16) bool
	// Split writes into b the records with which two heirs go on. The shard's machine is not used any more.
	Split(b kv.Batch, at uint16) error
}

// Coordinator is the part of a Machine that stores work for other shards. Its methods may run beside the applier.
type Coordinator interface {
	// OpenIntents returns the number of intents that have not ended, and the time of the oldest.
	OpenIntents(v kv.Reader) (open int, oldestMS int64, err error)
	// HasReceipts reports whether the shard remembers work that it has done for others.
	HasReceipts(v kv.Reader) (bool, error)
	// FirstIntents returns the oldest open intent of each section that has one. The time of an intent may lie ahead, and
	// then tells no age, so the shard watches how long these stay.
	FirstIntents(v kv.Reader) ([]intent.ID, error)
}

// Profiler is the part of a Machine that tells operators which slots, keys and scripts make its load.
type Profiler interface {
	// Key returns the first key of a command, or nil. It may run beside the applier.
	Key(argv [][]byte) []byte
	// SetProposed says whether this replica has proposed the record that is applied next.
	SetProposed(yes bool)
	// Sampled takes the commands of a call that stands for so many calls. It may run beside the applier.
	Sampled(cmds [][][]byte, calls int)
}

// Mutable is the part of a Machine that only the mutants of this package call, which otherwise treats all commands and keys alike.
type Mutable interface {
	// IsAck reports whether a command acknowledges entries.
	IsAck(argv [][]byte) bool
	// IsPending reports whether a key is that of a pending entry.
	IsPending(key []byte) bool
	// IgnoreBudget lets calls spend as much as they like.
	IgnoreBudget(yes bool)
}
