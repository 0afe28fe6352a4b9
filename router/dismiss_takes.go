package router

import (
	"bytes"
	"slices"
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

// takesJob reports whether the session's next command may take a job, and is sure to keep none. The shard judges scripts.
func (s *session) takesJob(cmd *command.Command) bool {
	if s.tx == nil {
		return handsOutJobs(cmd)
	}
	mayKeep := func(it queued) bool { return it.cmd.NeedsRoom() || runsScript(it.cmd) }
	return cmd.Name == "exec" && s.tx.mayTake() && !slices.ContainsFunc(s.tx.queue, mayKeep)
}

// mayTake reports whether a transaction may take a job: with a pop or a script, or as with LRANGE and LTRIM.
func (tx *transaction) mayTake() bool {
	reads := false
	for _, it := range tx.queue {
		if repliesWithJobs(it.cmd) || reads && keyspace.Removes(it.cmd) {
			return true
		}
		reads = reads || !it.cmd.Is(command.Write) && strings.Contains(it.cmd.Keys.Access, "access")
	}
	return false
}

// noteTake notes the time if the reply to q may have a job. A reply that has yet to be joined counts.
func (p *pipeline) noteTake(q *request) {
	if repliesWithJobs(q.cmd) && (q.join != nil || hasJob(q.cmd, q.reply)) {
		p.lastTake.Store(q.end)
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
