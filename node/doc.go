// Package node is one Millrace process. It opens the listeners, the disks and the
// shards in the order in which they need each other, connects them, and stops them in
// the reverse order. It owns everything below it, and decides nothing that the packages
// below can decide for themselves.
//
// A Node never removes data on a guess. It destroys a replica only when the replicated
// map and the shard's leader both say that the replica lives elsewhere. A failing disk
// ends the process with an exit code that names the kind of failure.
//
// This package has the wiring, and the life of the process and of its replicas:
//
//	config.go                       the settings
//	node.go, services.go            open the parts and connect them
//	run.go                          lists their background tasks, and stops them
//	subcommands.go, metrics.go      join their subcommands of MILLRACE, and their metrics
//	startcheck.go, disks.go         check and open the two databases
//	meta.go, standing.go, world.go  join or found a cluster, and run its controller
//	hosting.go                      opens and removes replicas to match the map
//
// The subsystems are packages below internal, and none sees the Node. No line imports a later one:
//
//	subcommand, metrics, ownaudit   the forms of replies, of metrics and of audit lines
//	space                           free room, and the calls that are refused without it
//	members, founding               this node and the others; a cluster founded by mistake
//	leadercall, gather              the node's own calls to one leader, and to all nodes
//	usage, password                 the load of keys and scripts; the setting requirepass
//	replicas, delivery, shardclient the running replicas, and the way of a call to one
//	logwitness, gate                doubts about the log; processes that are no members
//	fitness, leaderships            whether this node should lead; hands leaderships over
//	couriers, zones, digests        open intents; time zones; replicas that differ
//	tiering, backups, mirrors       the bucket; backups; copies of another cluster's streams
//	purge                           drops deleted data from the state of a shard
//	policies, monitor               the setting stream-policies; listings and history
//	health, operator                readiness and status; MILLRACE NODE, SHARD and CLUSTER
package node
