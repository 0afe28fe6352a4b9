// Chaos runs a Millrace cluster under load, injects every fault it knows, and checks that
// the cluster keeps its promises. docs/explanation/testing.md has the faults and the current
// result.
//
//	go run ./test/chaos -duration 60s -nodes 3 -shards 4
//
// The exit code is 0 only when no promise was broken. It is 1 when one was broken or the
// run could not go on, and 2 when the command line is wrong. Chaos writes a report in the
// first two cases.
//
// The packages below it:
//
//	netlab/    hosts in network namespaces of their own, whose links can be broken
//	client/    a Redis client that tells a reply, "not done" and "unknown" apart
//	check/     the clients' knowledge, and the invariants it is checked against
//	keyed/     the same for partitioned streams, ordered groups and transactions over shards
//	replay/    compares the clients' replies with the committed log
//	measure/   throughput, latency, and the time each shard took no writes
//	workload/  the clients
//	fault/     the faults: when each one comes, and how it is healed
//	report/    the report
//
// # Invariants
//
// A report names each invariant by a letter and a number. "Acked" means that the client has the reply, "refused" that the
// write was not done, and "unknown" that it may have been. Each package lists the invariants that it checks in its doc.go:
//
//	check/     S1 to S8, G1 to G8, G10, M1, Q1 to Q4, B1, B2, L7, L8
//	keyed/     K1 to K5, R1 to R3, D1 to D3, P1, P2, T1, T3, V1 to V4, W1
//	workload/  G9, M2, T2, E1, reply
//	fault/     L0 to L3, F9, F10, slip, wire
//
// This package checks the rest:
//
//   - L4: the resident memory of a node with a budget of 256 MiB is at most half as much again.
//   - L5: five minutes after healing, every shard has a leader, and its replicas are level.
//   - L6: by then, goroutines and sockets have grown no more than the replicas, plus a tenth, plus 40. A restart hides a leak from
//     this check.
//   - B3: a minute after all streams and holds are gone, the bucket has no segment.
//
// L1 to L3, L7, L8, G9 and R3 are bounds of time, which -untimed only logs.
package main
