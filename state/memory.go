package state

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/resp"
)

// maxHalvings leaves the smallest nodes a budget of 32 MiB.
const maxHalvings = 3

// MemoryHalvings returns how often a leader with so many bytes of memory halves the budget of memory of a call. The budget is then at
// most half of its memory.
func MemoryHalvings(nodeBytes int64) (n uint8) {
	for n < maxHalvings && keyspace.MaxMemory>>n > nodeBytes/2 {
		n++
	}
	return n
}

// SetMemoryHalvings sets the halvings that the leader has written into the call that is applied next.
func (s *State) SetMemoryHalvings(n uint8) { s.halvings = n }

// ShareLargeCalls makes the calls that take much memory wait for those of all other states with the same lock.
func (s *State) ShareLargeCalls(lock keyspace.Locker) { s.store.LargeCall = lock }

// memoryRefusal refuses an EXEC without scripts that has exceeded m.
func memoryRefusal(m *keyspace.Memory) *resp.Value {
	need, remedy := fmt.Sprintf("%d MiB of memory", m.Budget>>20), "send it in parts"
	if m.OfReplies {
		need, remedy = fmt.Sprintf("%d MiB of replies", m.ReplyBudget>>20), "send it in parts, or read without MULTI"
	}
	if m.Halvings > 0 {
		remedy = "send it in parts, or give the nodes more --memory"
	}
	return new(resp.Err("EXECABORT Transaction discarded because it needs more than " + need + "; " + remedy))
}
