package router

import (
	"millrace/acl"
	"millrace/call"
	"millrace/command"
	"millrace/internal/format/database"
	"millrace/stream"
)

// request is one command of a client on its way to a reply. Requests of a connection
// form a list in the order of the commands; the writer takes finished ones off its
// head. Fields without a guard are set before the request is in the list.
type request struct {
	c     *conn
	next  *request // guarded by c.pipe.mu
	cmd   *command.Command
	argv  [][]byte // as the client has sent them
	proto uint8
	db    database.Number
	mute  bool // CLIENT REPLY OFF or SKIP: count it, but send nothing
	// inExec: the command is part of an EXEC; its reply is kept in reply, and it is
	// never in the list.
	inExec bool
	// pushed: the reply is a line of MONITOR, or the parts are published messages. It belongs to no command.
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
	// the reply. The reader dispatches nothing before it is done. If it returns nil, the request is
	// parked, and serial runs again after pipeline.unpark.
	serial  func() []byte
	receipt stream.Receipt // of the lease of a pop, to confirm once the reply is sent; only the writer uses it
	parked  bool           // guarded by c.pipe.mu
	failed  bool           // the reply is an error
	last    bool           // close the connection once the reply is sent
	// fromShard: its one job has ended with a reply, and not with an error of the call. Guarded as done.
	fromShard bool

	// again takes the place of the command's handler if the request has to be done again; see rerouter.
	again func(fresh *request)
	retry *retry // nil for most requests; guarded by c.pipe.mu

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
	return q.job.Kind == call.Write || q.cmd != nil && kindOf(q.cmd) == call.Write
}

// scriptReplied reports whether the reply may be a script's own. Then an error does not say that nothing was done:
// the script chooses its words, and keeps the writes that it made before.
func (q *request) scriptReplied() bool { return q.fromShard && q.cmd != nil && runsScript(q.cmd) }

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

// words returns how many bytes the words of a command have.
func words(argv [][]byte) int {
	n := 0
	for _, w := range argv {
		n += len(w)
	}
	return n
}
