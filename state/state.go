package state

import (
	"sync/atomic"

	"millrace/internal/base/level"
	"millrace/internal/base/replybuf"
	"millrace/internal/format/changes"
	"millrace/internal/format/cold"
	"millrace/internal/format/database"
	"millrace/internal/format/growth"
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/txn"
	"millrace/state/script"
	"millrace/stream"
	"millrace/stream/protocol"
)

// State is the state machine of one shard: the keys of a run of slots.
//
// The goroutine that applies records owns a State: only it may call BeginRecord, Apply, EndRecord, Flush,
// Committed, Reset and Touched. The other methods use no field that changes, and may run at the same
// time.
type State struct {
	firstSlot, lastSlot uint16

	store   *keyspace.Store
	streams stream.State
	scripts script.State
	intents txn.State
	tx      call // the one being applied; reused

	level atomic.Uint32 // see SetLevel
	draws atomic.Uint64 // see keyspace.Tx.Draws

	lookups *keyspace.Lookups // of reads; nil: not counted
	changes *atomic.Uint64    // see CountChanges; nil: not counted

	keys        *keyspace.KeySampler  // see CountKeys; nil: not counted
	proposed    bool                  // see SetProposed
	useDatabase func(database.Number) // see OnDatabase; may be nil
	takes       keyspace.TakeObserver // see ObserveTakes; may be nil
	changed     *changes.Log          // see LogChanges; nil: not logged

	halvings    uint8         // see SetMemoryHalvings
	trial       bool          // see SetTrial
	growthLimit growth.Limit  // see LimitGrowth
	growth      growth.Report // see Growth

	unanswered bool              // see ExpectReply
	lists      *replybuf.Builder // likewise; may be nil

	spendthrift         bool   // see IgnoreBudget
	maxWork, maxMemory  int    // see LowerBudgets
	markToken, markRate uint64 // see Marked
}

// New returns the state machine of a shard with the slots firstSlot to lastSlot.
func New(firstSlot, lastSlot uint16) *State {
	s := &State{firstSlot: firstSlot, lastSlot: lastSlot, store: keyspace.NewStore(firstSlot, lastSlot)}
	s.streams.Store = s.store
	s.SetLevel(level.Served.Max)
	return s
}

// BeginRecord says that the following calls of Apply, up to EndRecord, are those of one record. The entries that they add
// to a stream share blocks. A call outside of a record is a record by itself.
func (s *State) BeginRecord() {
	s.streams.BeginRecord()
	s.scripts.BeginRecord()
}

// EndRecord writes the entries of the record into b.
func (s *State) EndRecord(b kv.Batch) error {
	s.scripts.EndRecord()
	return s.streams.EndRecord(b)
}

// Flush writes all changes that Apply kept in memory into b. The owner calls it once for a batch, before it commits the batch.
func (s *State) Flush(b kv.Batch) error {
	return keyspace.FirstError(s.streams.FlushKeys(b), s.store.FlushRemoved(b))
}

// Committed keeps the caches within their bounds after a commit.
func (s *State) Committed() {
	s.store.ReleaseLargeCall()
	s.changed.Commit(&s.store.Changes)
	s.intents.Committed()
	s.streams.Committed()
}

// Reset drops everything in memory, because the stored state was replaced by a snapshot.
func (s *State) Reset() {
	s.scripts.ForgetSources()
	s.streams.Reset()
	s.streams.Journal.Lose()
	s.streams.Moves.Lose()
	s.store.Changes.Lose()
	s.changed.Commit(&s.store.Changes)
}

// Touched returns the keys that commands touched since the last call, in that order. Calls that are blocked on them may
// now be ready. all means that every key was touched. The caller may keep the slice.
func (s *State) Touched() (names [][]byte, all bool) { return s.store.Touched() }

// Published returns the messages of the calls since it was last called, in the format of package feed, or nil. Those of
// a call that was undone are not among them. The caller may keep the slice.
func (s *State) Published() (messages []byte) {
	messages, s.store.Published = s.store.Published, nil
	return messages
}

// Missed returns the blocks that the last call of Apply needs if its refusal was that for cold entries, and otherwise nil.
func (s *State) Missed() *cold.Miss { return s.streams.Missed() }

// Wishes returns and forgets the cold blocks that commands will need soon. Only the goroutine that applies may call it.
func (s *State) Wishes() []cold.Ref { return s.streams.Wishes() }

// OpenIntents returns the number of open intents on a view, and the time of the oldest. It may run beside the owner of s.
func (s *State) OpenIntents(v kv.Reader) (open int, oldestMS int64, err error) {
	return txn.Open(&keyspace.Tx{KV: v, FirstSlot: s.firstSlot, LastSlot: s.lastSlot})
}

// CountIntents is OpenIntents without the time, and reads only one record.
func (s *State) CountIntents(v kv.Reader) (int, error) {
	return txn.CountOpen(&keyspace.Tx{KV: v, FirstSlot: s.firstSlot, LastSlot: s.lastSlot})
}

// FirstIntents returns the oldest open intent of each section on a view. It may run beside the owner of s.
func (s *State) FirstIntents(v kv.Reader) ([]intent.ID, error) {
	return txn.FirstOpen(&keyspace.Tx{KV: v, FirstSlot: s.firstSlot, LastSlot: s.lastSlot})
}

// CutTime returns the highest value of RaiseCutTime on a view, or zero. It may run beside the owner of s.
func (s *State) CutTime(v kv.Reader) (ms int64, err error) { return txn.RaisedCutTime(v, s.firstSlot) }

// RaiseCutTime says that backups of moments before ms end before this record. It precedes the calls of the record.
func (s *State) RaiseCutTime(b kv.Batch, ms int64) error { return txn.RaiseCutTime(b, s.firstSlot, ms) }

// HasReceipts reports whether a view has any receipts of intents. It may run beside the owner of s.
func (s *State) HasReceipts(v kv.Reader) (bool, error) {
	return txn.HasReceipts(&keyspace.Tx{KV: v, FirstSlot: s.firstSlot, LastSlot: s.lastSlot})
}

// The methods below must be called before s is used. The counts are not part of the state.

// OnUnattended makes s call wake after each commit of an Unattended intent. wake must not block.
func (s *State) OnUnattended(wake func()) { s.intents.Wake = wake }

// CountEvents makes s count in e.
func (s *State) CountEvents(e *protocol.Events) { s.streams.Events = e }

// CountJobEvents makes s count in j.
func (s *State) CountJobEvents(j *keyspace.JobEvents) { s.store.JobEvents = j }

// CountChanges makes s add to n the number of commands that change something.
func (s *State) CountChanges(n *atomic.Uint64) { s.changes = n }

// LimitFronts bounds the memory of what the trims of s read ahead.
func (s *State) LimitFronts(bytes func() int) { s.streams.FrontBytes = bytes }

// LimitCopies is LimitFronts for the copies of lists that are searched often.
func (s *State) LimitCopies(bytes func() int) { s.streams.Copies.MaxBytes = bytes }

// ObserveTakes makes s tell o about the calls that take jobs.
func (s *State) ObserveTakes(o keyspace.TakeObserver) { s.takes = o }

// LogChanges makes s tell l which keys it has changed.
func (s *State) LogChanges(l *changes.Log) { s.changed = l }

// CountLookups makes s count the look-ups of its reads in l.
func (s *State) CountLookups(l *keyspace.Lookups) { s.lookups = l }
