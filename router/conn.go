package router

import (
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"time"

	"millrace/internal/format/database"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/internal/socket"
)

// A conn is one client's connection: the parts that newConn assembles, and the calls with which a
// handler answers a request or sends it to shards. The reader goroutine owns the connection. It
// starts the writer, and ends after it.
//
// Locks are taken in this order: rerouter.gate, monitors.mu or that of the pubsub.Hub, Router.mu, session.mu, pipeline.mu.
type conn struct {
	r       *Router
	sock    *socket.Socket
	session *session      // who the client is, and which modes it has chosen
	scope   *scope        // how the client sees the cluster
	pipe    *pipeline     // the requests between reader and writer, and their memory
	large   *largeLimiter // makes large commands and replies wait for the large-rate
	routes  *rerouter     // keeps the order while the layouts of partitioned streams change
	pacer   pacer         // holds back commands that must not be sent beside earlier ones
	in      *reader
	out     *writer
	blocked *blockedRead   // the one that has yet to end; nil: none
	arrival database.Reach // how it has come to its database; zero in database 0, and after its first write
	stay    stay           // at one partition; only handlers use it
}

// newConn returns a connection. It needs no password if open is true.
func newConn(r *Router, nc net.Conn, id uint64, open bool) *conn {
	c := &conn{r: r, sock: socket.New(nc, &r.stats.net)}
	c.session = newSession(r.access, c, c.sock, id, open)
	c.scope = &scope{cluster: r, sock: c.sock, user: c.session.clientUser, setting: &r.settings.scope}
	c.pipe = newPipeline(r.budget, c.sock, r.calls, open)
	c.pacer.pipe = c.pipe
	c.large = &largeLimiter{budget: r.budget, pipe: c.pipe}
	input := newSpool(c.pipe)
	c.in = newReader(c.pipe, input, c.large, open)
	c.routes = &rerouter{pipe: c.pipe, cache: &r.layouts, route: c.route, gate: gate{handover: make(chan struct{}, 1)}}
	c.out = &writer{pipe: c.pipe, spool: input, large: c.large, routes: c.routes, confirms: r.confirms, observe: r.observe}
	c.use(r.defaultDB)
	return c
}

// serve runs the connection to its end.
func (c *conn) serve() {
	written := make(chan struct{})
	go func() { // the writer; serve waits for it below
		defer close(written)
		c.out.run()
	}()
	c.read()
	<-written
	c.session.closeTrail()
	if c.blocked != nil {
		c.blocked.close()
	}
}

// read runs the reader. A command that panics ends its connection, not the node. A client that
// breaks the protocol is told so before it is closed.
func (c *conn) read() {
	defer c.pipe.closeInput()
	defer func() {
		if p := recover(); p != nil {
			c.logPanic(p)
			c.pipe.kill()
		}
	}()
	if broken, ok := errors.AsType[*resp.ProtocolError](c.in.run(c.handle)); ok {
		c.r.stats.protocolErrors.Add(1)
		c.hangUp(broken.Reply())
	}
}

