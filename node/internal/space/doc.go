// Package space keeps a node's disk from filling up, because a Raft log that meets a full disk ends the process.
//
// A [Disk] measures the free space each second, and learns from gossip about the disks of the other replicas (cluster.go). As room gets short,
// it slows or refuses the calls that need room before they enter the log (admit.go). It never refuses a deletion. The ballast is a file
// whose room is given up when a flush would not fit otherwise (ballast.go).
package space
