// Package script stores the Lua scripts of a shard, and runs them as part of the state machine. Package lua is the interpreter.
//
// Every replica runs a script itself, so a script may depend only on the state and on its record. The router therefore adds a
// last argument, the [Context], with the facts that replicas could not agree on: the user's permissions, and the room on the disks.
// For example, a client's
//
//	EVALSHA_RO sha 1 k    becomes    _EVALSHA sha 1 k "r"
//
// A script is one command. It sees one time, may use the keys of one slot only, and pays for its instructions and commands from the
// budget of its call. If it overspends, the whole call is undone, at the same step on every replica.
//
// eval.go runs a script, host.go checks and runs the commands that it calls, and store.go keeps the sources.
// docs/design/scripts.md has the reasons.
package script
