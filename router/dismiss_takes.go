package router

import (
	"bytes"
	"strings"

	"millrace/command"
	"millrace/internal/state/keyspace"
)

// handsOutJobs reports whether a command gives its client jobs, which that has to keep or to acknowledge.
func handsOutJobs(cmd *command.Command) bool {
	switch cmd.Name {
	case "xreadgroup", "xautoclaim", "xclaim":
		return true
	}
	return keyspace.Pops(cmd)
}

// repliesWithJobs reports whether a string in the reply to a command may be a job. cmd may be nil.
func repliesWithJobs(cmd *command.Command) bool {
	return cmd != nil && (handsOutJobs(cmd) || runsScript(cmd))
}

// taking says whether a command or a transaction takes jobs.
type taking uint8

const (
	takesNothing  taking = iota
	takesOnly            // it keeps none, so it can be turned away
	takesInScript        // only its scripts may take a job
	takesOrKeeps         // it must run, and the client may have a job afterwards. ZREM claims a job for some clients, and ends one for others
)

// takingOf judges the session's next command.
func (s *session) takingOf(cmd *command.Command) taking {
	switch {
	case s.tx != nil && cmd.Name == "exec":
		return s.tx.taking()
	case s.tx != nil:
		return takesNothing // it is only queued
	case handsOutJobs(cmd):
		return takesOnly
	case runsScript(cmd):
		return takesInScript
	case keyspace.Claims(cmd):
		return takesOrKeeps
	}
	return takesNothing
}

// taking judges a transaction. It takes with a pop, or by reading and then removing, as with LRANGE and LTRIM.
func (tx *transaction) taking() taking {
	var reads, takes, keeps, claims, hasScript bool
	for _, it := range tx.queue {
		cmd := it.cmd
		if runsScript(cmd) {
			hasScript = true
			continue
		}
		readsAndRemoves := reads && keyspace.Removes(cmd)
		isRead := !cmd.Is(command.Write) && strings.Contains(cmd.Keys.Access, "access")
		addsToQueue := cmd.NeedsRoom() && cmd.Group != "string" // a counter keeps no job
		takes = takes || handsOutJobs(cmd) || readsAndRemoves
		reads = reads || isRead
		keeps = keeps || addsToQueue
		claims = claims || keyspace.Claims(cmd)
	}
	switch {
	case takes && !keeps && !hasScript:
		return takesOnly
	case takes, claims:
		return takesOrKeeps
	case hasScript:
		return takesInScript
	}
	return takesNothing
}

// noteTake notes the time if the reply to q may have a job. So may one that the writer has yet to join from several shards.
func (p *pipeline) noteTake(q *request) {
	if repliesWithJobs(q.cmd) && (q.join != nil || hasJob(q.cmd, q.reply)) {
		p.lastTake.Store(q.end)
		p.poller.hasJob.Store(true)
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
