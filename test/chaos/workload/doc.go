// Package workload holds the clients of a chaos run: writers of several kinds, consumer
// groups, readers, and a few clients whose short histories Porcupine checks. Each client
// tells a check.Book about a call before it sends it, and about the reply.
//
// A [Recorded] keeps every operation of some clients. It is compared with the shards' logs
// when the nodes have stopped.
//
// The files keyed*.go have the clients of a partitioned stream, of ordered groups and of transactions over
// several shards. They tell a keyed.Model instead of the book. With them run the rivals of events.go, who append to
// aggregates and categories under a condition. They tell a keyed.EventStore.
//
// The clients of limits.go work in groups with RATE, MAX-PENDING and KEY-PENDING. They tell a keyed.Limited.
//
// The clients of queue.go delay entries and let some become dead letters, and those of trimmed.go trim a stream. Both streams are
// converted and scaled meanwhile. They tell a keyed.Queue and a keyed.Trimmed.
//
// The clients of lists.go push to lists and a sorted set, and take the elements with blocking pops. They tell a check.Queue.
//
// The clients of values.go raise counters, take locks and change a set, under the same names in two databases. Those of backlog.go fill a
// stream with FULL-BYTES while DEAD-PAUSE stops its group. They tell a keyed.Counter, Lock, Set and Backlog.
//
// The workers of unclaimed.go never claim an entry. They tell a keyed.Deliveries.
//
// If the nodes have a bucket, the clients of tiered.go read, consume, delete and trim cold entries.
//
// A run consists of eras. An [Era] has streams of its own. At its end they are read back
// from every replica and deleted, so that neither the servers' disks nor the book grow
// with the length of a run.
//
// # Invariants
//
// The clients check these themselves:
//
//   - G9: on a node without a fault, XREADGROUP BLOCK ends within its time and 2 s, regardless of the faults of the shards. In the
//     first 10 s of syncs of 300 ms, it may wait for four of them too. In the first 10 s after the restart of a node that has
//     become a leader since, it may wait 1.5 s longer, because that node applies its log.
//   - M2: the write of a transaction can be read once its message has arrived.
//   - T2: no intent stays open for a minute without clients.
//   - E1: a script runs whole and once, or not at all if it was refused or exceeded its budget; a loaded script stays known.
//   - reply: every reply has a shape that the command can have.
package workload
