package protocol

// Turn is the part of a pending entry that only groups with a retry policy have. Otherwise it is zero.
type Turn struct {
	State TurnState
	At    uint64 // when the state ends by itself, in ms
	Owner uint64 // number of the last owner, if XNACK has released the entry
	Late  bool   // that owner has only missed its ACK-TIMEOUT, so its heartbeat takes the entry back
	// Delayed says that XNACK DELAY has chosen At during the walk after a reset of the shard's time, which must leave it alone.
	Delayed bool
}

// TurnState says what happens to a pending entry next. The numbers are stored.
type TurnState uint8

// The states of a turn.
const (
	TurnNone  TurnState = iota
	TurnRetry           // it is delivered again from Turn.At on
	TurnKept            // its owner keeps it, because there is no ACK-TIMEOUT
	// From Turn.At on, an entry in one of the states below is spent; see groups/deadletter.go.
	TurnLast       // its owner has it for the last time
	TurnTimedOut   // it has no owner, and the last one has not answered
	TurnFailed     // the last owner has given it back
	TurnRejected   // by XNACK FATAL
	TurnUnfiltered // the filter has failed on it, so it was never delivered; see groups/filter_failed.go
)

// Final reports whether the entry is not delivered again.
func (t Turn) Final() bool { return t.State >= TurnLast }

// Spent reports whether the last delivery of the entry has failed by nowMS.
func (t Turn) Spent(nowMS int64) bool { return t.Final() && t.At <= uint64(nowMS) }

// TurnGroup separates the kinds of turns in the order of claims, and bounds Turn.At.
//
// That order has the entries with a turn behind all others, and those to be delivered again first. The place
// is the sum of store.TurnPlaces, the group of the state, and Turn.At.
const TurnGroup = 1 << 60

// LongAgoMS is the time of a turn that has come already. Zero would mean never.
const LongAgoMS = 1

// ReasonUnfiltered is the reason in the dead letter of an unfiltered entry.
const ReasonUnfiltered = "filter"
