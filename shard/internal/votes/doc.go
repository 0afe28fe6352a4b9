// Package votes holds the rules that Millrace adds to Raft, because a disk may forget what it has acknowledged.
// They decide whether a replica votes, stands for election, follows a leader, refuses it, or halts.
//
// Each rule is a pure function of stated facts. The package has no lock, clock or message: package shard
// gathers the facts and acts on the verdict. A rule only ever withholds something from Raft, which then
// applies its own conditions too.
//
//	rules.go     all rules of safety, with their facts
//	drop.go      when a replica may delete its outdated state
//	survey.go    counts the answers of other nodes
//	takeover.go  when to elect before Raft's timer runs out; these rules concern only speed
//
// The tests search all states of a small Raft around these functions, also with each clause left out.
// docs/design/forgetting.md has the design.
package votes
