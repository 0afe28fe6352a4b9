package router

import (
	"time"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/internal/redact"
	"millrace/router/internal/slowlog"
	"millrace/router/internal/spikes"
)

// slowlogLines are SLOWLOG and its subcommands: the slow commands of this node.
func slowlogLines() []line {
	return []line{container("slowlog", "server", "2.2.12", "Commands about the log of slow commands.",
		serverLine("get [count:int]", -2, command.Admin, "2.2.12", "Shows slow commands, the newest first.", runSlowlogGet).
			costs("O(N) for N commands in the reply.").tips("nondeterministic_output").history(
			"4.0.0 Each entry tells the client's address and name."),
		serverLine("len", 2, command.Admin, "2.2.12", "Counts the commands in the slow log.", func(c *conn, q *request, _ [][]byte) {
			c.answer(q, resp.Int(int64(c.r.slowlog.Len(int(c.r.settings.slowLen.Load())))))
		}).tips("nondeterministic_output"),
		serverLine("reset", 2, command.Admin, "2.2.12", "Empties the slow log.", func(c *conn, q *request, _ [][]byte) {
			c.r.slowlog.Reset()
			c.answer(q, resp.OK)
		}).costs("O(N) for N commands in the slow log."),
		helpLine("6.2.0", slowlogHelp),
	)}
}

var slowlogHelp = []string{
	"SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"GET [<count>]",
	"    Shows up to <count> slow commands of this node, the newest first (default: 10; -1: all).",
	"    Each entry has a number, the time in seconds, the duration in microseconds, the words",
	"    of the command, and the client's address and name.",
	"LEN",
	"    Counts the commands in the slow log.",
	"RESET",
	"    Empties the slow log.",
	"HELP",
	"    Shows this list.",
}

// defaultSlowCount is how many entries SLOWLOG GET returns without a count.
const defaultSlowCount = 10

// SLOWLOG GET [count]
func runSlowlogGet(c *conn, q *request, argv [][]byte) {
	count := int64(defaultSlowCount)
	switch len(argv) {
	case 2:
	case 3:
		var ok bool
		if count, ok = command.ParseInt(argv[2]); !ok || count < -1 {
			c.refuse(q, "ERR count should be greater than or equal to -1")
			return
		}
	default:
		c.refuse(q, badSubcommand(argv))
		return
	}
	var out []resp.Value
	for _, e := range c.r.slowlog.Newest(int(count), int(c.r.settings.slowLen.Load())) {
		words := make([]resp.Value, len(e.Argv))
		for i, w := range e.Argv {
			words[i] = resp.BulkString(w)
		}
		out = append(out, resp.Array(resp.Int(e.ID), resp.Int(e.At.Unix()), resp.Int(e.Micros), resp.Array(words...),
			resp.BulkString(e.Addr), resp.BulkString(e.Name)))
	}
	c.answer(q, resp.Array(out...))
}

// observe counts an answered request, ends its trace, and charges its reply to the user's quota. If the
// request ran long enough, it goes into the slow log. If its client waited long enough, it is a latency event.
func (r *Router) observe(q *request, reply []byte) {
	r.stats.answered(q)
	q.c.session.trail.Answered(q, reply, q.cmd == nil)
	if q.span != nil {
		q.span.End(reply, time.Duration(r.now()-q.end))
	}
	if q.quota != nil {
		q.quota.TakeReply(r.now(), len(reply))
	}
	if q.cmd == nil || q.blocks {
		return
	}
	micros, nanos := q.runMicros(), q.end-q.start
	if limit := r.settings.slowMicros.Load(); limit >= 0 && micros >= limit {
		r.noteSlow(q, micros)
	}
	if limit := r.settings.latencyMS.Load(); limit > 0 && nanos/1e6 >= limit {
		name := spikes.Command
		if q.cmd.Is(command.Fast) {
			name = spikes.FastCommand
		}
		r.events.Add(name, time.Now(), nanos/1e6)
	}
}

// noteSlow puts a request that ran for micros into the slow log.
func (r *Router) noteSlow(q *request, micros int64) {
	r.slowlog.Add(slowlog.Entry{
		At: time.Now(), Micros: micros, Argv: slowlog.Shortened(redact.Secrets(q.argv)), Addr: q.c.sock.Addr, Name: q.c.session.clientName(),
	}, int(r.settings.slowLen.Load()))
}
