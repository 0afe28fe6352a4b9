package machine

import (
	"millrace/internal/format/growth"
	"millrace/shard"
	"millrace/state"
)

// Plain returns the machine over s where no node runs, as in a restore. It obeys the limits that records carry, but sets
// none of its own, and defers no writes.
func Plain(s *state.State) shard.Machine { return plainMachine{s} }

// plainMachine adds to a state the methods of shard.Machine that package state cannot write, because it knows neither
// the shard nor the node.
type plainMachine struct{ *state.State }

var _ shard.Popper = (*state.Blocked)(nil)

// Block implements shard.Blocker.
func (m plainMachine) Block(argv [][]byte) shard.Blocked { return m.State.Block(argv) }

// CacheBytes implements shard.Executor.
func (plainMachine) CacheBytes() int { return 0 }

// OwnMemoryHalvings implements shard.Budgeter.
func (plainMachine) OwnMemoryHalvings() uint8 { return 0 }

// OwnGrowthLimit implements shard.Budgeter.
func (plainMachine) OwnGrowthLimit([][][]byte) growth.Limit { return growth.Limit{} }
