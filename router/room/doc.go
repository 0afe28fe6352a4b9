// Package room decides which writes a shard's leader lets into the log while the disks are nearly full, so that no job is lost.
//
// A framework moves a job in two steps. For example, Sidekiq's scheduler takes a due job out of a sorted set, and then keeps it
// with an LPUSH. If the first step is allowed and the second refused, the job is gone. The second step may come much later, from
// another process, and it looks exactly like the LPUSH of a producer. So taking stops first, and keeping last.
//
//	verdict.go    the table of all verdicts; begin there
//	profile.go    finds the kind of a call from its commands
//	taking.go     says whether a call takes a job, also for a planned stop
//	ledger.go     has the facts: the takes, the free bytes, and what calls have written
//	allowance.go  divides the room among the connections
//	hold.go       says when taking stops, and when it resumes
//	headroom.go   bounds large results before the stage Low, so that a burst cannot leap over the stages
//
// Nothing here is replicated: the verdict falls before the log. Only the bound on a call's result travels in its record.
package room
