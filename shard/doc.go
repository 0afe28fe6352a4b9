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
// The package knows no command by name. A command's meaning belongs to the [Machine]. The bytes of records, snapshots and
// system keys are in the package internal/format. Every file of the package is in one of the lists below.
//
// # The ground
//
//	shard.go      the Shard, whose parts assemble builds on each other
//	config.go     the Config, the limits and the timing
//	machine.go    the Machine and its parts; machine_defaults.go has the answers of one with few features
//	shared.go     the state that all parts stand on; parts.go groups those that work only while this replica leads
//	lead.go       begins to take calls when this replica is elected, and ends that when it is deposed
//	clock.go      the stopwatch and the shard's clock; jump.go notices that the clock was set, and reset.go sets it back
//	configs.go    the committed configurations
//	gate.go       the applied index, and the functions that wait for it
//	aliases.go    the names of formats that other packages use
//
// # Writes
//
//	accept.go     queues a write, or refuses it; refused.go then refuses the connection's later writes too, to keep their order
//	queue.go      decides which writes the next record takes
//	propose.go    turns them into records; pace.go says when, and window.go how large
//	stalls.go     bounds the time of calls that exceed their budgets again and again
//	inflight.go   remembers the calls of the records that are not applied yet
//	apply.go      runs the calls of committed records; deferred.go keeps their writes in memory for a moment
//	replies.go    every replica keeps some replies, so that the next leader can settle a write in doubt
//	progress.go   a timeout counts only the time in which no record runs; readwatch.go finds a record that waits for the disk
//	due.go        the leader proposes the changes that are due by time alone; backlog.go paces a long run of them
//	intents.go    reports the work that the machine has stored for other shards
//
// # Reads and blocked calls
//
//	read.go       reads wait for a read index, for which poll.go asks the voters
//	view.go       runs the machine's methods that read, on the goroutines of pool.go
//	pages.go      large replies are made side by side while there is room, and otherwise wait their turn in large.go
//	replymemory.go has the memory of replies that records make
//	wait.go       blocked calls wait in order of arrival, and waiter.go has the states of one
//	waitkeys.go   finds them by key, waitcount.go lists the pops, waitlook.go checks whether they are ready, and timeout.go ends them
//	serve.go      serves those that take entries at the end of a record; serve_aside.go passes over those without a right to them
//	messages.go   published messages stay in a ring, from which nodes with subscribers fetch them
//	cold.go       calls that need cold entries wait for the bucket: reads pin blocks (cold_pins.go), the leader
//	              loads those of writes (cold_load.go), and blocked calls do either (cold_wait.go)
//
// # The border with Raft
//
// The files that begin with raft_ stand between the shard and hashicorp/raft. docs/design/raft.md lists each message that
// they or node/internal/peer make up or alter, and why that is safe. The endpoint is the raft.Transport that Raft sees, and it wraps
// that of node/internal/peer. For example, record 9 takes this way from the leader to a follower:
//
//  1. Raft gives the record to the log, which returns before it is on disk (raft_logstore.go, raft_unsynced.go).
//  2. Raft reads it for the follower. A large record that is applied already comes as a stub (raft_stub.go).
//  3. The endpoint cuts the message, loads the stubs, lowers the commit index, and waits until the follower's node can be reached (raft_transport.go).
//  4. On the follower, the inbox checks a new leader before Raft hears from it (raft_inbox.go). Raft stores the record and answers.
//  5. If the leader has its majority already, the endpoint holds that answer back for a moment (raft_rest.go).
//  6. The leader applies the record (raft_fsm.go). If no record follows, it announces the commit index (raft_announce.go).
//
// The other files of the border:
//
//	raft_supervise.go  owns the *raft.Raft, and can replace it while everything else lives on
//	raft_inbox.go      also withholds, grants and flags votes, and hands TimeoutNow to Raft
//	raft_ping.go       sends an idle shard's message again when a record waits behind it
//	raft_found.go      calls the first election of a shard
//	raft_takeover.go   elects at once when there is evidence that the leader is dead
//	raft_doubt.go      asks the voters before a replica votes or follows, if its disk may have forgotten; package votes decides
//	raft_alone.go      asks the other nodes before a replica relies on the voters in its own log, above all an only voter
//	raft_conflict.go   halts a replica whose leader lacks committed records; raft_epochs.go knows where the terms of a log begin
//	raft_snapshot.go   Raft's snapshots: each only notes an index, until one is sent; raft_sending.go follows that one on its way
//	raft_incoming.go   accepts a snapshot if copyroom.go has room for it, or drops the outdated state first
//	raft_retain.go     decides which records the log holds for other replicas, and raft_held.go holds them
//	raft_shed.go       deletes the records from before a vacuum
//	raft_setbacks.go   remembers which followers are copied again, or have no room
//	raft_hclog.go      passes Raft's log lines on
//
// # The state on disk
//
//	export.go     reads the state as the tables of a snapshot, and receive.go checks and stages such tables
//	flushed.go    markers wait for a flush of the state, and stale reads for the replay after a crash
//	recover.go    brings the state and the log into line at a start
//	backup.go     hands out the state at one index, and the records after it, and rebuilds a state from both
//	end.go        ends the log of a shard that is split
//
// # For operators
//
//	admin.go      membership changes and leadership transfers
//	status.go     the replica's view of itself; counters.go and load.go measure it
//	hash.go       digests compare the replicas' states: sample.go takes bounded ones by itself, and verify.go whole ones on request
//	inspect.go    reads and changes a replica whose Raft does not run: skip.go empties a record, and resume.go goes on from the state alone
package shard
