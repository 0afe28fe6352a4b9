// Package internal has no code. Its directories are layers, and a package imports only from its own layer and those before it:
//
//	base     small libraries that know nothing of streams, shards or nodes
//	lang     small languages: Lua, filters, cron expressions, patterns
//	format   names and bytes that several parts share; no I/O
//	state    the state machine of a shard
//	service  subsystems that the router, the shard and the node assemble
//	tool     work on a whole data directory or server; only this layer may import packages such as shard and raftlog
//
// The first four also use the public packages resp, kv, command, call and acl. test/imports enforces the order.
package internal
