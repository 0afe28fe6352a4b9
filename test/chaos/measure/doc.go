// Package measure records how a chaos run's clients were served: throughput and latency
// for each second, for each shard the longest time without an acknowledged write, and for
// each node the calls that it served or failed.
package measure
