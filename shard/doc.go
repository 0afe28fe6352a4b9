// Package shard runs one replica of one Raft group: it proposes, applies, reads, waits,
// snapshots and supervises.
//
// A [Shard] takes calls from the router and from other nodes ([call.Call]) and answers
// each exactly once. It promises:
//
//   - A Write that was answered is in the Raft log of a majority, on disk. A Write that
//     was refused with a not-done error never has an effect, on any replica. A Write that
//     may have had an effect is answered call.ErrInDoubt, never anything weaker.
//   - A Read, and the first look at a Block or Wait, sees every write that was answered
//     before the call was submitted, anywhere.
//   - Only the replica that leads in exactly the term a call names accepts the call. Its
//     record carries that term too, and every replica skips a record that Raft stored
//     under another term. So of two writes sent in order under one term, the second is
//     never done after the first was refused because the term was not led.
//   - The state after a crash is the result of some prefix of the log, and the log that
//     is left starts at or before the end of that prefix. A ReadStale never sees an
//     earlier state than this replica had before the crash.
//   - A replica never gives up a record that it knows to be committed, and does not vouch for
//     a log that may have lost its end.
//
// The parts are built on each other by assemble, and each has its file or files:
//
//	shared.go     configuration, clocks, positions: everything without dependencies
//	propose.go    the proposer turns waiting writes into records
//	queue.go      its queue decides which writes the next record takes
//	refused.go    a lane stays refused after the queue was full, so that its writes keep their order
//	progress.go   waiting calls count only the time in which no record runs
//	readwatch.go  a record that waits for the disk does not count as running
//	read.go       reads wait for a read index, for which poll.go asks the voters
//	wait.go       blocked calls wait in order of arrival (waiter, waitkeys, waitlook, timeout)
//	messages.go   published messages stay in a ring, from which nodes with subscribers fetch them
//	view.go       views of the state, and the machine's methods that read
//	apply.go      the applier is Raft's state machine
//	replies.go    every replica keeps some replies, so that the next leader can settle a write in doubt
//	hash.go       digests compare the replicas' states
//	snapshot.go   snapshots are markers, plus files that are made when one is sent (export,
//	              receive); recover.go brings disk and log into line at a start
//	flushed.go    markers wait for a flush of the state, and stale reads for the replay after a crash
//	sample.go     bounded digests after elections, every few minutes, and of an idle shard
//	lead.go       the leadership opens and closes the terms of this replica
//	due.go        the leader proposes the changes that are due by time alone
//	cold.go       calls that need cold entries wait for the bucket: reads pin blocks (cold_pins), the leader
//	              loads those of writes (cold_load), and blocked calls do either (cold_wait)
//	admin.go      membership changes and leadership transfers
//	inbox.go      checks requests before Raft sees them: for a leader that lacks committed records (conflict, epochs),
//	              and for votes that a replica must not give after a crash (doubt)
//	supervise.go  the supervisor owns the *raft.Raft, and can replace it while everything
//	              else lives on; logstore, transport and retain wrap its surroundings
//
// The bytes of records, snapshots and system keys are in the package internal/format.
//
// The package knows no command by name. A command's meaning belongs to the [Machine].
package shard
