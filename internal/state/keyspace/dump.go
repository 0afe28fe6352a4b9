package keyspace

import (
	"millrace/resp"
	"millrace/stream/rdb"
)

// maxDumpBytes bounds the memory of a value that is dumped or restored, as rdb.Budget
// counts it. Nothing else runs in a shard while it restores a value.
const maxDumpBytes = 64 << 20

var ErrDumpTooLarge = resp.Err("ERR the value takes more than 64 MiB of memory, too much for DUMP and RESTORE")

// DumpBudget returns the budget of a value at name.
func DumpBudget(name []byte) rdb.Budget {
	return rdb.Budget{Left: maxDumpBytes, Record: len(name) + 48}
}

// DumpBudget is DumpBudget within the room of the call.
func (tx *Tx) DumpBudget(name []byte) rdb.Budget {
	b := DumpBudget(name)
	b.Left = tx.Room(b.Left)
	return b
}

const (
	MaxRestoreRecords = 100_000
)

var (
	ErrRestoreFormat = resp.Err("ERR Bad data format")
)
