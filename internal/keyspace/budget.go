package keyspace

import (
	"errors"
	"math"

	"millrace/internal/base/cfloat"
	"millrace/internal/base/level"
	"millrace/resp"
)

// A call in a record has a budget, because every replica runs it while the whole shard
// waits, and again after a restart. All replicas count alike: only what follows from the
// record and the state counts, never time, caches or memory in use.
//
// Work is counted in units of about a microsecond: a command, four of its arguments, an entry or
// element that it walks over, 4 KiB of a value that it reads, or 128 bytes of memory of a reply or
// of a value that it writes. For example, an APPEND to a string of 1 MiB spends 1 + 256 + 8,192 units.
// An EXEC and a script also pay for each record that they write (meter.go), and have a budget of memory (memory.go).
//
// A call that spends more is undone as a whole and refused. A command that alone could spend
// more ends its reply early, or refuses, by its own bound.
const (
	MaxWork        = 5 << 20 // of an EXEC or a script
	MaxWorkSeconds = 5       // about how long MaxWork takes
	TrialWork      = 1 << 14 // of an EXEC or a script on trial; see package stall

	MaxCallCost       = 1 << 16 // of one step of an intent, and of an EXEC below feature level 4: at most 8 MiB of replies
	MaxLargeCost      = 1 << 18 // of a Large command in a record that is no EXEC: at most 32 MiB of replies
	ReplyUnit         = 128     // bytes of memory of replies
	WriteUnit         = 128     // bytes written; the batch of a record holds them until it is committed
	ReadUnit          = 4096    // bytes read
	wordsUnit         = 4
	matchUnit         = 256                     // bytes that a pattern is compared with
	MaxCallReplyBytes = MaxCallCost * ReplyUnit // of all replies of a call in a record
)

// TextTrial ends the refusal of a call that needs more than TrialWork.
const TextTrial = "the small budget that it gets for a while, because calls like it have exceeded the whole one. Nothing was done; try again later."

// ErrOverspent is the error of a command that would spend more than the budget of its call.
var ErrOverspent = errors.New("stream: the budget of the call is spent")

// Spend takes n units, and reports whether the budget allows them.
func (tx *Tx) Spend(n int) bool {
	tx.Spent += n
	return tx.Spent <= tx.Budget
}

// Step takes n units for a part of a walk. It returns ErrOverspent if the budget does not
// allow them, so that no command goes on with a walk that was cut short: it might find fewer
// records than a count says, and take the state for damaged.
func (tx *Tx) Step(n int) error {
	if !tx.Spend(n) {
		return ErrOverspent
	}
	return nil
}

// StepRead takes the units for a value of n bytes that the command has read.
func (tx *Tx) StepRead(n int) error { return tx.Step(n / ReadUnit) }

// StepWrite takes the units for a value of n bytes that the command is about to write. The value may
// be far larger than the arguments of the command: SETRANGE k 4194303 x writes 4 MiB.
func (tx *Tx) StepWrite(n int) error {
	if n > tx.Memory.Left() {
		tx.exceedMemory()
	}
	tx.Written.Paid += n
	return tx.Step(n / WriteUnit)
}

// StepUnanswered takes n units for work that neither a reply nor a write pays for, as that before a refusal. Otherwise a
// transaction or a script could repeat it for nothing. Below feature level 3 it is free.
func (tx *Tx) StepUnanswered(n int) error {
	if tx.Level < level.RefusalsCostUnits {
		return nil
	}
	return tx.Step(n)
}

// SpendOn takes the units of a command that has answered reply. The command has ended, and no other one holds a Key.
func (tx *Tx) SpendOn(argv [][]byte, reply *resp.Value) bool {
	n := ReplyMemory(reply)
	if tx.Taken < math.MaxInt {
		tx.Taken += n
	}
	if tx.Metered() {
		tx.Store.trim()
	}
	if !tx.InScript { // a script pays for its own copy
		tx.holdReply(n)
	}
	return tx.Spend(1 + len(argv)/wordsUnit + n/ReplyUnit)
}

// Room returns the bytes of memory that the reply of the command that runs may take: most,
// or less if the budget of the call has less left.
func (tx *Tx) Room(most int) int {
	if tx.Within > 0 {
		most = min(most, max(tx.Within-tx.Taken, 0))
	}
	return min(min(most, tx.replyRoom())/ReplyUnit, max(tx.Budget-tx.Spent, 0)) * ReplyUnit
}

