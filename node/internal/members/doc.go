// Package members tells the other parts of a node who is in the cluster, and tells the other nodes about this one.
//
// A [Roster] joins two sources. The cluster map is replicated, and says who is a member. Gossip says who seems alive, and is only a hint.
// The package changes neither membership nor the map; package membership has the rules, and package gate applies them.
package members
