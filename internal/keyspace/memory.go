package keyspace

import "math"

// An EXEC and a script have a budget of memory beside that of work, because seconds of work could fill gigabytes. It counts
// what stays until the call ends: its writes, the keys that it has changed, its replies, and the objects of the running script.
// The sizes are constants, so that all replicas count alike.
const (
	// MaxMemory is the budget in bytes, unless the leader has little memory; see Memory.Halvings.
	MaxMemory = 256 << 20
	// MaxReplies is the part of it that replies may take. The leader also holds them in encoded form.
	MaxReplies = MaxMemory / repliesShare

	repliesShare = 4
	// maxScriptReplies replaces MaxReplies in a call with a script, because Laravel's script answers all jobs that it has moved.
	// It leaves room for others below the 128 MiB that the clients of a node may hold, and that a reply between nodes may have.
	maxScriptReplies = 112 << 20
	// largeMemory is the memory beyond which only one call of a node runs at a time; see Store.LargeCall. It is halved with the budget.
	largeMemory = 32 << 20

	writeBytes = 56  // of a write in the index of a batch, beside its key and value
	keyBytes   = 320 // of a changed Key with the write of its metadata, beside its name
)

// Locker is sync.Locker. The state machine imports no package of concurrency.
type Locker interface {
	Lock()
	Unlock()
}

// Memory is the account of the memory of a call, in bytes. The zero value counts nothing.
type Memory struct {
	Budget      int
	ReplyBudget int // the part of Budget for replies to the client
	// Halvings is how often the usual budget was halved, because the leader has less memory than the default.
	Halvings uint8

	Held      int  // includes replies
	Exceeded  bool // whether the call has ended for lack of memory, and not of units
	OfReplies bool // with Exceeded: it was ReplyBudget that did not suffice
	replies   int
	planned   int // see [Tx.Plan]
}

// NewMemory returns an account with a budget of so many bytes before the halvings.
func NewMemory(bytes int, halvings uint8) Memory {
	m := Memory{Halvings: halvings}
	m.Raise(bytes)
	return m
}

// Raise raises the budget to so many bytes before the halvings, unless it is higher.
func (m *Memory) Raise(bytes int) {
	m.Budget = max(m.Budget, bytes>>m.Halvings)
	m.ReplyBudget = m.Budget / repliesShare
}

// RaiseForScript raises the part of the budget for replies to that of a call with a script; see level.LargeScriptReplies.
func (m *Memory) RaiseForScript() { m.ReplyBudget = max(m.ReplyBudget, maxScriptReplies>>m.Halvings) }

// Left returns the bytes that the call may still take.
func (m *Memory) Left() int {
	if m.Budget == 0 {
		return math.MaxInt
	}
	return max(m.Budget-m.Held, 0)
}

// Hold takes n bytes of memory, and reports whether the call may go on. A negative n gives bytes back.
func (tx *Tx) Hold(n int) bool {
	m := &tx.Memory
	if m.Budget > 0 {
		m.Held += n
	}
	switch {
	case m.Held > m.Budget:
		tx.exceedMemory()
	case m.Held > largeMemory>>m.Halvings && tx.Metered():
		tx.takeLargeCall()
	}
	return tx.Spent <= tx.Budget
}

// Plan is Hold for a write without a budget, which cannot be undone and therefore asks before it changes anything.
// It reports whether all that the command has planned would fit the budget of an EXEC.
func (tx *Tx) Plan(n int) bool {
	m := &tx.Memory
	if m.planned += n; m.planned > largeMemory>>m.Halvings {
		tx.takeLargeCall()
	}
	return m.planned <= MaxMemory>>m.Halvings
}

// takeLargeCall waits for Store.LargeCall, unless the batch has it.
func (tx *Tx) takeLargeCall() {
	if s := tx.Store; !s.hasLargeCall && s.LargeCall != nil {
		s.LargeCall.Lock()
		s.hasLargeCall = true
	}
}

// ReleaseLargeCall gives LargeCall back, if it was taken. The caller has committed or dropped the writes of the call.
func (s *Store) ReleaseLargeCall() {
	if s.hasLargeCall {
		s.hasLargeCall = false
		s.LargeCall.Unlock()
	}
}

// exceedMemory ends the call. It spends all units, so that each command stops at its next step.
func (tx *Tx) exceedMemory() {
	if tx.Spent <= tx.Budget {
		tx.Spent, tx.Memory.Exceeded = tx.Budget+1, true
	}
}

// exceedReplyRoom is exceedMemory for a reply that is larger than replyRoom.
func (tx *Tx) exceedReplyRoom() {
	if m := &tx.Memory; tx.Spent <= tx.Budget {
		m.OfReplies = tx.replyRoom() < m.Left()
	}
	tx.exceedMemory()
}

// holdReply is Hold for a reply to the client.
func (tx *Tx) holdReply(n int) {
	if n > tx.replyRoom() {
		tx.exceedReplyRoom()
	}
	tx.Memory.replies += n
	tx.Hold(n)
}

// replyRoom returns the bytes that the reply of the running command may take.
func (tx *Tx) replyRoom() int {
	m := &tx.Memory
	if m.Budget == 0 || tx.InScript {
		return m.Left()
	}
	return min(m.Left(), max(m.ReplyBudget-m.replies, 0))
}

// holdChanged takes the price of a key that the call has changed, other than a stream.
func (tx *Tx) holdChanged(k *Key) {
	tx.Spend(writeCost)
	tx.Hold(keyBytes + 2*len(k.Name))
}