// ListRoom is Room for the lists that grow in tx.Lists, which has a bound of its own in place of Within.
func (tx *Tx) ListRoom(most int) int {
	if tx.Lists == nil {
		return tx.Room(most)
	}
	return min(most, tx.Lists.Most)
}

// roomShares is how many shares ShareOfRoom makes.
const roomShares = 8

// ShareOfRoom is Room for a reply that ends early. In an EXEC or a script it gets only a share of what is left. Otherwise
// its last element, or the next command, would exceed the budget, and the call would be refused each time. A small read
// gets all, because its caller runs it again if that is too little.
func (tx *Tx) ShareOfRoom(most int) int {
	isSmall := 0 < tx.Within && tx.Within < smallRead
	if tx.Memory.Budget == 0 || isSmall {
		return tx.Room(most)
	}
	return tx.Room(roomShares*most) / roomShares
}

// TooLarge refuses a reply that takes more than tx.Room. Within a budget the whole call is
// refused.
func (tx *Tx) TooLarge(refusal *resp.Value) (*resp.Value, error) {
	if tx.Within > 0 {
		tx.Taken = math.MaxInt
		return refusal, nil
	}
	if tx.Budget == math.MaxInt {
		return refusal, nil
	}
	if min(tx.replyRoom(), MaxReplyMemory)/ReplyUnit < tx.Budget-tx.Spent && tx.Memory.Budget > 0 {
		tx.exceedReplyRoom()
	}
	return nil, ErrOverspent
}

// TooLargeFor is TooLarge for a command whose own bound is most bytes. If a single read has reached that bound, it
// gets refusal and not that of the node, which would name a greater one.
func (tx *Tx) TooLargeFor(most int, refusal *resp.Value) (*resp.Value, error) {
	if tx.Budget == math.MaxInt && tx.Room(most) == most {
		return refusal, nil
	}
	return tx.TooLarge(refusal)
}

// ReplyMemory returns about how many bytes of memory a reply takes. All replicas get the
// same number.
func ReplyMemory(v *resp.Value) int {
	n := len(v.Str)
	for i := range v.Elems {
		n += ValueBytes + ReplyMemory(&v.Elems[i])
	}
	return n
}

// longDoubleUnit is how many digits of a long double, or powers of ten, cost a unit.
const longDoubleUnit = 16

// StepLongDoubles takes the units for reading and adding two long doubles.
func (tx *Tx) StepLongDoubles(a, b []byte) error {
	return tx.Step((cfloat.LongDoubleWork(a) + cfloat.LongDoubleWork(b)) / longDoubleUnit)
}

// A read with room for less than smallRead runs beside a few others in the shard, which wait for it. So it ends
// after maxSmallWalk elements or maxSmallWork units, as if its reply were too large. Its caller then runs it again where
// large reads do.
const (
	smallRead    = 1 << 20
	maxSmallWalk = 100_000
	maxSmallWork = 1 << 19
)

// OutgrewSmallRead reports whether a read with little room has worked too long to go on with another command.
func (tx *Tx) OutgrewSmallRead() bool {
	return 0 < tx.Within && tx.Within < smallRead && tx.Spent > maxSmallWork
}

// BudgetOnly reports whether the budget alone bounds what a command walks over or removes.
func (tx *Tx) BudgetOnly() bool { return tx.InScript || tx.Metered() }

// Walk counts an element that a command walks over beyond those that its arguments name, and
// reports whether it may go on.
func (tx *Tx) Walk() bool {
	if tx.BudgetOnly() {
		return tx.Spend(1)
	}
	if tx.Spend(1); tx.Store == nil {
		return tx.WalkOnView()
	}
	tx.Walked++
	return tx.Walked <= MaxElements
}

// WalkOnView is Walk for an element whose units the command takes itself. It reports false only to a small read.
func (tx *Tx) WalkOnView() bool {
	if tx.Store != nil {
		return true
	}
	tx.Walked++
	if 0 < tx.Within && tx.Within < smallRead && tx.Walked > maxSmallWalk {
		tx.Taken = math.MaxInt
		return false
	}
	return true
}
