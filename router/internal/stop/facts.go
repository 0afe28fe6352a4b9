// Package stop decides what happens to a client's connection when its node stops in order, or closes its clients for a drain.
// The decision is a pure function of [Facts], and table.go has all of it. The router gathers the facts and carries the verdict out.
//
// The table serves three aims, in this order:
//
//  1. No job is lost. A worker takes a job with one command and keeps it with another, so taking stops before keeping.
//  2. Nothing is done twice. Libraries repeat a whole pipeline if its last reply is missing, so a batch is answered whole or not begun.
//  3. Few clients see an error. Most libraries notice a close before they send, and connect again. So a connection closes together
//     with a reply, or while it is silent. A cluster-aware client is first sent to the new leader.
package stop

import (
	"time"

	"millrace/router/room"
)

// A Stage says how far the stop has come. The router takes the connections through the stages in order.
type Stage uint32

// The stages. Each of the last three lasts until no connection is left, and for StageTime at most. Then the others are closed.
const (
	Serving        Stage = iota
	StopsTaking          // lasts until KeepTime after the last job was taken
	ClosesSleepers       // is left out unless jobs were taken lately
	Closing
	Overdue
)

const (
	// KeepTime is how long a client has to keep the last job that it took.
	KeepTime = 2 * time.Second
	// StageTime bounds a stage. It is above the second for which many workers and schedulers sleep, so they send a command in it.
	StageTime = 1500 * time.Millisecond
	// SilentTime is the pause after which a client is taken to have finished sending.
	SilentTime = 100 * time.Millisecond
)

// A Client says what is known about the way in which a client chooses its nodes.
type Client uint8

// The kinds of clients. In a numbered database, and on a single node, all are Plain.
const (
	Plain       Client = iota // it cannot follow MOVED, or nothing is known
	Routes                    // it has asked for the slots on this connection
	SaidToRoute               // keyspace-scope node says that it routes, which may not be true of each client
	GoRedis                   // go-redis, whose plain and cluster clients look alike on all connections but the one that asks for the slots
	// GoRedisCluster is GoRedis from a program that has lately asked some node for the slots. That program may have a plain client too.
	GoRedisCluster
)

// A Batch describes the commands before this one that the client has sent without waiting for their replies.
type Batch struct {
	Begun   bool // there is such a command; MULTI and the queued ones count
	Wrote   bool // one may have written, so a repetition of the batch would do it twice
	GaveJob bool // one may have given the client a job
	Emptied bool // one was answered with Empty
	Moved   bool // one was answered with Move
	Refused bool // one was answered with Repeat
}

// Facts are all that a verdict depends on.
type Facts struct {
	Stage Stage

	// The connection.
	Client     Client
	WasMoved   bool          // it has been answered with Move
	Subscribes bool          // it gets messages, so it may never be silent
	Polls      bool          // it looks with a read before it takes, as Symfony does with ZCOUNT before ZPOPMIN
	Silence    time.Duration // since its last command or reply
	Busy       bool          // a part of a batch has yet to be read or run; a waiting read does not count

	// AskedSentinel says that its last command was SENTINEL, and that the node accepts no new connection.
	AskedSentinel bool

	// The batch.
	Batch Batch
	// MayContinue says that the client sends pipelines, and that its last one wrote less than SilentTime ago. So this command
	// may be a late packet of it. It may as well be the client's next step, so this never lets it take a job.
	MayContinue bool
	More        bool // further input has arrived

	// The command. For an EXEC, it is the whole transaction.
	// Taking says whether it hands out jobs (a pop, XREADGROUP, a claim), reads and then removes them, runs a script, or keeps one.
	Taking room.Taking
	// MayBeEmpty says that it hands out jobs, and that a false "no job" harms nothing. With SPOP and DEL of one key it would.
	MayBeEmpty bool
	// MayDropWithheld says that it may remove jobs which an earlier take of the connection was kept from getting.
	MayDropWithheld bool

	InTransaction bool // a MULTI or a WATCH is open after it
	LedElsewhere  bool // another node leads the slot of its key, and the client watches no key
	InRound       bool // the client Polls, and has looked less than StageTime ago
	BeginsRound   bool // it is such a look, and the client has kept its last job
	EndsSoon      bool // it waits, and has at most SilentTime left
}

// onlyTakes reports whether the command can be turned away, because it takes jobs and keeps none.
func (f Facts) onlyTakes() bool { return f.Taking.Takes() && !f.Taking.Keeps && !f.Taking.Script }

// onlyScriptTakes reports whether the command can take a job only in a script.
func (f Facts) onlyScriptTakes() bool {
	return f.Taking.Script && !f.Taking.Takes() && !f.Taking.Claims
}

// aboutToClose reports whether a plain client would lose its connection over this command.
func (f Facts) aboutToClose() bool { return f.onlyTakes() || f.Stage >= Closing }

// mayBeMoved reports whether MOVED would be true, and would not make a client repeat a write. Once a command of a batch is
// moved, the others must follow, or they would overtake it.
func (f Facts) mayBeMoved() bool { return f.LedElsewhere && (!f.Batch.Wrote || f.Batch.Moved) }

// findsMaster reports whether the connection to a Sentinel must outlast the others. If it were closed,
// redis-py would try this Sentinel for seconds before it asks the next one.
func (f Facts) findsMaster() bool { return f.AskedSentinel && f.Stage < Overdue }

func (f Facts) isGoRedis() bool { return f.Client == GoRedis || f.Client == GoRedisCluster }

// After returns the batch with the command, which has got an action. writes says whether the command writes if it runs.
func (f Facts) After(a Action, writes bool) Batch {
	b, t := f.Batch, f.Taking
	t.HandsOut = t.HandsOut && a != Empty
	runs := a == Serve || a == Empty
	b.Begun = true
	b.Wrote = b.Wrote || writes && (runs || a == Try || a == Refuse)
	b.GaveJob = b.GaveJob || runs && t.MayTake()
	b.Emptied = b.Emptied || a == Empty
	b.Moved = b.Moved || a == Move
	b.Refused = b.Refused || a == Repeat
	return b
}
