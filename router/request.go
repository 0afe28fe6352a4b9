package router

import (
	"bytes"
	"errors"

	"millrace/internal/format/database"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/state/pop"
)

// request is one command of a client on its way to a reply. Requests of a connection
// form a list in the order of the commands; the writer takes finished ones off its
// head. Fields without a guard are set before the request is in the list.
//
// Each command allocates one, and 568 bytes still fit the size class of requestBytes. So rare fields are pointers.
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
	// execReads: it is an EXEC with a command that ends its own reply; see reply_room.go.
	execReads bool
	// pushed: the reply is a line of MONITOR, or there are frames. It belongs to no command.
	pushed bool
	// blocks: it waits on purpose, so its duration is not counted, and Drain does not wait for it.
	blocks bool
	closes bool // the rule errors:close holds for it; see close.go
	// noTakes: its scripts are refused if they take a job, because of a planned stop.
	noTakes bool
	// withNext: its reply is sent with that to the next command, or not at all. close.go says why an AUTH needs that.
	withNext bool
	// sendsAcks: the unsent replies to the MULTI and the commands of this EXEC go with its own, which saves a write.
	sendsAcks bool

	start  int64      // r.now() when it was read
	memory int        // bytes that it takes, with its words
	quota  *acl.Quota // that the reply is taken from; nil: none
	span   *call.Span // nil: not traced

	end   int64 // r.now() when it was done
	ran   workTime
	reply []byte // encoded; nil if join makes it
	// join makes the reply from the results of round. It runs in the writer, so that a merge takes the
	// time of the client's own goroutine and not of a shard's.
	join joinFunc
	// serial runs in the writer once the request is at the head of the list, and returns
	// the reply or an error; see errWaits. The reader dispatches nothing before it is done.
	serial       func() ([]byte, error)
	confirmation *pop.Confirmation // of the lease of a pop, to send once the reply is sent; only the writer uses it
	code         *string           // the first word of the reply if that is an error, and otherwise nil
	done         bool              // guarded by c.pipe.mu; the request does not change once it is set, except in the writer
	parked       bool              // guarded by c.pipe.mu
	last         bool              // close the connection once the reply is sent
	kind         call.Kind         // of its only call, or of its transaction; otherwise zero
	waiting      int32             // jobs of round without a result; guarded by c.pipe.mu

	// again takes the place of the command's handler if the request has to be done again; see rerouter.
	again func(fresh *request)
	retry *retry // nil for most requests; guarded by c.pipe.mu

	frames *[][]byte // the published messages of a push
	round  round     // the jobs of a pipelined request
	one    [1]job    // the array under a round of one job
}

// runsAlone reports whether q was serial from its start. The rerouter's gate is held. The pipeline's mutex is not needed,
// because only a request with a round can become serial later.
func (q *request) runsAlone() bool { return q.round == nil && q.serial != nil }

// run calls f in the writer. If f panics, the command fails, so that it does not end the node with all its clients.
func (q *request) run(f func() ([]byte, error)) (reply []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			q.c.logPanic(p)
			err = fanout.AfterChanges(q.writes(), fanout.Refusal(textPanic))
		}
	}()
	return f()
}

// conclude returns the bytes for the client: reply, or the error reply for err. It notes whether they are an error.
func (q *request) conclude(reply []byte, err error) []byte {
	if err != nil {
		if errors.Is(err, errGone) {
			return nil
		}
		reply = errorReply(string(q.refusalFor(err)))
	}
	if q.noTakes && !q.closes {
		reply = q.explainRefusal(reply)
	}
	q.code = nil
	if head, failed := encoded.RefusalHead(reply); failed {
		q.code = new(head.Code())
		q.noteRefusal(reply)
	} else if only, ok := bytes.CutPrefix(reply, []byte("*1\r\n")); ok && q.db != 0 && q.cmd != nil && q.cmd.Name == "exec" {
		q.noteRefusal(only) // an EXEC of one command has nothing to undo, so the refusal is its element
	}
	return reply
}

// joined returns the reply that join makes, and lets go of the results. It runs in the writer.
func (q *request) joined() []byte {
	if len(q.round) > 1 { // a single result is handed on, which is not worth reading the clock
		defer q.ranSince(q.c.r.now())
	}
	reply, err := q.run(func() ([]byte, error) { return q.join(q, q.round) })
	for _, j := range q.round.all {
		j.res = result{}
	}
	return q.conclude(reply, err)
}

// outBytes returns the bytes that q counts as output: its reply, or the results for join.
func (q *request) outBytes() int {
	n := len(q.reply)
	if q.join != nil {
		for _, j := range q.round.all {
			n += len(j.res.Reply)
		}
	}
	return n
}

// writes reports whether the command, or a command of the EXEC, writes.
func (q *request) writes() bool {
	return q.kind == call.Write || q.cmd != nil && kindOf(q.cmd) == call.Write
}

// scriptReplied reports whether the reply may be a script's own. Then an error does not say that nothing was done:
// the script chooses its words, and keeps the writes that it made before.
func (q *request) scriptReplied() bool {
	return q.one[0].res.Reply != nil && q.cmd != nil && runsScript(q.cmd)
}

// tooLarge returns the error that takes the place of a reply beyond the output limit. ERR would
// say of a write that nothing was done.
func (q *request) tooLarge() error {
	if q.writes() {
		return errUnheard
	}
	return errOutput
}

// ok returns the reply OK, unless there is an error.
func (q *request) ok(err error) ([]byte, error) { return encode(resp.OK, q.proto), err }

// count returns the reply n, unless there is an error.
func (q *request) count(n int64, err error) ([]byte, error) { return encode(resp.Int(n), q.proto), err }

// words returns how many bytes the words of a command have.
func words(argv [][]byte) int {
	n := 0
	for _, w := range argv {
		n += len(w)
	}
	return n
}
