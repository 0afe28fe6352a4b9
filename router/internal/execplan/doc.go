// Package execplan decides where the commands of a transaction go: whether they may span slots, how they divide over partitions,
// which of them the coordinator runs at the commit, and what the shards are asked before it.
//
// It sends nothing, and knows no connection. The router runs the plan, with package courier.
package execplan
