package router

import (
	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/state"
)

// A command reaches its shard in up to two envelopes: that of a numbered database, and that of a layout.
//
//	_DB 3 LPUSH {millrace-db-3}jobs j1
//	_PART stamp XADD {p7.41}orders * customer c24
//
// Handlers work on bare commands, and take the database from their request. Only this file opens an envelope again, for code
// that gets commands which are on their way: after a split, a redirect or a miss of cold entries.

// An opened command is what its envelopes hold and say.
type opened struct {
	argv        [][]byte
	cmd         *keyspace.Command // nil if the state machine would not run argv
	db          database.Number
	partitioned bool // its keys are partitions
}

func openEnvelopes(sent [][]byte) (e opened) {
	e.argv, e.db = database.Unwrap(sent)
	e.argv, _, e.partitioned = partition.Unwrap(e.argv)
	if cmd, refusal := state.Lookup(e.argv); refusal == nil {
		e.cmd = cmd
	}
	return e
}

// keys returns the indexes of the keys in argv.
func (e *opened) keys() []int {
	if e.cmd == nil {
		return nil
	}
	return e.cmd.KeyIndexes(e.argv)
}

// coldKeys returns the keys of which the commands of a write may need cold entries. XADD and XACK never do, so
// producers and consumers keep their pipelines full.
func coldKeys(cmds [][][]byte) (keys [][]byte) {
	for _, sent := range cmds {
		e := openEnvelopes(sent)
		if command.IsWord(e.argv[0], "XACK") || len(cmds) == 1 && isXAdd(e.argv) {
			continue
		}
		for _, k := range e.keys() {
			keys = append(keys, e.argv[k])
		}
	}
	return keys
}