func (c *conn) logPanic(p any) {
	c.r.log.Error("a command panicked", "client", c.sock.Addr, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
}

// handle takes a command from the reader. While there is no password, a client with TLS from another
// machine must have shown a certificate. Router.admit refuses such a client without TLS.
//
// alone is read while the gate is held, because afterwards the rerouter may launch q.
func (c *conn) handle(argv [][]byte, beginsBatch bool) (q *request, alone bool) {
	if c.session.unverified {
		if !c.sock.TLS.Certified() {
			c.r.stats.rejected.Add(1)
			return c.hangUp(resp.Err(textProtected)), false
		}
		c.r.setPreAuth(c, false)
		c.session.update(func(s *session) { s.unverified = false })
	}
	c.large.command(argv)
	c.in.keeps(c.session.kept())
	if argv != nil {
		c.pace(argv)
		c.routes.enter(argv)
		defer c.routes.gate.Unlock() // not before complete, because the rerouter may replace q
	}
	if beginsBatch {
		c.pipe.habits.beginBatch(time.Duration(c.r.now() - c.pipe.lastSeen.Load()))
	}
	q = c.start(argv)
	if c.in.admitted && !c.queues(q) {
		c.in.complete(q)
	}
	return q, q.runsAlone()
}

// queues reports whether a MULTI is open after q. While a serial request runs, none is, and the writer has the session.
func (c *conn) queues(q *request) bool { return !q.runsAlone() && c.session.tx != nil }

// start dispatches a command. argv is nil for one that was too large to be kept.
func (c *conn) start(argv [][]byte) *request {
	if argv == nil {
		c.session.nextCommand()
		q := c.begin(nil, nil)
		c.reject(q, []byte(c.r.sizeLimits().textSkipped(c.in.tooManyArgs)))
		return q
	}
	return c.dispatch(argv)
}

// hangUp ends the connection after a reply that belongs to no command.
func (c *conn) hangUp(v resp.Value) *request {
	q := c.begin(nil, nil)
	q.last = true
	c.answer(q, v)
	return q
}

// authChanged implements sessionHost. A client that has not authenticated gets smaller limits.
func (c *conn) authChanged(authed bool) {
	c.r.setPreAuth(c, !authed)
	c.pipe.account(func(m *memUsage) { m.preAuth = !authed })
	c.in.setLimits(authed)
}

// keep implements sessionHost.
func (c *conn) keep(bytes int) { c.pipe.account(func(m *memUsage) { m.keptBytes = bytes }) }

// hold implements sessionHost.
func (c *conn) hold(d time.Duration) { c.pipe.sleep(d, c.r.ctx.Done()) }

// sweep closes the connection if it is overdue, or gives up on its overdue calls.
func (c *conn) sweep() {
	now, p := c.r.now(), c.pipe
	c.routes.sweep()
	c.out.sweep()
	switch {
	case c.session.authOverdue(now):
		c.r.stats.authTimeouts.Add(1)
		p.kill()
	case c.large.trickles(now):
		if p.kill() {
			c.r.stats.evicted.Add(1)
		}
	case c.r.monitors.has(p), c.session.subscriber.Load().Active():
		p.sweep(now, 0)
	default:
		p.sweep(now, c.r.settings.idle.Load())
	}
}

// begin makes a request for the command just read. The request is not in the list yet.
func (c *conn) begin(cmd *command.Command, argv [][]byte) *request {
	s := c.session
	return &request{
		c: c, cmd: cmd, argv: argv, proto: s.proto, db: s.db, start: c.r.now(), memory: memoryOf(argv),
		mute: s.mute == muteAll || s.mute == muteSkipping, closes: closesOnError(s.clientUser(), cmd),
	}
}

// answer replies to q with v. q is not in the list yet.
func (c *conn) answer(q *request, v resp.Value) { c.finish(q, encode(v, q.proto), nil) }

// fail replies to q with an error. q is not in the list yet.
func (c *conn) fail(q *request, err error) { c.finish(q, nil, err) }

// finish replies to q with an encoded reply, or with err if that is not nil. q is not in the list yet.
func (c *conn) finish(q *request, reply []byte, err error) {
	if q.inExec {
		q.reply = q.conclude(reply, err)
		return
	}
	c.pipe.addDone(q, reply, err)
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
	c.finish(q, head, nil)
}

// refuse replies to q with the text of an error.
func (c *conn) refuse(q *request, text string) { c.answer(q, resp.Err(text)) }

// serially queues q with fn, which the writer runs once everything before q is answered.
// The reader dispatches nothing before fn has returned. A command of an EXEC cannot wait for its turn,
// because the EXEC is at the head of the list: it gets no reply, and runLocally refuses it.
func (c *conn) serially(q *request, fn func() ([]byte, error)) {
	if !q.inExec {
		c.pipe.addSerial(q, fn)
	}
}
