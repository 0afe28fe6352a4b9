// Package witness finds out whether a node has forgotten something that it had synced.
//
// A node numbers its starts, and tells its peers every second how far its log is on disk. Such a
// [Mark] stays with the peers, who say it back when the node connects again. A node whose directory was
// rolled back, or whose log has lost its end, then hears of a mark that is not in its own past:
//
//	the node's file    start 4 ended at 900; this is start 5
//	a peer remembers   start 4 at 850    in its past
//	                   start 4 at 950    the log has lost its end
//	                   start 6 at 20     the directory is an earlier copy
//
// The result is a [Doubt], which the node's replicas obey until leaders have confirmed their logs.
// It survives a restart. The package does no I/O, and knows neither Raft nor connections.
// docs/design/forgetting.md has the rules.
package witness
