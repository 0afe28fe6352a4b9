package router

import (
	"errors"

	"millrace/acl"
	"millrace/call"
	"millrace/command"
)

// request is one command of a client on its way to a reply. Requests of a connection
// form a list in the order of the commands; the writer takes finished ones off its
// head. Fields without a guard are set before the request is in the list.
type request struct {
	c     *conn
	next  *request // guarded by c.pipe.mu
	cmd   *command.Command
	argv  [][]byte
	proto uint8
	mute  bool // CLIENT REPLY OFF or SKIP: count it, but send nothing
	// inExec: the command is part of an EXEC; its reply is kept in reply, and it is
	// never in the list.
	inExec bool
	// pushed: the reply is a line of MONITOR, and belongs to no command.
	pushed bool
	// blocks: it waits on purpose, so its duration is not counted, and Drain does not wait for it.
	blocks bool
	start  int64      // r.now() when it was read
	memory int        // bytes that it takes, with its words
	quota  *acl.Quota // that the reply is taken from; nil: none
	span   *call.Span // nil: not traced

	done  bool   // guarded by c.pipe.mu; nothing below changes once it is set
	end   int64  // r.now() when it was done
	reply []byte // encoded; nil if build makes it
	// build makes the reply from parts. It runs in the writer, so that a merge takes the
	// time of the client's own goroutine and not of a shard's.
	build func(*request) []byte
	// serial runs in the writer once the request is at the head of the list, and returns
	// the reply. The reader dispatches nothing before it is done.
	serial func() []byte
	failed bool // the reply is an error
	last   bool // close the connection once the reply is sent

	parts   []part // of a request that spans shards, in the order they were made
	waiting int    // parts without an answer; guarded by c.pipe.mu
	spread  []job  // the jobs whose answers are parts

	job job // of a request that goes to one shard
}

// run returns the reply that reply makes in the writer. If it panics, the reply is an error, so that
// one command does not end the node with all its clients.
func (q *request) run(reply func() []byte) (out []byte) {
	defer func() {
		if p := recover(); p != nil {
			q.c.logPanic(p)
			if out = errorReply(textPanic); q.writes() {
				out = errorReply(textInDoubt)
			}
		}
	}()
	return reply()
}

// writes reports whether the command, or a command of the EXEC, writes.
func (q *request) writes() bool {
	return q.job.kind == call.Write || q.cmd != nil && kindOf(q.cmd) == call.Write
}

// tooLarge returns the error that takes the place of a reply beyond the output limit. ERR would
// say of a write that nothing was done.
func (q *request) tooLarge() string {
	if q.writes() {
		return textUnheard
	}
	return textOutput
}

// jobs returns the jobs of the request: one, or one for each part of a spread request.
func (q *request) jobs() []*job {
	if q.spread == nil {
		return []*job{&q.job}
	}
	out := make([]*job, len(q.spread))
	for i := range q.spread {
		out[i] = &q.spread[i]
	}
	return out
}

// part is the answer of one shard to its part of a request.
type part struct {
	reply []byte // encoded, in the protocol of the job
	err   error  // instead of a reply; an error of package call
}

// job is one call in a lane, from the moment it is queued to its answer. Fields
// without a guard are set before it is queued.
type job struct {
	req  *request
	part int // index in req.parts, or -1: the answer is the reply
	lane *lane

	shard uint32
	kind  call.Kind
	cmds  [][][]byte
	one   [1][][]byte // the array under cmds for a single command
	multi bool
	proto uint8

	deadline int64 // in r.now() time: when patience ends

	// Guarded by c.pipe.mu.
	seq     uint64 // its place among all jobs of the connection
	tries   int
	err     error // of the last attempt
	cur     *attempt
	sentAt  int64 // of the last attempt
	first   attempt
	local   bool // a stale read, to send to the replica of this node
	settled bool
}

// attempt is one submission of a job, or of several reads that share a call. A job that is sent
// again gets a new one, since a call that was submitted is never changed.
type attempt struct {
	call call.Call
	jobs []*job  // one for each command, but only one for an EXEC
	one  [1]*job // the array under jobs for a single job
}

// done takes the answer from any goroutine.
func (a *attempt) done(res call.Result) {
	l := a.jobs[0].lane
	l.r.learn(a.call.Shard, res.Err)
	l.c.pipe.mu.Lock()
	defer l.c.pipe.mu.Unlock()
	for i, j := range a.jobs {
		if j.settled || j.cur != a { // it was given up
			continue
		}
		j.cur = nil
		own := call.Result{Err: res.Err}
		if res.Err == nil {
			var ok bool
			if own.Reply, ok = res.ReplyTo(i); !ok {
				own.Err = errLeft
			}
		}
		l.answered(j, own)
	}
}

// errLeft is the answer for a read that the shard has left for another call; see call.Result.
var errLeft = errors.New("router: the read was left for another call")

// words returns how many bytes the words of a command have.
func words(argv [][]byte) int {
	n := 0
	for _, w := range argv {
		n += len(w)
	}
	return n
}
