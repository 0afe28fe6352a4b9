package keyspace

import (
	"millrace/internal/base/limit"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Work bounds the operations of one call of a writing command on the key space. Each command
// states its bound, because nothing else runs in the shard while the call does. An operation is a
// look-up, a step of an iterator or a write, and takes a microsecond or two.
//
// A call with w arguments on a stream with g groups makes at most Fixed + Word*w + WordGroup*w*g
// operations, however much its keys hold. For example, an XACK of 100 IDs with {Fixed: 100, Word: 10}
// makes 1,130 at most. A field or a member of more than 64 KiB counts as an argument for each 64 KiB, and a comparison with it as one more.
type Work struct {
	Fixed     int
	Word      int
	WordGroup int
}

// Bounds that several commands share. Any of them may meet one old value, or one that has expired,
// and removes it: at most PointDeleteMax records are read and deleted one by one.
var (
	// ValueWork is the bound of a command on one value that does not depend on its arguments.
	ValueWork = Work{Fixed: 50 + 2*PointDeleteMax}
	// ElementsWork is the bound of a command that changes the elements that its arguments name.
	ElementsWork = Work{Fixed: 50 + 2*PointDeleteMax, Word: 5}
	// RangeWork is the bound of a command that removes a range of members.
	RangeWork = Work{Fixed: 50 + 2*PointDeleteMax + 6*MaxElements}
	// PopWork is the bound of a command that pops many members.
	PopWork = Work{Fixed: 50 + 2*PointDeleteMax + 6*MaxNamed}
	// KeysWork is the bound of a command that removes or replaces the values of many keys.
	KeysWork = Work{Fixed: 50 + 2*(PointDeletesOfCall+PointDeleteMax), Word: 10}
)

// Most returns the greatest number of operations of a call with this many arguments on a stream with
// this many groups.
func (w Work) Most(words, groups int) int {
	return w.Fixed + w.Word*words + w.WordGroup*words*groups
}

// MaxNamed bounds the fields or members that one command names. Sidekiq schedules a whole batch of jobs with one ZADD.
const MaxNamed = 100_000

// MaxElements bounds the elements that a single write walks over beyond those, because it holds up the shard meanwhile. A
// read on a view has no such bound, but one of the bytes that it answers. Below feature level 4, it also replaces MaxNamed.
const MaxElements = 10_000

// MaxLoose bounds the tombstones that a scan may have to skip before its first entry. A
// command that reaches this number of deletions from an index makes the bound exact.
const MaxLoose = 128

// MaxStringBytes bounds a string, an element of a list, a member, and a field or a value of a hash. A check of arguments needs no lower bound
// below feature level 4, because a whole command is smaller there.
const MaxStringBytes = limit.ValueBytes

// MaxStringBytes is the constant at the feature level of the call, for a value that may be longer than the arguments.
func (tx *Tx) MaxStringBytes() int { return limit.At(tx.Level).ValueBytes }

// maxDumpBytes bounds the memory of a value that is dumped or restored, as rdb.Budget
// counts it. Nothing else runs in a shard while it restores a value.
const maxDumpBytes = 64 << 20

// ErrDumpTooLarge refuses a larger one.
var ErrDumpTooLarge = resp.Err("ERR the value takes more than 64 MiB of memory, too much for DUMP and RESTORE")

// DumpBudget returns the budget of a value at name.
func DumpBudget(name []byte) rdb.Budget {
	return rdb.Budget{Left: maxDumpBytes, Record: len(name) + 48}
}

// DumpBudget is the function DumpBudget within the room of the call.
func (tx *Tx) DumpBudget(name []byte) rdb.Budget {
	b := DumpBudget(name)
	b.Left = tx.Room(b.Left)
	return b
}

// MaxRestoreRecords bounds the records that one RESTORE writes. Its payload may be far smaller than they are.
const MaxRestoreRecords = 100_000

// DumpTooLarge refuses a DUMP that has exceeded [Tx.DumpBudget].
func (tx *Tx) DumpTooLarge() (*resp.Value, error) {
	return tx.TooLargeFor(maxDumpBytes, &ErrDumpTooLarge)
}
