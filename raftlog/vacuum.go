package raftlog

import (
	"context"

	"millrace/raftlog/disk"
)

// Vacuum returns nil once no file has a record that was deleted before the call. It returns the bytes that it has rewritten.
// Close waits for it. Only one call may run at a time.
func (db *DB) Vacuum(ctx context.Context, o disk.VacuumOptions) (rewritten uint64, err error) {
	if err := db.enter(); err != nil {
		return 0, err
	}
	defer db.leave()
	o.Report("rewriting the Raft log", 0, 0)
	copied, err := db.segments.Vacuum(ctx, o.Spend)
	if err != nil {
		return copied, err
	}
	o.Harmless = func(key []byte) bool {
		_, kind, _, ok := splitKey(key)
		return !ok || kind != kindRecord
	}
	rewritten, err = db.pebble.Vacuum(ctx, o) // it has had the records from before UseSegments
	return copied + rewritten, err
}
