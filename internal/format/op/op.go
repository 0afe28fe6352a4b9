// Package op names and builds the internal commands that routers, nodes and mirrors send to shards.
//
// Their names begin with an underscore, and no client can send them. The state machine describes each reply beside
// the code that makes it. Intents and cold entries have their own commands, in the packages intent and cold.
//
// A name is written in upper case, as the Raft log has it. An entry ID is passed as its text, such as "17-0".
package op

import (
	"slices"
	"strconv"
)

// The commands about keys, settings and scripts.
const (
	NameConfirm      = "_CONFIRM"
	NameDBSize       = "_DBSIZE"
	NameFlush        = "_FLUSH"
	NameFlushAtOnce  = "_FLUSHATONCE"
	NameFlushDB      = "_FLUSHDB"
	NameKeys         = "_KEYS"
	NameKeyspace     = "_KEYSPACE"
	NameMark         = "_MARK"
	NameModified     = "_MODIFIED"
	NameRandomKey    = "_RANDOMKEY"
	NameScriptExists = "_SCRIPTEXISTS"
	NameScriptFlush  = "_SCRIPTFLUSH"
	NameScriptLoad   = "_SCRIPTLOAD"
	NameSetPolicies  = "_SETPOLICIES"
	NameSetting      = "_SETTING"
	NameSettings     = "_SETTINGS"
	NameSlotCount    = "_SLOTCOUNT"
	NameSlotNames    = "_SLOTNAMES"
	NameWatched      = "_WATCHED"
)

// A Command is the name of a command and its arguments. It shares their memory with the caller.
type Command [][]byte

// Strings returns c for an interface that takes its arguments as strings.
func (c Command) Strings() []string {
	out := make([]string, len(c))
	for i, arg := range c {
		out[i] = string(arg)
	}
	return out
}

// with returns c with further arguments.
func with[T ~string | ~[]byte](c Command, args []T) Command {
	out := append(make(Command, 0, len(c)+len(args)), c...)
	for _, arg := range args {
		out = append(out, []byte(arg))
	}
	return out
}

func signed(n int64) []byte    { return strconv.AppendInt(nil, n, 10) }
func unsigned(n uint64) []byte { return strconv.AppendUint(nil, n, 10) }

// Confirm ends the leases of the pops with these receipts. It may be repeated.
func Confirm[R ~[]byte](receipts []R) Command { return with(Command{[]byte(NameConfirm)}, receipts) }

// DBSize counts the keys that a shard has of the command's database.
func DBSize() Command { return Command{[]byte(NameDBSize)} }

// Flush removes all keys of a shard.
func Flush() Command { return Command{[]byte(NameFlush)} }

// FlushAtOnce removes all keys of the command's database, or has its whole call refused. It needs feature level 4.
func FlushAtOnce() Command { return Command{[]byte(NameFlushAtOnce)} }

// FlushDB removes some keys of the command's database, and answers the next cursor. The first and the last cursor are 0.
func FlushDB(cursor int64) Command { return Command{[]byte(NameFlushDB), signed(cursor)} }

// Keys lists the keys that match a pattern. A shard with more than limit keys refuses it.
func Keys(pattern []byte, limit int) Command {
	return Command{[]byte(NameKeys), pattern, signed(int64(limit))}
}

// Keyspace counts the keys of each database in a shard.
func Keyspace() Command { return Command{[]byte(NameKeyspace)} }

// Mark changes nothing. Unless token is 0, each replica digests its state after this record, at rate bytes a second.
func Mark(token uint64, rate int64) Command {
	return Command{[]byte(NameMark), unsigned(token), signed(rate)}
}

// Modified reads the modification numbers of keys.
func Modified(keys [][]byte) Command { return with(Command{[]byte(NameModified)}, keys) }

// RandomKey reads the key of a shard that a random number picks.
func RandomKey(random uint64) Command { return Command{[]byte(NameRandomKey), unsigned(random)} }

// ScriptExists asks which of the scripts with these SHA-1s a shard keeps.
func ScriptExists(shas [][]byte) Command { return with(Command{[]byte(NameScriptExists)}, shas) }

// ScriptFlush removes the scripts of a shard.
func ScriptFlush() Command { return Command{[]byte(NameScriptFlush)} }

// ScriptLoad stores a script in a shard.
func ScriptLoad(source []byte) Command { return Command{[]byte(NameScriptLoad), source} }

// Setting changes a setting of a shard.
func Setting(name string, value []byte) Command {
	return Command{[]byte(NameSetting), []byte(name), value}
}

// SetPolicies is [Setting] for stream-policies, if their stored text is old. It needs feature level 4.
func SetPolicies(old, text []byte) Command { return Command{[]byte(NameSetPolicies), old, text} }

// Settings reads the names and values of a shard's settings.
func Settings() Command { return Command{[]byte(NameSettings)} }

// SlotCount is [SlotNames] with the number of the keys in their place.
func SlotCount(slot uint16, cursor []byte, limit int64) Command {
	return Command{[]byte(NameSlotCount), unsigned(uint64(slot)), cursor, signed(limit)}
}

// SlotNames reads the next cursor and about limit keys of a slot. The first and the last cursor are "0".
func SlotNames(slot uint16, cursor []byte, limit int64) Command {
	return Command{[]byte(NameSlotNames), unsigned(uint64(slot)), cursor, signed(limit)}
}

// A Watch is a key with the number that [Modified] has read for it.
type Watch struct {
	Key    []byte
	Number int64
}

// Watched guards a transaction: the commands behind it run only if no key has changed.
func Watched(keys []Watch) Command {
	c := Command{[]byte(NameWatched)}
	for _, w := range keys {
		c = append(c, w.Key, signed(w.Number))
	}
	return c
}

// NoSpaceMark is the word that [WithoutSpace] puts behind the key. No client can send it, because it is no ID.
const NoSpaceMark = "_NOSPACE"

// WithoutSpace returns a copy of an XADD that is refused, with its whole call, unless it frees as much room on the disks as it
// takes. key is the index of its key, which is above 1 in an envelope. It needs level 4.
func WithoutSpace(xadd [][]byte, key int) [][]byte {
	return slices.Concat(xadd[:key+1], [][]byte{[]byte(NoSpaceMark)}, xadd[key+1:])
}
