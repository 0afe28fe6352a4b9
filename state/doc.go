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
// package stream check that no key is partitioned or mirrored, and calls the command's Run with a keyspace.Tx. A call that spends
// more than its budget, or needs a cold block, is undone.
//
// # Where new code goes
//
// A command goes into the package of its data type, and into the Commands of that package's DataType.
//
// # A new data type
//
// A data type is a new package. Package list is the model,
// and keyspace/datatype.go states what each function must do.
//
//  1. Give the type a number in keyspace/datatype.go.
//  2. In a new package, write a struct that embeds keyspace.Key and implements keyspace.Value and keyspace.Content. It is a key's metadata.
//     The other records of a value go under Key.Prefix, with a kind byte that no other type uses; all digits are free. If a value
//     has one record for each item, RecordWalk.Span, Collector and Tx.Sample do most of the work, as in collection/type.go.
//  3. Write the commands, and list them in an exported keyspace.DataType. Give them the newest feature Level, and the next
//     release as Since if Redis lacks them.
//  4. Add the type to the table in types.go.
//  5. Test it with scripts in the package's testdata; see package statetest. If Redis lacks the commands, begin a script with
//     "run ours=(reason)". "make golden" fills in the replies.
//  6. Add the hardest call of each writing command to keyWorkLines in workbound_keys_test.go, which checks its Work.
//  7. Run "make docs". A new Group first needs a row in pageGroups in router/docs_test.go.
//
// DEL, EXPIRE, RENAME, COPY, SCAN, TYPE, WATCH, snapshots, backups and the consistency check then work for the type. DUMP,
// RESTORE and exports also need its form in stream/rdb, and the import needs an entry in migrate/types.go.
package state
