package router

import (
	"errors"
	"math"
	"strings"

	"millrace/call"
	"millrace/internal/format/partition"
	"millrace/resp"
	"millrace/router/internal/merged"
)

// runPartitioned routes a command whose key is believed to be a partitioned stream, and reports whether it did. The
// root answers the other commands itself. argv has passed Command.Check and Command.Resolved.
func (c *conn) runPartitioned(q *request, argv [][]byte, key int) bool {
	if c.routes.deferring && q.retry == nil {
		c.routes.postpone(q)
		return true
	}
	b := c.routes.view.of(argv[key])
	if b == nil {
		return false
	}
	l, name := b.layout, q.cmd.Name
	if name == "xadd" {
		c.addToPartition(q, b, argv)
		return true
	}
	switch run := merged.Funcs[name]; {
	case merged.Divides(q.cmd):
		(&division{argv: argv, key: key}).start(q)
	case run != nil:
		c.serially(q, func() []byte { return q.runMerged(run, l, argv) })
	case name == "xcfgset" || strings.HasPrefix(name, "xgroup|"):
		c.serially(q, func() []byte { return q.runChange(l.Name, argv) })
	default:
		return false
	}
	return true
}

// addToPartition sends an XADD to the partition of its entry's key.
func (c *conn) addToPartition(q *request, b *belief, argv [][]byte) {
	p, idempotent := partitionOfAdd(b.layout, argv)
	switch {
	case q.retry != nil && q.retry.known != nil:
		c.answerBytes(q, q.retry.known)
	case q.retry == nil && idempotent && len(b.ancestors(p)) > 0:
		c.routes.postpone(q)
	default:
		c.toPartition(q, b.layout.For(p, argv, 1), 1)
	}
}

// toPartition sends a write in an envelope as the only job of q. key is the index of the partition in the command.
func (c *conn) toPartition(q *request, wrapped [][]byte, key int) {
	shard, refusal := c.r.locate(wrapped[partition.EnvelopeWords+key])
	if refusal != "" {
		c.refuse(q, refusal)
		return
	}
	c.single(q, shard, call.Write, wrapped)
}

// runMerged runs a command over several partitions in the writer.
func (q *request) runMerged(run merged.Func, l *partition.Layout, argv [][]byte) []byte {
	reply, err := run(&merged.Request{Cluster: rounds{q, forever}, Layout: l, Argv: argv, Proto: q.proto, MaxReplyBytes: q.c.r.outputHard()})
	switch {
	case err == nil:
		return reply
	case errors.Is(err, call.ErrMoved) && !errors.Is(err, call.ErrInDoubt):
		return rerouted(l.Name)
	}
	return failedRound(kindOf(q.cmd), err)
}

// A division is a write that goes to partitions by its IDs, or to all of them. It outlives its request: after
// a redirect, the next request sends only the parts that are left.
type division struct {
	argv   [][]byte
	key    int           // index of the stream's name
	number uint64        // of the stream that has answered the parts in done
	done   []merged.Part // with their replies
	count  int64         // the sum of the replies after which a part had to go on
}

// start sends the parts that are left, as jobs of q.
func (d *division) start(q *request) {
	c, name := q.c, d.argv[d.key]
	l := c.layoutOf(name)
	if (len(d.done) > 0 || d.count > 0) && (l == nil || l.Number != d.number) {
		c.refuse(q, textReplaced)
		return
	}
	if l == nil {
		c.runKeyed(q, q.argv)
		return
	}
	d.number = l.Number
	parts, refusal := merged.DivideRest(l, q.cmd, d.argv, d.done, c.r.lim.StepIDs)
	switch {
	case refusal != nil:
		c.serially(q, func() []byte { return q.refusePartitioned(name, *refusal) })
	case len(oneStep(parts, c.r.lim.StepIDs)) < len(parts) || q.cmd.GoesOn != nil && q.cmd.GoesOn(d.argv, math.MaxInt64):
		q.again = d.start
		c.serially(q, func() []byte { return d.runInSteps(q, parts) })
	case len(parts) == 1 && len(d.done) == 0:
		c.toPartition(q, parts[0].Argv, d.key)
	default:
		d.spread(q, parts)
	}
}

const textReplaced = "INDOUBT The stream was deleted after some of its partitions had done their part of the command."

// refusePartitioned returns a refusal that holds only for partitioned streams, once the root has confirmed that name is one.
func (q *request) refusePartitioned(name []byte, refusal resp.Value) []byte {
	switch l, failed := q.relearn(name, forever); {
	case failed != nil:
		return failed
	case l == nil:
		return rerouted(name)
	}
	return encode(refusal, q.proto)
}

