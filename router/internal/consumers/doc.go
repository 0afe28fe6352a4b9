// Package consumers has the state that the connections of a router share when they read in groups: which
// partition a consumer reads first, which shards have no leader, and which blocked consumer is woken next.
// It calls no shard. The zero values are ready, and any goroutine may use them.
package consumers
