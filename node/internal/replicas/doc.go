// Package replicas holds the running replicas of a node, and is the one way by which a call reaches them.
//
// A look-up in a [Set] takes no lock. Set.Submit refuses a call before it enters the log if the disk lacks room, if the cluster was founded by
// mistake, or if this version does not know the command. The package opens and destroys no replica; node/hosting.go does.
package replicas
