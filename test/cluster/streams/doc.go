// Package streams tests what clients see of groups, queues, partitions, transactions, pops and Pub/Sub on real clusters,
// also when leaders change and clocks are wrong.
package streams
