// Package operator runs MILLRACE NODE, SHARD and CLUSTER, with which an administrator changes the cluster.
//
// A [Service] checks that a change is safe, and then writes it into the cluster map. It refuses a change that would lose data or
// redundancy with admin.ErrUnsafe. It copies no replica; the controller of package placement acts on the map.
package operator
