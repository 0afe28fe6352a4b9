package router

import (
	"bytes"
	"cmp"
	"errors"
	"strings"
	"time"

	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/merged"
	"millrace/stream/protocol"
)

// runPartitioned routes a command whose key is believed to be a partitioned stream, and reports whether it did. The
// root answers the other commands itself. argv has passed Command.Check and Command.Resolved.
func (c *conn) runPartitioned(q *request, argv [][]byte, key int) bool {
	if c.routes.deferring && q.retry == nil {
		c.routes.postpone(q)
		return true
	}
	b := c.routes.view.ofCommand(argv, key)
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
		c.serially(q, func() ([]byte, error) { return q.runMerged(run, l, argv) })
	case name == "xcfgset" || strings.HasPrefix(name, "xgroup|"):
		c.serially(q, func() ([]byte, error) { return q.runChange(l.Name, argv) })
	default:
		return false
	}
	return true
}

// addToPartition sends an XADD to the partition of its entry's key.
func (c *conn) addToPartition(q *request, b *belief, argv [][]byte) {
	p, idempotent := partitionOfAdd(b.layout, argv)
	switch {
	case q.answeredByAncestor():
		c.finish(q, q.retry.known.Reply, q.retry.known.Err)
	case q.retry == nil && idempotent && len(b.ancestors(p)) > 0:
		c.routes.postpone(q)
	case b.spreadsTrim(argv, c.r):
		(&division{argv: argv, key: 1}).start(q)
	default:
		wrapped := b.layout.For(p, argv, 1)
		if _, spares := c.r.sparingMinID(b.layout, argv); spares {
			wrapped = merged.CapMinID(wrapped, b.doomedBefore(p))
		}
		c.toPartition(q, wrapped, 1)
	}
}

// approxTrimSlack is how far the partitions may fall behind XADD's MINID ~, in time and in the threshold.
const approxTrimSlack = time.Second

// A spreadTrim is a MINID ~ that a node has sent to all partitions of a stream.
type spreadTrim struct {
	at    int64 // by Router.now
	minMS uint64
}

// spreadsTrim reports whether an XADD has a MINID that must go to all partitions now. Programs send MINID ~ with each entry,
// and it may leave some old entries, so it goes to all of them only once in approxTrimSlack.
func (b *belief) spreadsTrim(argv [][]byte, r *Router) bool {
	trim := protocol.MinIDTrimOf(argv)
	if trim == nil || !bytes.Equal(argv[1], b.layout.Name) {
		return false
	}
	if !trim.Approx {
		return true
	}
	last, now, ms := b.trimmed.Load(), r.now(), trim.MinID.MS
	if last != nil && now-last.at < int64(approxTrimSlack) && ms-min(ms, last.minMS) < uint64(approxTrimSlack.Milliseconds()) {
		return false
	}
	b.trimmed.Store(&spreadTrim{now, ms})
	return true
}

// toPartition sends a write in an envelope as the only job of q. key is the index of the partition in the command.
func (c *conn) toPartition(q *request, wrapped [][]byte, key int) {
	shard, err := c.r.locate(wrapped[partition.EnvelopeWords+key])
	if err != nil {
		c.fail(q, err)
		return
	}
	c.single(q, shard, call.Write, wrapped)
}

// runMerged runs a command over several partitions in the writer.
func (q *request) runMerged(run merged.Func, l *partition.Layout, argv [][]byte) ([]byte, error) {
	reply, err := run(&merged.Request{
		Cluster: requestCluster{q, forever}, Layout: l, Argv: argv, Proto: q.proto, MaxReplyBytes: q.c.r.outputHard(), Concat: q.concat,
	})
	if errors.Is(err, call.ErrMoved) && !errors.Is(err, call.ErrInDoubt) {
		return nil, rerouted(l.Name)
	}
	return reply, errorOf(kindOf(q.cmd), err)
}

// A division is a write that goes to partitions by its IDs, or to all of them. It outlives its request: after
// a redirect, the next request sends only the parts that are left.
type division struct {
	argv   [][]byte
	key    int           // index of the stream's name
	number uint64        // of the stream that has answered the parts in done
	done   []merged.Part // with their results
	count  int64         // the sum of the replies after which a part had to go on
}

// start sends the parts that are left, as jobs of q.
func (d *division) start(q *request) {
	c, name := q.c, d.argv[d.key]
	l := c.layoutOf(name)
	if d.begun() && (l == nil || l.Number != d.number) {
		c.refuse(q, textReplaced)
		return
	}
	if l == nil {
		c.runKeyed(q, q.argv)
		return
	}
	if q.answeredByAncestor() {
		c.finish(q, q.retry.known.Reply, fanout.AfterChanges(d.begun(), q.retry.known.Err))
		return
	}
	d.number = l.Number
	parts, refusal := merged.DivideRest(l, q.cmd, d.argv, d.done, c.r.stepIDs(q.cmd))
	_, isLongTrim := q.trimSteps(d.argv)
	minID, spares := c.r.sparingMinID(l, d.argv)
	switch {
	case refusal != nil:
		c.serially(q, func() ([]byte, error) { return q.refusePartitioned(name, *refusal) })
	case len(parts) == 0: // only the part of an origin was left, and that has retired
		reply, err := d.reply(q)
		c.finish(q, reply, err)
	case spares:
		b := c.routes.view.of(name)
		q.again = d.start
		c.serially(q, func() ([]byte, error) { return d.runSparing(q, b, minID, parts) })
	case len(parts) > 1 && c.r.rehearsesParts(q.cmd),
		len(oneStep(parts, c.r.stepIDs(q.cmd))) < len(parts), isLongTrim:
		q.again = d.start
		c.serially(q, func() ([]byte, error) { return d.runInSteps(q, parts) })
	case len(parts) == 1 && len(d.done) == 0:
		c.toPartition(q, parts[0].Argv, d.key)
	default:
		d.send(q, parts)
	}
}

