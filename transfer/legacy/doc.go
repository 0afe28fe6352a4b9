// Package legacy reads the data directories of feature level 1, which no node can serve. It is the
// only package that knows their bytes, and it never changes them.
//
// [Open] takes the stopped directories of one cluster, and [Cluster.Keys] yields every key as the
// cluster would have it after a restart. No acknowledged write is missing: where the directories
// cannot prove that, Open refuses them.
//
// A node syncs its Raft log but not its state, so a killed node leaves records that no state has. For each shard:
//
//  1. shard.go chooses the newest log and the state that has applied the most.
//  2. replay.go copies the keys that the rest of the log names to a scratch database, and runs
//     these records there on package state, with their own clocks. commands.go bridges the differences between the levels.
//  3. state.go reads all other keys straight from the directory.
//
// The Raft logs have the same format at levels 1 and 2, so packages raftlog and shard decode them.
package legacy
