// Package keyed is the model of partitioned streams, ordered groups and transactions over several shards. Like package
// check, it keeps the knowledge of a chaos run's clients and adds a violation for each reply that contradicts it. It talks
// to no server and shares no code with one.
//
// A [Model] lasts for one era. Its [Stream]s check the IDs of entries (K1, K2), a [Cursor] checks reads in the order of IDs (K3),
// and a [Group] the order of deliveries (K4, K5). A [View] is all data of the cluster at rest or of a restored backup,
// in which each [Transaction] must be whole or absent (T1). A [Limited] checks the limits of a group (R1, R2), a [Reach] their lower bound (R3), a [Queue]
// delayed entries and dead letters (D1, D2), and a [Trimmed] the trims of a partitioned stream (D3).
//
// The checkers of other small loads share the [Tally]: a [Counter], a [Lock] and a [Set] check a [Key] of one database (V1 to V4),
// and a [Backlog] checks FULL-BYTES and DEAD-PAUSE (P1, P2).
//
// A write with an unknown outcome may happen at any later time, and a delivery may happen without a reply. So no check
// concludes anything from the order of two calls, unless the first one had its reply before the second one began.
//
// docs/explanation/testing.md lists the invariants by these names.
package keyed
