package router

import (
	"bytes"
	"slices"

	"millrace/internal/base/sizes"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/internal/encoded"
	"millrace/stream/protocol"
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
	return min(p.outputHard(), max(free, 2*protocol.MaxReadGroupBytes)) / 2
}

// deliveryRoom returns the bytes of answers with delivered entries that one request may collect. Another answer can come on top,
// and all must fit into the memory of the clients.
func (p *pipeline) deliveryRoom() int {
	return int(min(p.mem.budget.account.Limit(), defaultAccount)) * 3 / 8
}

// passesOutputLimit reports whether the reply to q is exempt from the hard output limit. A transaction may deliver or read entries too.
func (q *request) passesOutputLimit() bool {
	isWritingExec := q.cmd != nil && q.cmd.Name == "exec" && q.kind == call.Write
	return isWritingExec || q.execReads || endsOwnReply(q.cmd)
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

// fitted returns a shard's answer as far as the client can take it. Only that to an XREAD is ever cut, because the next call
// reads the same entries again. The pipeline's mutex is held.
func (j *job) fitted(answer []byte) []byte {
	q, p := j.req, j.req.c.pipe
	if len(answer) <= sizes.Large || !isXRead(j.Cmds[0]) {
		return answer
	}
	others := p.mem.gathered
	if j.pipelined {
		others = q.outBytes()
	}
	a := p.mem.budget.account
	switch {
	case others > p.outputHard()/2: // large entries of other shards have filled the reply
		return encode(resp.NullArray(), j.Proto)
	case a.Used()+int64(len(answer)) > a.Limit()/8*7: // a leader on another node cannot know that
		return firstEntries(answer, sizes.Bulk)
	}
	return answer
}

func isXRead(sent [][]byte) bool {
	cmd := openEnvelopes(sent).cmd
	return cmd != nil && (cmd.Name == "xread" || cmd.Name == "_xreadon")
}

// firstEntries returns a copy of a reply of XREAD in which the streams share about so many bytes. Each keeps its first entry.
// A reply of another shape is returned as it is.
func firstEntries(reply []byte, most int) []byte {
	pairs, err := encoded.Elements(reply)
	if err != nil {
		return reply
	}
	out := slices.Clone(reply[:len(reply)-words(pairs)])
	for _, pair := range pairs {
		list, err := encoded.SkipValues(bytes.TrimPrefix(pair, []byte("*2\r\n")), 1) // RESP2 has an array for each pair
		if err != nil {
			return reply
		}
		n, entries, err := encoded.OpenArray(list)
		kept, rest := 0, entries
		for ; err == nil && kept < n && len(entries)-len(rest) <= most/len(pairs); kept++ {
			rest, err = encoded.SkipValues(rest, 1)
		}
		if err != nil {
			return reply
		}
		out = append(out, pair[:len(pair)-len(list)]...)
		out = resp.AppendArrayLen(out, kept)
		out = append(out, entries[:len(entries)-len(rest)]...)
	}
	return out
}
