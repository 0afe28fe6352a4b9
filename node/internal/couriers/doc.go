// Package couriers finishes the intents that no router drives any more, in the shards that a node leads.
//
// An intent is a transaction over several shards, or a change of a partitioned stream, that one shard has committed. Package courier has
// the steps; this package decides when they run. A shard that waits holds up no other.
package couriers
