package room

// This file decides about every write from the stage Low on. A verdict follows from four facts:
//
//  1. The stage, by the free part of the disk's reserve:
//     Low below all of it; Scarce below half of it, until hold.go lets workers resume at Low; Exhausted below an eighth.
//     A user beyond its limit:disk has the same stages.
//  2. The kind of the call. A MULTI is one call.
//  3. Whether a job is out: one was taken within the last hour, so that a client may hold its only copy. Any write may then be
//     the one that keeps it. A take counts for all of the databases 1 to 15, or for database 0.
//  4. Whether the call fits the disk, and the share of its connection. It is charged for the bytes that it writes.
//
// To find a verdict, take the first kind that describes the call, read its row in the table, and then apply [Decide].

// A Kind is a class of calls that get the same verdicts. Below, a command adds if it needs room, as SET, LPUSH and XADD do.
// It removes if it deletes keys, or elements of any type but a stream. It pushes if it is LPUSH, RPUSH, or XADD without a trim.
// It derives if it can write more than its arguments, as SUNIONSTORE, COPY, RESTORE, APPEND, SETRANGE and PFADD can.
type Kind uint8

// The kinds. A call has the first one that describes it.
const (
	Internal    Kind = iota // a node adds, for an import, an XPART SCALE or a transaction over several shards
	TakeAndAdd              // a Take together with a script or a command that adds
	Take                    // it answers what it removes, or delivers: RPOP, BLMOVE, ZPOPMIN, GETDEL, XREADGROUP; or only reads and removes: LRANGE with LTRIM
	LargeScript             // a Script whose call has more than 16 KiB
	Script                  // EVAL or EVALSHA, unless the call also has a ZREM, LREM or SREM
	Requeue                 // it removes, and also pushes, derives or runs a script: ZREM with LPUSH
	Move                    // it removes, and also adds: ZREM with ZADD, DEL with SET
	Derive                  // it derives
	Append                  // it adds only with XADD
	Push                    // it pushes
	Note                    // up to 4 KiB of HSET, SADD, counters, and SET or ZADD with NX or XX; and a ZADD NX of any size
	Cache                   // it only stores strings: SET, SETEX, MSET. For this kind, only a job of its own database is out
	Store                   // it adds in any other way: ZADD, a large HSET, SETEX with PUBLISH
	Declare                 // XGROUP CREATE, or another declaration that a worker repeats at each start
	Claim                   // ZREM, LREM or SREM
	Free                    // all else: DEL, HDEL, EXPIRE, XACK, XDEL, the trims
	kinds
)

// A Verdict is the decision about a call.
type Verdict uint8

// The verdicts.
const (
	// Refuse answers NOSPACE.
	Refuse Verdict = iota
	// Admit runs the call, which needs no room.
	Admit
	// Pass runs the call, if it fits the disk.
	Pass
	// Share runs the call, if it fits the disk and the share of its connection.
	Share
	// Try runs the call, and undoes it with NOSPACE if it has only grown the data. An XADD stays if its stream is capped, and
	// a script if it adds nothing, begins with a write that needs no room, or removes something. At Exhausted, a script that adds is undone.
	Try
	// TryInShare is Try, if the call fits the disk and the share of its connection.
	TryInShare
)

// A cell has the verdicts of one kind at one stage.
type cell struct{ noJobOut, jobOut Verdict }

