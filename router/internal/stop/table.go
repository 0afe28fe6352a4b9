package stop

// An Action is what the router does.
type Action string

// The actions.
const (
	Serve Action = "serve" // run the command, or let it go on waiting
	Empty Action = "empty" // answer each take as if there were no job, and run the rest of a transaction
	Try   Action = "try"   // run the script; if it takes a job, undo it and Close
	// Refuse runs the script. If that takes a job, it is undone and answered with an error.
	Refuse Action = "refuse"
	// Reject answers with an error after which no client repeats the command.
	Reject Action = "reject"
	Move   Action = "move" // answer MOVED
	// Repeat answers with an error after which both clients of go-redis repeat the command, and the cluster client reloads its slots.
	Repeat Action = "repeat"
	Stay   Action = "stay"  // leave the connection open
	Close  Action = "close" // close the connection; a command or a waiting read is not done, and gets no reply
)

// A Moment is an occasion for a decision.
type Moment uint8

// The moments.
const (
	Arrives Moment = iota // a command has been read
	Replies               // its reply is due; Facts.Batch includes the command
	Waits                 // a blocking read waits
	Idles                 // the router looks at the connection, every few milliseconds
)

// A Verdict is an action with the name of the clause that has chosen it.
type Verdict struct {
	Clause string
	Action Action
}

// Decide returns the verdict of the first clause of a moment that holds.
func Decide(m Moment, f Facts) Verdict {
	clauses := table[m]
	for _, c := range clauses[:len(clauses)-1] {
		if c.holds(f) {
			return Verdict{c.name, c.action}
		}
	}
	last := clauses[len(clauses)-1]
	return Verdict{last.name, last.action}
}

type clause struct {
	name   string
	action Action
	holds  func(Facts) bool // nil in the last clause, which always holds
}

