// Package gate keeps processes that are no members out of a node's connections and out of its gossip.
//
// Such a process is a copy of a member, a removed node, or a node of another cluster. A [Gate] collects the facts, and package membership
// judges them. [Outsiders] names the refused processes in the status. The package removes nobody from the cluster map.
package gate