var table = [kinds]struct{ low, scarce, exhausted cell }{
	// The rows of calls that take jobs. Workers drain the queues, so they go on at Low. They stop at Scarce, while there is still
	// room to keep the jobs that they hold.
	Take: {cell{Admit, Admit}, cell{Refuse, Refuse}, cell{Refuse, Refuse}},
	// A refusal also prevents the take, so it loses nothing, and a share may limit the call.
	TakeAndAdd: {cell{Share, Share}, cell{Refuse, Refuse}, cell{Refuse, Refuse}},
	// No worker could start without its declaration. It needs none while it may not take.
	Declare: {cell{Admit, Admit}, cell{Refuse, Refuse}, cell{Refuse, Refuse}},
	// Workers end their jobs with these commands, so they go on at Scarce. But a scheduler also takes a job with ZREM, and at
	// Exhausted it could not keep that job.
	Claim: {cell{Admit, Admit}, cell{Admit, Admit}, cell{Refuse, Refuse}},

	// The rows of calls that may keep a job. They run while one is out, until Exhausted leaves the last room to deletions.
	// At Low, workers still take jobs, so a share would lose one job after the other. At Scarce, each connection has a share, so
	// that none uses up the room of the others.
	Store: {cell{Refuse, Pass}, cell{Refuse, Share}, cell{Refuse, Refuse}},
	// Workers register and lock before their first take, and some exit if that is refused. With ZADD NX, a worker schedules
	// the retry of an entry that is still pending, so that no job is out.
	Note: {cell{Share, Pass}, cell{Refuse, Share}, cell{Refuse, Refuse}},
	// The client may have read the job that it now removes and stores again, so the call does not wait for a take.
	Move: {cell{Share, Pass}, cell{Share, Share}, cell{Refuse, Refuse}},

	// The rows of calls that may keep a job too, but of which floods consist. So they have a share already at Low.
	Push:    {cell{Refuse, Share}, cell{Refuse, Share}, cell{Refuse, Refuse}},
	Cache:   {cell{Refuse, Share}, cell{Refuse, Share}, cell{Refuse, Refuse}},
	Derive:  {cell{Refuse, Share}, cell{Refuse, Share}, cell{Refuse, Refuse}},
	Requeue: {cell{Share, Share}, cell{Share, Share}, cell{Refuse, Refuse}}, // like Move, it does not wait for a take
	// A capped stream does not grow, so it goes on at Low. It stops at Scarce, because its entries still fill the log.
	Append: {cell{Try, Share}, cell{Refuse, Share}, cell{Refuse, Refuse}},

	// Only its run shows what a script does, so it is always tried. From Scarce on, a script that takes a job and does not
	// keep it is undone, whatever its verdict.
	Script: {cell{Try, Share}, cell{Try, Share}, cell{Try, Try}},
	// A script that is undone stays in the log. So large ones that are tried in vain would fill the disk.
	LargeScript: {cell{TryInShare, Share}, cell{TryInShare, Share}, cell{Refuse, Refuse}},

	// These calls keep no job, and their later steps cannot be refused.
	Internal: {cell{Refuse, Refuse}, cell{Refuse, Refuse}, cell{Refuse, Refuse}},
	// Only these calls can make room.
	Free: {cell{Admit, Admit}, cell{Admit, Admit}, cell{Admit, Admit}},
}

// Facts are all that a verdict depends on.
type Facts struct {
	Stage  Stage // from Low on
	Kind   Kind
	JobOut bool
	// FitsDisk says that the disk has room for the call's arguments.
	FitsDisk bool
	// FitsShare says that the connection has not flooded the call's data type, or that later takes pay for the call; see allowance.go.
	FitsShare bool
}

// Decide returns the verdict about a call. Whatever it is, a script or a call that derives is also undone with NOSPACE if its
// result is larger than the room that the ledger has lent to it.
func Decide(f Facts) Verdict {
	row := table[f.Kind]
	c := [...]cell{Low: row.low, Scarce: row.scarce, Exhausted: row.exhausted}[f.Stage]
	v := c.noJobOut
	if f.JobOut {
		v = c.jobOut
	}
	lacksDisk := v.charges() && !f.FitsDisk
	lacksShare := v.takesShare() && !f.FitsShare
	switch {
	case !lacksDisk && !lacksShare:
		return v
	case c.noJobOut == Try:
		return Try // a job that is out must not stop a call that would run without one
	}
	return Refuse
}

// charges reports whether a call with this verdict pays for its arguments before it runs.
func (v Verdict) charges() bool { return v == Pass || v.takesShare() }

// takesShare reports whether it also pays from the share of its connection.
func (v Verdict) takesShare() bool { return v == Share || v == TryInShare }