// oneStep returns the first parts that have at most stepIDs IDs together.
func oneStep(parts []merged.Part, stepIDs int) []merged.Part {
	for i := range parts {
		if stepIDs -= parts[i].IDs(); stepIDs < 0 {
			return parts[:i]
		}
	}
	return parts
}

// calls returns a call for each part.
func (d *division) calls(r *Router, parts []merged.Part) (calls []subcall, refusal string) {
	calls = make([]subcall, len(parts))
	for i := range parts {
		calls[i].argv = parts[i].Argv
		if calls[i].shard, refusal = r.locate(parts[i].Argv[partition.EnvelopeWords+d.key]); refusal != "" {
			return nil, refusal
		}
	}
	return calls, ""
}

// spread sends the parts as pipelined jobs.
func (d *division) spread(q *request, parts []merged.Part) {
	calls, refusal := d.calls(q.c.r, parts)
	if refusal != "" {
		q.c.answerBytes(q, failedStep(errorReply(refusal), len(d.done) > 0))
		return
	}
	collect := func() {
		for i := range parts {
			d.record(parts[i], q.parts[i])
		}
	}
	q.again = func(fresh *request) {
		collect()
		d.start(fresh)
	}
	q.c.spread(q, call.Write, calls, func(q *request) []byte {
		collect()
		return d.reply(q)
	})
}

// record notes the answer to a part, unless it is a redirect.
func (d *division) record(p merged.Part, answer part) {
	if partition.RedirectIn(answer.reply) != nil {
		return
	}
	if p.Reply = failure(call.Write, answer); p.Reply == nil {
		p.Reply = answer.reply
	}
	d.done = append(d.done, p)
}

// reply joins the replies of the parts.
func (d *division) reply(q *request) []byte {
	if d.count > 0 {
		d.done = append(d.done, merged.Part{Reply: encode(resp.Int(d.count), q.proto)})
	}
	if reply := merged.Join(q.cmd, d.argv, d.done); len(reply) <= q.c.r.outputHard() {
		return reply
	}
	return errorReply(q.tooLarge())
}

// runInSteps runs the parts in the writer, with Limits.StepIDs IDs at a time, so that the commands of other clients run
// in between. A part that has stopped at the bound of one step is sent again. The first failure ends the command.
func (d *division) runInSteps(q *request, parts []merged.Part) []byte {
	r, size := q.c.r, 0
	for len(parts) > 0 {
		step := oneStep(parts, r.lim.StepIDs)
		parts = parts[len(step):]
		calls, refusal := d.calls(r, step)
		if refusal != "" {
			return failedStep(errorReply(refusal), len(d.done) > 0 || d.count > 0)
		}
		jobs := make([]*serialJob, len(calls))
		for i, sub := range calls {
			jobs[i] = q.serialJob(sub.shard, call.Write, sub.argv)
		}
		if !q.c.pipe.await(jobs, forever) {
			return nobody
		}
		var redirect []byte
		failed := false
		for i, j := range jobs {
			answer := part{j.res.Reply, j.res.Err}
			size += len(answer.reply)
			if n, goesOn := d.goesOn(q, answer.reply); goesOn {
				d.count, parts = d.count+n, append(parts, step[i])
			} else if partition.RedirectIn(answer.reply) != nil {
				redirect = answer.reply
			} else {
				d.record(step[i], answer)
				failed = failed || failure(call.Write, answer) != nil
			}
		}
		switch {
		case size > r.outputHard():
			return errorReply(textInDoubt)
		case failed:
			return d.reply(q)
		case redirect != nil:
			q.noteBegun(len(d.done) > 0 || d.count > 0)
			return redirect
		}
	}
	return d.reply(q)
}

// goesOn reports whether a part with this reply has to be sent again, and returns the number in the reply.
func (d *division) goesOn(q *request, reply []byte) (n int64, again bool) {
	if q.cmd.GoesOn == nil {
		return 0, false
	}
	v, _, err := resp.ParseValue(reply)
	return v.Int, err == nil && v.Kind == resp.KindInt && q.cmd.GoesOn(d.argv, v.Int)
}

// noteBegun notes whether a serial request that is about to answer with a redirect has done a part of its write.
func (q *request) noteBegun(begun bool) {
	q.c.pipe.mu.Lock()
	defer q.c.pipe.mu.Unlock()
	if q.retry == nil {
		q.retry = &retry{}
	}
	q.retry.begun = q.retry.begun || begun
}
