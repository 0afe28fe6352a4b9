// Package leadercall makes a node's own calls to the leader of a shard, or to one replica, and decodes their replies.
//
// A [Caller] repeats a call while it is known to be not done, and for [Timeout] at most. It never repeats a write whose outcome is unknown.
package leadercall
