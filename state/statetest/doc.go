// Package statetest is the test harness of package state and of the packages below it. Only tests import it.
//
// A package tests its commands with scripts in its directory testdata, and needs one function for that; list is the model:
//
//	func TestScripts(t *testing.T) { statetest.RunScripts(t) }
//
// The tests of package state find the scripts of all packages with [AllScripts]. They replay them against a live Redis, and check
// that each option of a command matters in some script.
//
// A test that needs loops or random commands uses a [Rig], which is one shard on a database in memory. After each commit the rig
// checks that no change has stayed in memory; see [Unwritten]. A [LazyRig] commits only on request, so that [SameRecords] can show that
// batching changes no stored byte. [Rig.WorksOn] and [Rig.Passed] measure the work of a command, and [LiveRedis] gives Redis's replies.
//
// # Scripts
//
// A script is a file in testdata, named after its command. It reads like a session: each block has a directive, commands,
// a line "----" and the expected output. `make golden` rewrites that output. These directives run commands or show the state:
//
//	run now=1000       runs commands, one a line, at that time; shows the replies, one a line
//	exec now=1000      runs them as one record, as of an EXEC
//	type string        gives the names, one a line, another type
//	reset              empties the state
//	records            shows all records of the state
//	check              checks whether all records agree
//
// These arguments mark a block that a live Redis answers differently. It is not replayed
// there, and neither are the blocks after it up to the next reset.
//
//	since=8.2          the Redis version from which on the replies are the same
//	clock              the replies depend on the server's clock, such as an ID that it chose
//	ours=(reason)      Millrace differs on purpose
//
// The argument level=2 sets the feature level of the records up to the next reset. It must come with the
// first block after a reset, because the rules of a state never go back. Only Millrace's state machine runs these blocks.
//
// Three more arguments are about replies:
//
//	times              the replies contain durations, which are not compared
//	proto=3            the replies are shown as RESP3
//	hex                replies that are not text are shown as "hex:0a…"
//
// A word "hex:0a…" in a command stands for these bytes.
package statetest
