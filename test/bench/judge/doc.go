// The command judge compares Millrace with other servers on this machine: Redis with one
// copy, Redis with three copies, and NATS JetStream with three. It starts all servers
// itself, on loopback and in a temporary directory, and ends them before it returns.
//
// A row is one kind of load, such as 50 clients that each wait for their replies. In each
// round of a row, the systems take turns, so that a disturbance of the machine meets all of
// them. The result is the median of the rounds. See docs/explanation/performance.md for reading it.
//
// A long row (long.go) has one turn of a minute on new servers. It also measures the processor
// time and the bytes written to disk for one copy.
//
// The rows of pairs.go compare a feature of Millrace with a plain load on the same cluster. Row nodes (nodes.go) measures
// one partitioned stream on clusters of 3, 6 and 9 nodes. The rows of tier.go measure tiered storage, each on clusters of its own.
//
// The rows of steady.go and app.go measure streams in their steady state: at their cap, or created and deleted all the time.
//
// The rows of history.go replay streams that exceed the block cache. They have servers of their own, and rows of the same shape share one fill.
//
// The rows of asynq.go and bull.go measure whole jobs of a framework. A turn fails unless each of its jobs was done exactly once.
//
// Row events (events.go) appends to many aggregates under a condition. A turn fails unless the category has as many events as were acknowledged.
//
// The rows of failover.go kill or suspend a leader, and measure how long writes stop. Redis gets sentinels for them.
//
// With -scale it measures one node of Millrace instead, and how the costs of its commands rise
// with the number of entries, streams, groups and more (scale.go). With -commands it measures the commands
// of job frameworks on one node and on Redis, as keys grow and age (commands.go).
//
// The load generator shares the processors with the servers. So it builds requests before
// the clock starts and then renews only their values. It parses only the replies that the
// next request depends on, and those of a replay.
package main
