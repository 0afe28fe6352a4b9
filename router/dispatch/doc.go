// Package dispatch takes a call to the leader of its shard. The commands of clients and the
// node's own calls all come this way, and get the same promise:
//
//   - A call that was not done is sent again, to the same leader after a pause or to a new
//     one, until [Config.RetryTimeout] has passed without progress of its shard (progress.go).
//   - A write whose outcome is unknown is never sent again. It ends with call.ErrInDoubt,
//     and every other error means that it was not done (outcome.go). If the write has a
//     request ID, the next leader is first asked for its outcome (inquiry.go). If it is tracked,
//     the state of its shard is asked (recall.go).
//   - The jobs that were added to one [Pipeline] take effect on each shard in the order in
//     which they were added, across changes of leader and splits of shards.
//   - A stale read never shows a Pipeline an older state than an earlier answer did (stale.go).
//
// A [Job] is one call with its retries. It waits in a lane (lane.go), which holds the only
// retry loop. Ordered jobs share the lane to their shard; any other job, such as a blocking
// read, has a lane to itself. When a lane knows no leader, or its leader refuses, it asks the
// shard's resolver (resolver.go). When its shard was split, its jobs move to the child shards
// (split.go).
//
// The package sees its caller through [Owner] (completion and back-pressure) and the cluster
// and the clock through [Config]. It does not read commands or replies. Its only goroutines
// are the resolvers, which run while a leader is missing, the checkers of stale reads, and the monitors of progress; calls
// are submitted on the goroutine that calls [Pipeline.Flush].
package dispatch