const textReplaced = "INDOUBT The stream was deleted after some of its partitions had done their part of the command."

// refusePartitioned returns a refusal that holds only for partitioned streams, once the root has confirmed that name is one.
func (q *request) refusePartitioned(name []byte, refusal resp.Value) ([]byte, error) {
	if l, err := q.relearn(name, forever); l == nil {
		return nil, cmp.Or(err, rerouted(name))
	}
	return nil, fanout.Refusal(refusal.Str)
}

// oneStep returns the first parts that may run together. They have at most stepIDs IDs.
func oneStep(parts []merged.Part, stepIDs int) []merged.Part {
	for i := range parts {
		if stepIDs -= parts[i].IDs(); stepIDs < 0 || i > 0 && parts[i].Follows(&parts[i-1]) {
			return parts[:i]
		}
	}
	return parts
}

// begun reports whether a part has been answered.
func (d *division) begun() bool { return len(d.done) > 0 || d.count > 0 }

// calls returns a call for each part.
func (d *division) calls(r *Router, parts []merged.Part) (calls []fanout.Call, err error) {
	calls = newCalls(call.Write, len(parts), func(i int) (uint32, [][]byte) {
		shard, failure := r.locate(parts[i].Argv[partition.EnvelopeWords+d.key])
		err = cmp.Or(err, failure)
		return shard, parts[i].Argv
	})
	return calls, fanout.AfterChanges(d.begun(), err)
}

// writes returns the slot and the command of each part.
func (d *division) writes(parts []merged.Part) (writes []intent.Part) {
	for i := range parts {
		argv := parts[i].Argv
		writes = append(writes, intent.Part{Slot: kv.Slot(argv[partition.EnvelopeWords+d.key]), Cmds: [][][]byte{argv}})
	}
	return writes
}

// send sends the parts as one pipelined round.
func (d *division) send(q *request, parts []merged.Part) {
	calls, err := d.calls(q.c.r, parts)
	if err != nil {
		q.c.fail(q, err)
		return
	}
	collect := func() {
		for i, j := range q.round.all {
			d.record(parts[i], j)
		}
	}
	q.again = func(fresh *request) {
		collect()
		d.start(fresh)
	}
	q.c.send(q, func(q *request, _ round) ([]byte, error) {
		collect()
		return d.reply(q)
	}, calls...)
}

// isColdPart reports whether a job is one of several that a division has sent, and may need cold entries.
func (r *Router) isColdPart(sent *dispatch.Job) bool {
	if !r.tiered {
		return false
	}
	j, ok := sent.Owner.(*job)
	return ok && j.pipelined && len(j.req.round) > 1 && j.req.cmd != nil && j.req.cmd.Name != "xack" && merged.Divides(j.req.cmd)
}

// record notes the result of a part, unless it is a redirect.
func (d *division) record(p merged.Part, j *job) {
	if p.Result = (call.Result{Reply: j.res.Reply, Err: j.err()}); redirectIn(p.Result.Err) == nil {
		d.done = append(d.done, p)
	}
}

// reply joins the results of the parts.
func (d *division) reply(q *request) ([]byte, error) {
	if d.count > 0 {
		d.done = append(d.done, merged.Part{Result: call.Result{Reply: encode(resp.Int(d.count), q.proto)}})
	}
	reply, err := merged.Join(q.cmd, d.argv, d.done)
	if len(reply) > q.c.pipe.mostReply(q) {
		return nil, q.tooLarge()
	}
	return reply, err
}

// runInSteps runs the parts with Limits.StepIDs IDs at a time. A part that has stopped at the bound of one step is sent
// again. A failed part ends the steps, and merged.Join makes its error. After a redirect, the next request goes on.
func (d *division) runInSteps(q *request, parts []merged.Part) ([]byte, error) {
	if len(parts) > 1 {
		if err := q.rehearseParts(d.writes(parts)); err != nil {
			return nil, fanout.AfterChanges(d.begun(), err)
		}
	}
	trims := q.trimParts(d.argv, parts)
	var step []merged.Part
	next := func() ([]fanout.Call, error) {
		step = oneStep(parts, q.c.r.stepIDs(q.cmd))
		parts = parts[len(step):]
		return d.calls(q.c.r, step)
	}
	var redirect error
	size, failed := 0, false
	take := func(r round) (calls []fanout.Call, changed bool, err error) {
		for i, j := range r.all {
			size += len(j.res.Reply)
			if n, goesOn := trims[step[i].Partition].advance(&step[i], j); goesOn {
				d.count, parts = d.count+n, append(parts, step[i])
			} else if err := j.err(); redirectIn(err) != nil {
				redirect = err
			} else {
				d.record(step[i], j)
				failed = failed || err != nil
			}
		}
		if size > q.c.pipe.mostReply(q) {
			err = call.ErrInDoubt
		} else if !failed && redirect == nil && !q.hasClaimedEnough(size) {
			calls, err = next()
		}
		return calls, d.begun(), err
	}
	calls, err := next()
	if err == nil {
		err = q.inSteps(take, calls...)
	}
	switch {
	case err != nil:
		return nil, err
	case redirect != nil && !failed:
		q.noteBegun(d.begun())
		return nil, redirect
	}
	return d.reply(q)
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
