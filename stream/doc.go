// Package stream is the public face of Millrace's state machine: Redis's streams, strings, lists, hashes, sets and sorted sets over
// an ordered key space. A [State] runs the commands of one shard. [Check], [Export] and [PrintRecord] inspect a stored one.
//
// The package has only the names that earlier releases exported, and no logic. The code is in internal/state, and new names go there.
package stream
