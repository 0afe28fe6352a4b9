// Package mirrors runs a node's part in mirrors, which copy streams from another cluster. It has the commands,
// the connections and the status, whereas package node/mirror does the copying, for the shards that this node leads.
//
// The shards store the mirrors and their states, so a [Service] keeps nothing that a restart would lose. A change goes to all shards, and one
// without a leader does not keep the others from a promotion.
//
//	service.go   the table of subcommands; gives package mirror its view of this cluster
//	commands.go  creates, pauses, resumes, promotes, drains and drops a mirror
//	source.go    the addresses of a source, and connections to it
//	feed.go      MILLRACE FEED, with which a mirror of another cluster reads this one
//	status.go    MILLRACE MIRROR LIST, problems and metrics
package mirrors
