// Package internal has no code. It is the ground on which all top folders stand, and holds the packages that several of
// them share. A package with one owner lies in that owner's own internal folder instead.
//
// These folders are layers, and each imports only those before it, except that protocol/acl also knows format:
//
//	base      small libraries that know nothing of streams, shards or nodes
//	lang      small languages: Lua, filters, cron expressions, patterns
//	kv        the ordered key space under the state machine, and its implementation in Pebble
//	protocol  the description of a command, users and their rules, and the call that takes a command to a shard
//	format    names and bytes that several parts share; no I/O
//	keyspace  keys, deadlines and budgets, on which each data type builds
//	txn       the stored part of a transaction over several shards
//
// Beside them, objstore keeps files in a directory or a bucket, and bench puts a load on any server of the protocol.
// No import leads out of internal, except to resp, stream/rdb and stream/streamid. test/imports enforces all this.
package internal
