package keyspace

import "math"

// An EXEC and a script have a budget of memory beside that of work, because seconds of work could fill gigabytes. It counts
// what stays until the call ends: its writes, the keys that it has changed, its replies, and the objects of the running script.
// The sizes are constants, so that all replicas count alike.
const (
	// MaxMemory is the budget in bytes.
	MaxMemory = 256 << 20
	// MaxReplies is the part of it that replies may take. The leader also holds them in encoded form.
	MaxReplies = 64 << 20

	writeBytes = 56  // of a write in the index of a batch, beside its key and value
	keyBytes   = 320 // of a changed Key with the write of its metadata, beside its name
)

// Memory is the account of the memory of a call, in bytes.
type Memory struct {
	Budget   int  // zero: memory is not counted
	Held     int  // includes replies
	Exceeded bool // whether the call has ended for lack of memory, and not of units
	replies  int
}

func (m *Memory) left() int {
	if m.Budget == 0 {
		return math.MaxInt
	}
	return max(m.Budget-m.Held, 0)
}

// ReplyBudget returns the bytes that all replies of the call may take. It grows with a budget above the default.
func (m *Memory) ReplyBudget() int { return max(MaxReplies, m.Budget/(MaxMemory/MaxReplies)) }

// Hold takes n bytes of memory, and reports whether the call may go on. A negative n gives bytes back.
func (tx *Tx) Hold(n int) bool {
	if m := &tx.Memory; m.Budget > 0 {
		if m.Held += n; m.Held > m.Budget {
			tx.exceedMemory()
		}
	}
	return tx.Spent <= tx.Budget
}

// MemoryLeft returns the bytes that the call may still take.
func (tx *Tx) MemoryLeft() int { return tx.Memory.left() }

// exceedMemory ends the call. It spends all units, so that each command stops at its next step.
func (tx *Tx) exceedMemory() {
	if tx.Spent <= tx.Budget {
		tx.Spent, tx.Memory.Exceeded = tx.Budget+1, true
	}
}

// holdReply is Hold for a reply to the client.
func (tx *Tx) holdReply(n int) {
	if n > tx.replyRoom() {
		tx.exceedMemory()
	}
	tx.Memory.replies += n
	tx.Hold(n)
}

// replyRoom returns the bytes that the reply of the running command may take.
func (tx *Tx) replyRoom() int {
	m := &tx.Memory
	if m.Budget == 0 || tx.InScript {
		return m.left()
	}
	return min(m.left(), max(m.ReplyBudget()-m.replies, 0))
}
