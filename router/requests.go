package router

import (
	"millrace/call"
	"millrace/command"
	"millrace/resp"
)

// begin makes a request for the command just read. The request is not in the list yet.
func (c *conn) begin(cmd *command.Command, argv [][]byte) *request {
	q := &request{c: c, cmd: cmd, argv: argv, proto: c.proto, start: c.r.now(), memory: memoryOf(argv)}
	switch c.mute {
	case muteAll, muteSkipping:
		q.mute = true
	}
	return q
}

// link puts q at the end of the list. c.mu is held.
func (c *conn) link(q *request) {
	if c.tail == nil {
		c.head = q
	} else {
		c.tail.next = q
	}
	c.tail = q
	c.inFlight++
	c.inBytes += q.memory
	c.settle()
}

// answer replies to q with v. q is not in the list yet.
func (c *conn) answer(q *request, v resp.Value) {
	q.failed = v.IsErr()
	c.answerBytes(q, encode(v, q.proto))
}

func (c *conn) answerBytes(q *request, reply []byte) {
	if q.inExec {
		q.reply = reply
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.link(q)
	c.finish(q, reply)
}

// answerEach adds to head, which begins an array or a map, what element makes for each of 0 to n-1, and
// replies to q with it. A client may name a command a million times, and all values together would
// take gigabytes, so each is encoded at once. Beyond the output limit the reply is an error.
func (c *conn) answerEach(q *request, head []byte, n int, element func(i int) []resp.Value) {
	hard := c.r.outputHard()
	for i := range n {
		for _, v := range element(i) {
			head = resp.AppendValue(head, v, int(q.proto))
		}
		if len(head) > hard {
			c.refuse(q, textOutput)
			return
		}
	}
	c.answerBytes(q, head)
}

// refuse replies to q with an error.
func (c *conn) refuse(q *request, text string) { c.answer(q, resp.Err(text)) }

// single sends argv to one shard; its answer is the reply.
func (c *conn) single(q *request, shard uint32, kind call.Kind, argv [][]byte) {
	q.job = job{part: -1, shard: shard, kind: kind, one: [1][][]byte{argv}}
	q.job.cmds = q.job.one[:]
	c.launch(q)
}

// launch puts q at the end of the list and its job into a lane, or its jobs when it is spread
// over shards. The caller has set their shard, part, kind, cmds and multi. The reader pumps the
// lanes: see conn.read.
func (c *conn) launch(q *request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.link(q)
	if q.spread == nil {
		c.enterLane(q, &q.job).hold()
		return
	}
	for i := range q.spread {
		c.enterLane(q, &q.spread[i]).hold()
	}
}

// enterLane queues a job of q in the lane to its shard. c.mu is held.
func (c *conn) enterLane(q *request, j *job) *lane {
	j.req, j.proto = q, q.proto
	j.deadline = q.start + int64(c.r.lim.Patience)
	j.local = c.readOnly && j.kind == call.Read && !j.multi && c.r.hosts(j.shard)
	if j.kind == call.Write {
		c.wrote[j.shard] = struct{}{}
	}
	c.entered++
	j.seq = c.entered
	l := c.laneTo(j.shard)
	if l.left || l.empty() && c.r.gone(j.shard) { // the reader has looked at an older map
		if shard, ok := home(c.r.topology(), j.cmds); ok {
			l = c.laneTo(shard)
		}
	}
	l.push(j)
	return l
}

// serially queues q with fn, which the writer runs once everything before q is answered.
// The reader dispatches nothing before fn has returned. A command of an EXEC cannot wait for its turn,
// because the EXEC is at the head of the list: it gets no reply, and runLocally refuses it.
func (c *conn) serially(q *request, fn func() []byte) {
	if q.inExec {
		return
	}
	q.serial = fn
	c.mu.Lock()
	defer c.mu.Unlock()
	c.link(q)
	c.work.Signal()
}

// finishJob takes the answer of a job. c.mu is held.
func (c *conn) finishJob(j *job, res call.Result) {
	q := j.req
	if c.dead {
		return // calls that are under way keep the connection's requests, so they must keep no replies
	}
	if res.Err != nil {
		c.r.stats.callFailed(j.kind, res.Err)
	}
	if j.part >= 0 {
		q.parts[j.part] = part{res.Reply, res.Err}
		c.outBytes += len(res.Reply)
		c.settle()
		q.waiting--
		if q.waiting == 0 {
			c.finish(q, nil)
		}
		return
	}
	reply := res.Reply
	if res.Err != nil {
		reply = appendError(nil, errorText(j.kind, res.Err))
	}
	c.finish(q, reply)
}

// finish ends q, which is in the list, with a reply, or with nil if build makes the
// reply. c.mu is held.
func (c *conn) finish(q *request, reply []byte) {
	hard := c.r.outputHard()
	if len(reply) > hard {
		reply = appendError(nil, q.tooLarge())
	}
	q.reply = reply
	q.done = true
	q.end = c.r.now()
	c.outBytes += len(reply)
	c.settle()
	if c.outBytes > hard && !c.dead {
		c.closeSlow()
	}
	if c.head == q {
		c.work.Signal()
	}
	if c.guarding && q.serial != nil {
		c.kick()
		c.room.Signal()
	}
}
