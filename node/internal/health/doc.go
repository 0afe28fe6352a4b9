// Package health tells whether a node is ready, and lists the problems of the cluster with their remedies.
//
// A status is healthy only if a person need not look. Readiness concerns one node, so an outage of the whole cluster leaves it ready.
// Other subsystems report their problems through the functions of [Env].
//
//	ready.go       whether clients should use this node
//	caughtup.go    whether the next node may be restarted
//	status.go      the status, and the problems of this node and of each shard
//	advice.go      one problem and one remedy for each node that is silent or leaves
//	leaving.go     where the replicas of a leaving node can go
//	succession.go  replaces the node whose address this one has taken, once the status shows that to be safe
//
// The other files each add one kind of problem.
package health
