package router

import (
	"bytes"
	"slices"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/room"
)

// repliesWithJobs reports whether a string in the reply to a command may be a job. cmd may be nil.
func repliesWithJobs(cmd *command.Command) bool {
	return cmd != nil && (room.HandsOut(cmd) || runsScript(cmd))
}

// runsWith returns the commands that the session's next request runs.
func (s *session) runsWith(q *request) []queued {
	switch {
	case s.tx == nil:
		return []queued{{cmd: q.cmd, argv: q.argv}}
	case q.cmd.Name == "exec":
		return s.tx.queue
	}
	return nil // it is only queued
}

// mayBeEmpty is stop.Facts.MayBeEmpty for commands that run together.
func mayBeEmpty(cmds []queued) bool {
	// GETDEL mostly redeems a token, and null would call that invalid.
	redeems := func(it queued) bool { return room.HandsOut(it.cmd) && it.cmd.Group == "string" }
	var taken sourceKeys
	taken.addTakes(cmds...)
	return len(taken.keys) > 0 && !slices.ContainsFunc(cmds, redeems) && !slices.ContainsFunc(cmds, taken.mayLoseJobsTo)
}

func takingOf(cmds []queued) (t room.Taking) {
	for _, it := range cmds {
		switch {
		case runsScript(it.cmd):
			t.Script = true
		case it.readsHistory():
			t.Claims = true // its entries are the consumer's already, and an empty reply would tell it that they are done
		default:
			t.Add(it.cmd)
		}
	}
	return t
}

// readsHistory reports whether the command is an XREADGROUP that asks for pending entries, or one that will be refused.
func (it *queued) readsHistory() bool {
	if it.cmd.Name != "xreadgroup" {
		return false
	}
	read, refusal := command.ParseRead(it.argv, true)
	return refusal != nil || slices.ContainsFunc(read.IDs, func(id []byte) bool { return !isNew(id) })
}

// answerEmpty answers a take as if there were no job, and reports whether it did. An EXEC still has to run, without its takes.
func (c *conn) answerEmpty(q *request) bool {
	if tx := c.session.tx; tx != nil {
		for i := range tx.queue {
			tx.queue[i].empty = takingOf(tx.queue[i : i+1]).HandsOut
		}
		return false
	}
	if refusal := refusalOf(q.cmd, q.argv); refusal != nil {
		c.answer(q, *refusal)
	} else {
		c.answer(q, noJob(q.cmd, q.argv, false))
	}
	return true
}

// noJob returns the reply of a command that hands out jobs, and has found none.
func noJob(cmd *command.Command, argv [][]byte, inExec bool) resp.Value {
	hasCount := len(argv) > 2
	switch cmd.Name {
	case "lpop", "rpop":
		if !hasCount {
			return resp.Null()
		}
	case "spop":
		if hasCount {
			return resp.Set()
		}
		return resp.Null()
	case "blmove", "brpoplpush":
		if inExec {
			return resp.Null()
		}
	case "lmove", "rpoplpush", "getdel":
		return resp.Null()
	case "zpopmin", "zpopmax", "xclaim":
		return resp.Array()
	case "xautoclaim":
		return resp.Array(resp.BulkString("0-0"), resp.Array(), resp.Array())
	}
	return resp.NullArray()
}

// noteTake notes the time if the reply to q may have a job. So may one that the writer has yet to join from several shards.
func (p *pipeline) noteTake(q *request) {
	if repliesWithJobs(q.cmd) && (q.join != nil || hasJob(q.cmd, q.reply)) {
		p.lastTake.Store(q.end)
		p.habits.hasJob.Store(true)
	}
}

// hasJob reports whether an encoded reply has a bulk string, at any depth. The cursor of XAUTOCLAIM does not count.
func hasJob(cmd *command.Command, reply []byte) bool {
	skips := cmd.Name == "xautoclaim"
	for line := range bytes.Lines(reply) {
		if line[0] != '$' || bytes.HasPrefix(line, []byte("$-")) {
			continue
		}
		if !skips {
			return true
		}
		skips = false
	}
	return false
}

// awaitsTake reports whether a command that was read until a time may take a job, and has no answer yet.
func (p *pipeline) awaitsTake(until int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for q := p.head; q != nil && q.start <= until; q = q.next {
		if !q.done && repliesWithJobs(q.cmd) {
			return true
		}
	}
	return false
}
