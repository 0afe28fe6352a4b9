// Package shardclient makes a node's own requests to shards: for data, for their status, and for changes of the cluster map or of their voters.
//
// A change of the map returns only once this node has the new map, so that the next command sees it. A [Client] decides nothing, and keeps
// no state of its own.
package shardclient