var table = [...][]clause{
	Arrives: {
		// After a false "no job" to LPOP, a DEL would drop jobs that the client would have got. So it would on another node after MOVED,
		// and a close would make the client repeat the earlier writes. A Sentinel's switch withholds jobs in the stage Serving.
		{"would-drop-jobs", Reject, func(f Facts) bool { return f.MayDropWithheld }},
		{"serving", Serve, func(f Facts) bool { return f.Stage == Serving }},
		// go-redis repeats the whole batch after such an error to its first command, so none of the others may run.
		{"rest-of-repeated-batch", Repeat, func(f Facts) bool { return f.Batch.Refused }},
		// Some cluster clients reload their slots only after MOVED, and would go on calling a node that has stopped.
		{"cluster-client", Move, func(f Facts) bool { return f.Client == Routes && f.mayBeMoved() }},
		// The client may be plain after all, so it gets the error only when it would lose its connection anyway.
		{"declared-cluster-client", Move, func(f Facts) bool {
			return f.Client == SaidToRoute && f.mayBeMoved() && (f.aboutToClose() || f.Batch.Moved)
		}},
		// In a transaction, only MOVED makes go-redis reload. Its plain client repeats no transaction, so the error comes only once.
		{"go-redis-transaction", Move, func(f Facts) bool {
			return f.Client == GoRedisCluster && f.InTransaction && f.mayBeMoved() && !f.WasMoved
		}},
		// Both clients hide this error from their program. A pipeline gets it at once, because a take may end that batch and the connection.
		{"go-redis", Repeat, func(f Facts) bool {
			beginsBatch := !f.Batch.Begun && !f.InTransaction
			beginsClusterPipeline := f.Client == GoRedisCluster && f.More
			return f.isGoRedis() && f.LedElsewhere && beginsBatch && (f.aboutToClose() || beginsClusterPipeline)
		}},
		// A close would make the client repeat the earlier commands, and a job might find no time to be kept.
		{"take-in-batch", Empty, func(f Facts) bool { return f.MayBeEmpty && (f.Batch.Begun || f.MayContinue) }},
		// A script has no empty reply. If it were served, a worker that pipelines would take jobs until its connection ends.
		{"script-behind-write", Refuse, func(f Facts) bool { return f.onlyScriptTakes() && f.Batch.Wrote }},
		// This includes the other takes that have no empty reply, such as LRANGE with LTRIM.
		{"rest-of-written-batch", Serve, func(f Facts) bool { return f.Batch.Wrote }},
		// A worker that polls may exit if a command gets no reply. It is closed with its next look.
		{"take-of-poller", Serve, func(f Facts) bool { return f.onlyTakes() && f.InRound }},
		// An empty reply would be false, and an error ends some workers. Nothing was written, so the client may repeat all.
		{"take", Close, Facts.onlyTakes},
		// Frameworks both take and keep jobs with scripts, and only the run shows which.
		{"script", Try, Facts.onlyScriptTakes},
		// It may be the command that keeps a job.
		{"other-command", Serve, nil},
	},

	Replies: {
		{"serving", Stay, func(f Facts) bool { return f.Stage == Serving }},
		// The client would repeat the batch. Before a write counts as the last command, the router waits SilentTime for more.
		{"batch-goes-on", Stay, func(f Facts) bool { return f.More }},
		{"in-transaction", Stay, func(f Facts) bool { return f.InTransaction }},
		// The next command keeps the job, and few libraries repeat it.
		{"may-have-job", Stay, func(f Facts) bool { return f.Batch.GaveJob }},
		// Until the client has its new slots, it sends commands here, and could not connect again.
		{"reloads-slots", Stay, func(f Facts) bool { return (f.WasMoved || f.Batch.Refused) && f.Stage < Overdue }},
		// When its other connections close, the client asks here for the new master.
		{"finds-master", Stay, Facts.findsMaster},
		// The worker gets no job here any more.
		{"got-empty-reply", Close, func(f Facts) bool { return f.Batch.Emptied }},
		// Now the worker holds no job.
		{"poller-looks", Close, func(f Facts) bool { return f.BeginsRound }},
		// The client waits for this reply, so no command is on its way.
		{"closing", Close, func(f Facts) bool { return f.Stage >= Closing }},
		// A worker may keep its jobs on another connection than the one on which it takes them.
		{"may-keep-job", Stay, nil},
	},

	Waits: {
		{"serving", Serve, func(f Facts) bool { return f.Stage == Serving }},
		// XREAD takes no job.
		{"reader", Serve, func(f Facts) bool { return !f.Taking.HandsOut && f.Stage < Closing }},
		// It belongs to a worker that polls, and expects no close.
		{"ends-soon", Serve, func(f Facts) bool { return f.EndsSoon }},
		{"cluster-client", Move, func(f Facts) bool { return (f.Client == Routes || f.Client == SaidToRoute) && f.mayBeMoved() }},
		// The client would repeat the earlier commands of the batch, such as an XADD.
		{"wait-in-batch", Empty, func(f Facts) bool { return f.Batch.Begun || f.MayContinue }},
		// The connection closes with this error, so that the commands behind the read do not run.
		{"go-redis", Repeat, func(f Facts) bool { return f.isGoRedis() && f.LedElsewhere }},
		// So it ends when a Redis stops.
		{"wait", Close, nil},
	},

	Idles: {
		{"keeping", Stay, func(f Facts) bool { return f.Stage <= StopsTaking }},
		{"subscriber", Close, func(f Facts) bool { return f.Subscribes && f.Stage >= Closing }},
		// The client would repeat the batch.
		{"within-batch", Stay, func(f Facts) bool { return f.Busy }},
		// When its other connections close, the client asks here for the new master.
		{"finds-master", Stay, Facts.findsMaster},
		{"long-silent", Close, func(f Facts) bool { return f.Silence >= StageTime }},
		// A scheduler that wakes each second has the most time to notice the close, even behind a proxy.
		{"just-fallen-asleep", Close, func(f Facts) bool {
			justNow := f.Silence >= SilentTime && f.Silence < 3*SilentTime
			return f.Stage == ClosesSleepers && f.Client == Plain && justNow
		}},
		{"may-wake-soon", Stay, func(f Facts) bool { return f.Stage == ClosesSleepers }},
		// This is the last chance to close between two batches.
		{"overdue", Close, func(f Facts) bool { return f.Stage == Overdue }},
		// Its next command is worth the wait, because that gets a redirection or ends a round.
		{"routes-or-polls", Stay, func(f Facts) bool { return f.Client != Plain || f.Polls }},
		{"silent", Close, func(f Facts) bool { return f.Silence >= SilentTime }},
		// It is closed with its next reply.
		{"active", Stay, nil},
	},
}
