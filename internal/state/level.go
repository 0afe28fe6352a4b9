package state

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/resp"
)

// SetLevel sets the feature level of the record whose calls are applied next. A new State has the newest level.
// The rules of a shard never go back: after one call at level 3, a record of level 2 follows the rules of level 3.
func (s *State) SetLevel(l uint8) { s.level.Store(uint32(l)) }

// recordLevel returns the level of the last SetLevel. It may run beside the goroutine that applies.
func (s *State) recordLevel() uint8 { return uint8(s.level.Load()) }

// noteLevel keeps the level of a call that was applied in the system record. Release 0.1 cannot read that note, so levels
// below 3 leave none. Neither does a shard that has never had a key, because it has no state that rules could disagree about.
func (s *State) noteLevel(l uint8) {
	if l >= level.Three && l > s.store.Sys.Level && s.store.Sys.Modified > 0 {
		s.store.Sys.Level, s.store.Sys.Dirty = l, true
	}
}

// errEarly refuses a call from a router that has heard of an upgrade before the leader has.
var errEarly = resp.Err("TRYAGAIN The shard has yet to hear of the upgrade. The command was not done.")

// needsLevelThree reports whether a command gets errEarly in a record below level 3. The internal commands of partitions,
// intents and mirrors do not: their senders expect answers of their own.
func needsLevelThree(argv [][]byte) bool {
	in := invoke(argv)
	c := in.Cmd
	if c == nil || c.Level < level.Three || in.DB != 0 {
		return in.DB != 0
	}
	return !c.Is(command.Internal) || c.Group != "stream" && c.Group != "transactions" && !c.Is(command.Guard)
}
