// Package router serves Redis clients: it turns the commands of a connection into
// calls on the right shards, and their answers into replies in the order of the
// commands.
//
// A [Router] owns the client listener and two goroutines per connection (conn.go). The reader
// takes commands off the socket and runs their handlers, which append requests to the
// connection's pipeline. The writer sends the replies in that order. A request reaches its
// shards as jobs (job.go) of package dispatch, which finds the leader, keeps the order, sends a
// job again that was not done, and never repeats a write whose outcome is unknown.
//
// The session of a connection (session.go) holds its user, protocol and transaction, and decides
// whether a command is allowed. The memory of all connections counts against one budget (memory.go).
//
// The router promises a client:
//
//   - Commands of one connection on one shard take effect in the order they were
//     sent, pipelined or not, across changes of leader. Commands on different shards
//     run in parallel, and their replies still come in order.
//   - An error says which of two things happened: not done, or INDOUBT (errors.go).
//   - A blocked call ends within its BLOCK time plus two seconds, unless its command has yet to run behind other work.
//   - A command waits as long as its shard makes progress. A fast client is read more slowly, and not refused.
//   - A client that does not read its replies costs at most [Limits.OutputHardBytes] and its spool (outbox.go),
//     beside the replies that this limit does not count (reply_room.go). It delays no small command of others.
//
// The calls that a request makes at once are a round (round.go). Most requests have one round, which
// waits in the pipeline. A serial request runs alone on its connection, while the reader only checks that
// the client is still there. The writer runs its rounds one after another, and divides long work into steps
// (steps.go, trim.go). A blocking read (block.go) is a serial request that is parked while its jobs wait.
//
// Replies stay encoded, but a failure is a Go error, also if a shard has sent it as an error reply.
// It becomes the client's reply when its request ends (errors.go).
//
// A command on a partitioned stream is routed by a cached layout (partition_route.go), and is routed
// again, in order, if a shard finds that layout old (partition_redo.go). Package merged answers the
// commands that need several partitions. A transaction over several shards is an intent (multi_shards.go).
//
// At a planned stop, package stop decides what happens to each connection, and dismiss.go takes them through its stages.
//
// The router knows shards, peers and the cluster map only through the interfaces of
// topology.go. It holds no data.
package router
