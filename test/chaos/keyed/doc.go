// Package keyed is the model of partitioned streams, ordered groups and transactions over several shards. Like package
// check, it keeps the knowledge of a chaos run's clients and adds a violation for each reply that contradicts it. It talks
// to no server and shares no code with one.
//
// A [Model] lasts for one era. Its [Stream]s check the IDs of entries (K1, K2), a [Cursor] checks reads in the order of IDs (K3),
// and a [Group] the order of deliveries (K4, K5). A [View] is all data of the cluster at rest or of a restored backup,
// in which each [Transaction] must be whole or absent (T1). A [Limited] checks the limits of a group (R1, R2), a [Reach] their lower bound (R3), a [Queue]
// delayed entries and dead letters (D1, D2), and a [Trimmed] the trims of a partitioned stream (D3).
// An [EventStore] checks conditional transactions (T3).
//
// The checkers of other small loads share the [Tally]: a [Counter], a [Lock] and a [Set] check a [Key] of one database (V1 to V4),
// a [Backlog] checks FULL-BYTES and DEAD-PAUSE (P1, P2), and [Deliveries] checks workers that never claim (W1).
//
// A write with an unknown outcome may happen at any later time, and a delivery may happen without a reply. So no check
// concludes anything from the order of two calls, unless the first one had its reply before the second one began.
//
// # Invariants
//
// Keyed writes, and the limits of groups:
//
//   - K1: no acked keyed write is lost, none exists twice, and no refused one exists.
//   - K2: a key's IDs rise in the order of its writes, also in a pipeline and across CONVERT and SCALE; "seq mod 1000" is the key's
//     partition at that time.
//   - K3: XRANGE and XREAD return rising IDs and every entry acked before the call; no entry appears behind their cursors, or
//     behind the last ID of XREVRANGE or XINFO.
//   - K4: an ordered group delivers an entry only after the XACK of its key's previous entry was sent.
//   - K5: a plain group first delivers a key's entries in order, also across CONVERT and SCALE.
//   - R1: the calls within one period of a RATE, less 50 ms, get no more deliveries than it allows, retries and claims included.
//   - R2: workers never hold more entries within their ACK-TIMEOUT than MAX-PENDING, or more of one key than KEY-PENDING.
//   - R3: without faults or other clients, a group with a backlog reaches 90 % of its RATE or MAX-PENDING every two seconds, also
//     during CONVERT and SCALE.
//
// Queues:
//
//   - D1: each acked delayed entry is added exactly once, in its key's partition, also across CONVERT and SCALE; no refused one is
//     added, and no unknown one twice. It may still wait while a shard's clock stands still.
//   - D2: an entry that nobody acknowledges leaves its group with exactly one dead letter, also across CONVERT and SCALE; an entry
//     whose XACK answered 1 has none.
//   - D3: on a partitioned stream, no entry below an answered XTRIM MINID appears again, and no acked entry is lost unless a trim
//     that may have run took it.
//   - P1: a stream at its FULL-BYTES does not grow, loses no acked entry, and adds no refused one.
//   - P2: a group that DEAD-PAUSE has stopped delivers no new entry; once it runs again, each rejected entry has exactly one dead
//     letter.
//   - W1: workers that never claim, and reread their pending entries only after an unknown outcome, see every entry, in a plain and
//     in an ordered group, also across CONVERT and SCALE.
//
// Transactions, and other values than streams:
//
//   - T1: a transaction over several shards is whole or absent, also in restored backups.
//   - T3: a category has exactly the events that its aggregates have stored, in each aggregate's order, also in restored backups.
//     An aggregate has each acked transaction, none that was refused or lost its condition, and each of the others whole or not at
//     all. Each one follows the ID of its IFLAST.
//   - V1: a counter that is raised by INCR, or under WATCH, lies between the acked increments and those that may have run; no two
//     have the same result.
//   - V2: SET NX replaces no value; a key expires within 5 s of its time while clocks are right, and otherwise within three hours.
//   - V3: a set has each acked member that no SREM may have taken, and none that was refused or removed.
//   - V4: a key never shows data of the same name in another database.
//
// Streams are converted to partitioned ones and scaled while faults go on. A run of ten minutes or more fails unless each
// limit of a group was reached, on both kinds of stream, and each check from K1 to D3 has met its case.
package keyed
