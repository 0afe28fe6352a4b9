// Package state is the state machine of a shard: Redis's data types, scripts and transactions over an ordered key space.
//
// A command depends only on the state, on the time that it is given, and on its arguments. It sees no clock, randomness, network or
// map order. Therefore all replicas that run the same commands in the same order hold the same bytes and compute the same replies.
//
// # Layout
//
// Each package below this one imports only those beneath it in this picture, and test/imports enforces that:
//
//	state                                               State, Apply, Read, the tables, Check, Export
//	  streams          pop                 script       pop takes from lists and sorted sets; script runs SCAN and KEYS
//	  txn              list  collection    generic      streams begin intents of package txn
//	                   str
//	keyspace                                            Tx, Key, Command, budgets; it knows no data type
//
// A call enters at [State.Apply] or [State.Read]. For each of its commands, this package finds the Command in the table, lets
// package streams check that no key is partitioned or mirrored, and calls the command's Run with a keyspace.Tx. A call that spends
// more than its budget, or needs a cold block, is undone.
//
// # Where new code goes
//
// A command goes into the package of its data type, and into the Commands of that package's DataType.
//
// A data type is a new package. Outside of its directory it needs a number in keyspace/datatype.go, and a line in types.go.
// docs/guide.md has all steps.
package state
