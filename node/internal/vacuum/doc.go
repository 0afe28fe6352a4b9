// Package vacuum forces deleted data off the disks. A vacuum succeeds only when no file of its nodes has anything that was deleted
// before it began. It has two halves:
//
//  1. One node lets each shard purge its replicated state, so that only tombstones are left of the deleted data (sweep.go).
//  2. Then each node catches up with its shards, sheds their logs, and rewrites its own files (files.go).
//
// A vacuum stores no progress. A repeat finds by itself which files are clean.
package vacuum
