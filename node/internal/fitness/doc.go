// Package fitness decides whether a node should lead shards, and says why not.
//
// A node judges only itself. Its [Tracker] takes the times of its syncs, the states and round trips of its links, and the [Report]s of
// other nodes. The tracker has no clock, no goroutine and no I/O. docs/design/fitness.md explains its rules.
//
// A [Watch] feeds the tracker, and exchanges reports with other nodes while something is wrong. [NameCheck] finds out when the node's name
// leads to it, and [CutOff] when clients should use another node. The package moves no leadership; package leaderships does.
package fitness
