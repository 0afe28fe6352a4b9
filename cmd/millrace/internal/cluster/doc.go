// Package cluster has the verbs that operate a running cluster: cluster, node, shard, tier, client, config and acl.
//
// The cluster decides whether a change is safe. These verbs ask for it, wait for it, and show its progress.
package cluster
