// Package mirror keeps copies of the streams of another cluster. It only copies, whereas package node/internal/mirrors
// has the commands that create and promote a mirror, and the connections to its source.
// docs/how-to/mirrors.md says how it is used, and docs/design/moving-data.md why it is so.
//
// The leader of a shard works in rounds (puller.go, round.go). It reads the heads of its own streams and of the source's (feed.go), and
// writes the difference: names (rename.go), entries (copy.go), deletions (sweep.go), groups (groups.go) and all other state (state.go). Each write names the last ID
// that it expects, so a late or repeated one does nothing. A stream is deleted only after all that may have replaced it is here.
// A partitioned stream is defined by the leader of its root (root.go), and filled by those of its partitions (partition.go).
package mirror
