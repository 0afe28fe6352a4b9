package kv

import "encoding/binary"

// Slots is the number of hash slots, as in Redis Cluster.
const Slots = 16384

// A system key belongs to a shard itself, not to a name. Integers are big-endian.
//
//	 0      2        4     5
//	+------+--------+-----+------+
//	| slot | 0xFFFF | tag | rest |
//	| u16  | u16    | u8  |      |
//	+------+--------+-----+------+
//
// slot is the first slot of the shard, or that of the section for a key that belongs to one, so that the key
// lies in the shard's range. Only keys of sections may have a rest: package stream draws it.
//
// A section is a run of SectionSlots slots: 0 to 63, 64 to 127 and so on. A shard may begin within a
// section. Then the keys of that section stand under the shard's first slot, so that each shard has its own.

// SectionSlots is the number of slots in a section. A shard can be split only between two sections.
const SectionSlots = 64

// SectionSlot returns the slot under which the system keys of a section stand, in the shard that begins
// with firstSlot. slot is any slot of the section that belongs to the shard.
func SectionSlot(firstSlot, slot uint16) uint16 { return max(firstSlot, slot-slot%SectionSlots) }

// NextSection returns the first slot of the section after the one with slot.
func NextSection(slot int) int { return slot - slot%SectionSlots + SectionSlots }

// SystemLen is the u16 in a system key at the place of a name's length in other keys. No
// name is that long, so a system key never equals the key of a name.
const SystemLen = 0xFFFF

// The tags of system keys.
const (
	SystemApplied  = 'a' // package shard: the applied index and the shard's time
	SystemEnd      = 'e' // package shard: the end of the log of the shard that had the slots before
	SystemState    = 's' // package stream: counts and settings; see system.go there
	SystemSection  = 'n' // package stream: counts of a section; see section.go there
	SystemCleanup  = 'c' // package stream: groups with leftovers; see leftovers.go there
	SystemPolicies = 'p' // package stream: the parameter stream-policies; see policyrules.go there
	SystemMirrors  = 'm' // package stream: the mirrors; see mirror.go there
	SystemFloors   = 'f' // package stream: the floors of fences; see fencefloor.go there
	SystemAgenda   = 't' // package stream: the times at which streams have work to do; see agenda.go there
	SystemExpiry   = 'x' // package stream: the deadlines of names, in order; see expiry.go there
	SystemIntents  = 'i' // package stream: the open intents of the shard; see intent_format.go there
)

// The tags of the intents and receipts of a section, which package stream draws in intent_format.go. They are adjacent,
// so that one range holds them all.
const (
	SystemLedger  = 'I'
	SystemIntent  = 'J'
	SystemAccount = 'K'
	SystemReceipt = 'L'
)

// The tags of tiered storage, which package stream draws in its files cold_*.go. The first four are those of a section. The
// first three follow those of intents, because FLUSHALL spares both.
const (
	SystemSegment  = 'M'
	SystemGarbage  = 'N'
	SystemOrphans  = 'O'
	SystemTierHint = 'P'
	SystemLoaded   = 'b'
	SystemBlock    = 'B'
)

// The tags of a shard's scripts, which package stream draws in eval_format.go.
const (
	SystemScripts      = 'S'
	SystemScriptBudget = 'T'
)

// The tags of the leases of a section, which package stream draws in pop_lease_format.go. They are adjacent too.
const (
	SystemLease     = 'Q'
	SystemLeaseTime = 'R'
)

// SystemKey returns the system key with this tag, without a rest. slot is the first slot of the
// shard, or that of a section.
func SystemKey(slot uint16, tag byte) []byte {
	k := make([]byte, 0, 5)
	k = binary.BigEndian.AppendUint16(k, slot)
	k = binary.BigEndian.AppendUint16(k, SystemLen)
	return append(k, tag)
}

// SlotBounds returns the range [lo, hi) of all keys of the slots first to last.
func SlotBounds(first, last uint16) (lo, hi []byte) {
	return binary.BigEndian.AppendUint16(nil, first), binary.BigEndian.AppendUint16(nil, last+1)
}
