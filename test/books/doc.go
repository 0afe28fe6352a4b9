// Package books checks that no entry leaves a consumer group unseen. Every entry of a group must end in one of four ways:
//
//  1. It is acknowledged, or read with NOACK.
//  2. It becomes a dead letter.
//  3. The user leaves it out: by the group's filter, by a move of the group, or by a newer entry in a compacted stream.
//  4. A limit that the user has set takes it, and the group counts it as missed.
//
// A seed chooses a scenario: a stream, its groups, and some of the features that delete, delay or reorder entries
// (scenario_test.go). The generator then acts as producer, workers and operator (generator_test.go, workers_test.go, operator_test.go).
// The ledger has an account for each entry in each group, and learns only what a client can see (ledger_test.go).
// After each step, the audit compares the ledger with the stream (audit_test.go).
// At the end the workers drain the groups, and no account may stay open.
//
// The cluster has the real router, shards and state machine. It runs in memory on a fake clock (cluster_test.go), and can
// lose a reply together with its leader (network_test.go).
//
//	make books                          # new seeds for an hour
//	make books SEED=1234 DURATION=0s    # one seed again, with its whole history
//
// A seed fixes the scenario and the choices of the generator, but not the order in which goroutines run. So a rare failure may
// need some repeats.
package books
