// Package delivery brings calls and probes to the replicas of a named node.
//
// It is the one place that decides whether a request is handled by this node or sent to another one. It neither looks for a leader nor
// repeats a call; package dispatch does both.
package delivery
