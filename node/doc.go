// Package node is one Millrace process. It opens the listeners, the disks and the
// shards in the order in which they need each other, connects them, and stops them in
// the reverse order. It owns everything below it, and decides nothing that the packages
// below can decide for themselves.
//
// A Node never removes data on a guess. It destroys a replica only when the replicated
// map and the shard's leader both say that the replica lives elsewhere. A failing disk
// ends the process with an exit code that names the kind of failure.
//
// A Node is an assembly of parts, and no part sees the Node. Each line needs only earlier ones:
//
//	limits, space, disks  file descriptors, memory, free room, the two databases
//	members               this node and the others, from the map and from gossip
//	replicas, delivery    the running replicas, and the way of a call to one
//	fitnessWatch          whether this node should lead, and why not
//	shardClient           the node's own requests to shards
//	hosting, metaGroup    open and remove replicas; join a cluster and run its controller
//	leaderships           hands leaderships over
//	services              health, metrics and the subcommands of MILLRACE (operate.go)
//
// node.go and services.go connect the parts, and run.go lists their background tasks.
//
// Whether a request for a replica is handled here or sent to another node is decided in
// delivery.go, and nowhere else in this package.
package node
