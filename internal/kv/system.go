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
// lies in the shard's range. Only keys of sections may have a rest: state draws it.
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
	SystemState    = 's' // package keyspace: counts and settings
	SystemSection  = 'n' // package keyspace: counts of a section
	SystemCleanup  = 'c' // streams: groups with leftovers
	SystemPolicies = 'p' // streams: the parameter stream-policies
	SystemMirrors  = 'm' // streams: the mirrors
	SystemFloors   = 'f' // streams: the floors of fences
	SystemAgenda   = 't' // package keyspace: the times at which streams have work to do
	SystemExpiry   = 'x' // package keyspace: the deadlines of keys, in order
	SystemIntents  = 'i' // package txn: the open intents of the shard
	SystemCutTime  = 'u' // package txn: the time from which on backups hold the shard's state, if that is ahead of the shard's
)

// The tags of the intents and receipts of a section, which package txn draws. They are adjacent,
// so that one range holds them all.
const (
	SystemLedger  = 'I'
	SystemIntent  = 'J'
	SystemAccount = 'K'
	SystemReceipt = 'L'
)

// The tags of tiered storage, which stream/internal/store draws in its files cold_*.go. The first four are those of a section. The
// first three follow those of intents, because FLUSHALL spares both.
const (
	SystemSegment  = 'M'
	SystemGarbage  = 'N'
	SystemOrphans  = 'O'
	SystemTierHint = 'P'
	SystemLoaded   = 'b'
	SystemBlock    = 'B'
)

// The tags of a shard's scripts, which package script draws.
const (
	SystemScripts      = 'S'
	SystemScriptBudget = 'T'
)

// The tags of the leases of a section, which package pop draws. They are adjacent too.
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
