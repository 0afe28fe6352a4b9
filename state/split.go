package state

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/txn"
	"millrace/state/script"
)

// MaySplit reports whether the shard can be split before slot at: both heirs must have slots, and no
// section may be divided.
func (s *State) MaySplit(at uint16) bool {
	return s.firstSlot < at && at <= s.lastSlot && at%kv.SectionSlots == 0
}

// Split writes into b the records with which two heirs go on: one with the slots before at, and one
// with the slots from at on. Names, values and deadlines stay as they are. The owner has called Flush
// for all commands before, and calls none of the methods that change the state afterwards.
//
// The work is a few additions for each section, however many names there are.
func (s *State) Split(b kv.Batch, at uint16) error {
	sys, err := keyspace.LoadSystem(b, s.firstSlot)
	if err != nil {
		return err
	}
	// The modifications go on from the same number, so that no value gets the number of another one and
	// a WATCH from before sees no change where there is none.
	left, right := *sys, *sys
	for _, half := range []struct {
		sys         *keyspace.System
		first, last uint16
	}{{&left, s.firstSlot, at - 1}, {&right, at, s.lastSlot}} {
		if err := half.sys.Count(b, half.first, half.last); err != nil {
			return err
		}
		if err := b.Set(kv.SystemKey(half.first, kv.SystemState), half.sys.Encode()); err != nil {
			return fmt.Errorf("stream: write a system record: %w", err)
		}
	}
	s.Reset()
	for _, tag := range []byte{kv.SystemPolicies, kv.SystemMirrors, kv.SystemFloors, kv.SystemScriptBudget, kv.SystemCutTime} {
		value, ok, err := b.Get(kv.SystemKey(s.firstSlot, tag))
		if err == nil && ok {
			err = b.Set(kv.SystemKey(at, tag), value)
		}
		if err != nil {
			return err
		}
	}
	return keyspace.FirstError(script.Split(b, s.firstSlot, at), txn.Split(b, s.firstSlot, at, s.lastSlot))
}
