package stream

import (
	"millrace/internal/lang/glob"
	"millrace/internal/state"
	"millrace/internal/state/keyspace"
	"millrace/internal/state/streams"
	"millrace/kv"
	"millrace/stream/rdb"
)

// Blocked is a blocking command that waits until it finds something. Its methods change
// no state and may run beside each other.
type Blocked = state.Blocked

// Event is something that streams and groups do by themselves.
type Event = streams.Event

// Events has the count of each Event, for all States that share it. The counts are not part of the state.
type Events = streams.Events

// JobEvent is an Event of scripts and blocking pops. It is a type of its own because the length of Events is part of the API.
type JobEvent = keyspace.JobEvent

// JobEvents has the count of each JobEvent, for all States that share it.
type JobEvents = keyspace.JobEvents

// ID identifies an entry of a stream: milliseconds since the Unix epoch, and a sequence
// number within the millisecond.
type ID = streams.ID

// Lookups counts the names that reading commands looked up on this node, for all shards
// whose States share it. The counts are not part of the state, and differ between replicas.
// Writing commands, such as XREADGROUP, are not counted, because every replica runs them.
type Lookups = keyspace.Lookups

// State is the state machine of one shard: the keys of a run of slots. It keeps changed metadata in memory until Flush.
//
// The goroutine that applies records owns a State: only it may call BeginRecord, Apply, EndRecord, Flush,
// Committed, Reset and Touched. The other methods use no field that changes, and may run at the same
// time.
type State = state.State

// Work bounds the operations of one call of a writing command on the key space. Each command
// states its bound, because nothing else runs in the shard while the call does. An operation is a
// look-up, a step of an iterator or a write, and takes a microsecond or two.
//
// A call with w words on a stream with g groups makes at most Fixed + Word*w + WordGroup*w*g
// operations, however much its keys hold. For example, an XACK of 100 IDs with {Fixed: 100, Word: 10}
// makes 1,130 at most.
type Work = keyspace.Work

// KeyCount is the size of a database, or of its part in one shard.
type KeyCount = keyspace.KeyCount

// KeyCounts has a KeyCount for each database.
type KeyCounts = keyspace.KeyCounts

// FeedEnd is the answer to MILLRACE FEED CLOSE.
type FeedEnd = streams.FeedEnd

// Mirror says that the streams whose names begin with Prefix are copies from another cluster. Each shard stores
// all mirrors as JSON in a system key. Package mirror does the copying.
type Mirror = streams.Mirror

// Origin tells of which stream another one is the copy. It is zero for a stream that no mirror has written, and again once
// its fence is above those of the original.
type Origin = streams.Origin

// Unmirrored begins the names of streams with entries that a mirror has set aside. No mirror has these names.
const Unmirrored = streams.Unmirrored

// The events, the greatest length of a key in bytes, and the states of a mirror.
const (
	DueWork         = streams.DueWork
	Trimmed         = streams.Trimmed
	TrimmedPending  = streams.TrimmedPending
	Redelivered     = streams.Redelivered
	DeadTimedOut    = streams.DeadTimedOut
	DeadFailed      = streams.DeadFailed
	DeadRejected    = streams.DeadRejected
	GroupPaused     = streams.GroupPaused
	Promoted        = streams.Promoted
	Replaced        = streams.Replaced
	FilterFailed    = streams.FilterFailed
	OverBudget      = keyspace.OverBudget
	PopRepeated     = keyspace.PopRepeated
	PopReturned     = keyspace.PopReturned
	PopDropped      = keyspace.PopDropped
	MaxKeyLen       = keyspace.MaxKeyLen
	MirrorFollowing = streams.MirrorFollowing
	MirrorPaused    = streams.MirrorPaused
	MirrorPromoted  = streams.MirrorPromoted
	MirrorDropped   = streams.MirrorDropped
)

// ErrCold is the refusal of a call that needs blocks which are not loaded. Apply returns its address, and
// [State.Missed] names the blocks.
var ErrCold = streams.ErrCold

// MaxID is the greatest ID; no entry can follow it.
var MaxID = streams.MaxID

// ErrIDSpace means that no ID follows, because the greatest ID is already in use.
var ErrIDSpace = streams.ErrIDSpace

// ErrUnknownCommand is the error of Apply for a command that is not in the table. A newer
// version proposed it. This replica must stop, because skipping the command would make its
// state differ from the state of replicas that know it.
var ErrUnknownCommand = state.ErrUnknownCommand

// NewState returns the state machine of a shard with the slots firstSlot to lastSlot.
func NewState(firstSlot, lastSlot uint16) *State { return state.NewWith(firstSlot, lastSlot, &ErrCold) }

// Export calls visit with each key of the slots first to last that is alive at nowMS. The entries of a stream are
// read while visit asks for its chunks. All other parts of one value are in memory. It is for a state that no node uses.
//
// A partitioned stream comes as one stream with the slot of its root. So r must have the keys of all shards, and no change may be under way.
func Export(r kv.Reader, first, last uint16, nowMS int64, visit func(*rdb.Key) error) error {
	return ExportSome(r, first, last, nowMS, func([]byte) bool { return true }, visit)
}

// PrintKey describes a key of the state in words, for the dump tool and for errors. For
// example, a key of an entry is `entry slot=15891 #17 5-1`. A key that it cannot read is
// shown in hex after "?".
func PrintKey(key []byte) string { return state.PrintKey(key) }

// Knows reports whether a record may hold a command: [State.Apply] runs it, or refuses it for its
// number of words. Any other command would halt the shard. argv has at least one word, and may be an envelope.
func Knows(argv [][]byte) bool { return state.Knows(argv) }

// ExportSome is Export for the keys that wanted accepts. It reads nothing of the others, so it needs none of their cold entries.
func ExportSome(r kv.Reader, first, last uint16, nowMS int64, wanted func(name []byte) bool, visit func(*rdb.Key) error) error {
	return state.Export(r, first, last, nowMS, wanted, visit)
}

// Check reads all keys of the slots first to last and returns the first disagreement
// among them, or nil. It verifies that every count is right, that every bound holds, that
// a pending entry has its key in each index and no index has other keys, and that deleted
// names and groups have left no keys.
//
// Check is for tests and for inspecting data directories. It keeps the records of one value
// and the heads of one slot in memory, and the manifests of the shard. It does not read cold entries.
func Check(r kv.Reader, first, last uint16) error { return state.Check(r, first, last) }

// PrintRecord describes a key of the state and its value in words, for the dump tool, for
// tests and for errors. It shows a value that it cannot read in hex, with the reason.
func PrintRecord(key, value []byte) string { return state.PrintRecord(key, value) }

// CheckRecord returns an error when it cannot read a key of the state or its value.
func CheckRecord(key, value []byte) error { return state.CheckRecord(key, value) }

// Match reports whether s matches a pattern of KEYS or SCAN.
func Match(pattern, s []byte) bool { return glob.Match(pattern, s) }
