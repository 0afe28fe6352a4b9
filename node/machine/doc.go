// Package machine turns the state of a data shard, or the map of the meta group, into a [shard.Machine]. Package shard knows
// neither of them, and they meet only here. So a running node, a tool on a stopped one and a restore apply records in the same way.
package machine
