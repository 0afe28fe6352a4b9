package router

import (
	"slices"

	"millrace/call"
	"millrace/command"
	"millrace/internal/base/sizes"
	"millrace/internal/state/streams"
)

// Some commands end their replies by themselves, and their callers ask again for the rest. If such a reply were refused, its
// reader would never get further, and the entries that it delivers would be pending unseen. So:
//
//   - It ends at replyRoom or before. That leaves room for its last entry, and for the replies around it.
//   - The shards of an XREAD share that room. Those of an XREADGROUP are read in waves (xread_waves.go).
//   - A pipeline has only so many of these commands under way as their replies have room for (pacer.go).
//   - The hard output limit does not count the reply, because one entry may be larger than a limit that was set. Only the
//     memory of all clients bounds it.

// endsOwnReply reports whether cmd, which may be nil, is such a command.
func endsOwnReply(cmd *command.Command) bool {
	return cmd != nil && slices.Contains([]string{"xread", "xreadgroup", "xautoclaim", "xclaim"}, cmd.Name)
}

// replyRoom returns the bytes after which a reply takes no further entry. They are fewer while memory is scarce.
func (p *pipeline) replyRoom() int {
	a := p.mem.budget.account
	free := int(a.Limit() - a.Used())
	return min(p.outputHard(), max(free, 2*streams.MaxReadGroupBytes)) / 2
}

// deliveryRoom returns the bytes of answers with delivered entries that one request may collect. Another answer can come on top,
// and all must fit into the memory of the clients.
func (p *pipeline) deliveryRoom() int {
	return int(min(p.mem.budget.account.Limit(), defaultAccount)) * 3 / 8
}

// passesOutputLimit reports whether the reply to q is exempt from the hard output limit. A transaction may deliver entries too.
func (q *request) passesOutputLimit() bool {
	isWritingExec := q.cmd != nil && q.cmd.Name == "exec" && q.kind == call.Write
	return isWritingExec || endsOwnReply(q.cmd)
}

// mostReply returns how many bytes the reply to q may have. A shard bounds its answer to a script or to a single command by
// its own memory, and may exceed the default output limit. So only the memory of all clients bounds these, unless a lower
// limit was set.
func (p *pipeline) mostReply(q *request) int {
	hard := p.outputHard()
	mayRunScript := q.cmd != nil && (runsScript(q.cmd) || q.cmd.Name == "exec")
	boundedByShard := mayRunScript || q.kind != 0
	if q.passesOutputLimit() || boundedByShard && hard >= defaultOutputHard {
		return max(hard, int(p.mem.budget.account.Limit()))
	}
	return hard
}

// leavesOut reports whether an answer to one part of an XREAD is dropped, because large entries of other shards have filled
// the reply. The next call reads these entries again. The pipeline's mutex is held.
func (j *job) leavesOut(answer []byte) bool {
	q, p := j.req, j.req.c.pipe
	if len(answer) <= sizes.Large || !isXReadPart(j.Cmds[0][0]) {
		return false
	}
	others := p.mem.gathered
	if j.pipelined {
		others = q.outBytes()
	}
	return others > p.outputHard()/2
}

func isXReadPart(name []byte) bool {
	return command.IsWord(name, "XREAD") || command.IsWord(name, "_XREADON")
}
