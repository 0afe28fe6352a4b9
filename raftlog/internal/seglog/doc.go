// Package seglog keeps the records of all shards of a node in one sequence of append-only files, the
// segments. A record is written once, and shards that write at the same moment share an fsync.
//
// The segments hold nothing but records. Which segments exist, where their records lie, and which
// records were deleted is in the catalog, a few keys of the Pebble database in the same directory
// (catalog.go). So a segment without a live record can go, wherever it is in the sequence (tidy.go),
// and a start reads only the newest one (open.go). A witness file shows whether that one has lost its end (witness.go).
//
// Package raftlog is the only user. It makes one call at a time that changes a given shard. A failed
// write or sync ends the process through disk.DB.Fail.
package seglog
