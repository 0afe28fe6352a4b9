package router

import (
	"fmt"
	"strings"
	"time"

	"millrace/internal/format/detail"
	"millrace/internal/format/ownerror"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/state"
	"millrace/stream/protocol"
)

const (
	textNoTier      = "ERR tiered storage is not configured"
	textExecRefused = ownerror.ExecUndone // and another error
)

// dispatch starts the command argv and returns its request, which is in the list.
// The order of the checks is Redis's: known, number of words, password, MULTI.
func (c *conn) dispatch(argv [][]byte) *request {
	cmd, refusal := c.commands().Lookup(argv)
	if refusal != nil && len(argv) == 1 && cmd.Arity == -1 {
		refusal = nil // COMMAND is a container that runs without a subcommand, too
	}
	c.session.nextCommand()
	q := c.begin(cmd, argv)
	c.pipe.lastSeen.Store(q.start)
	switch {
	case refusal != nil:
		c.reject(q, refusal.Str)
	case cmd == nil && (command.IsWord(argv[0], "POST") || command.IsWord(argv[0], "HOST:")):
		c.r.log.Warn("client closed: it sent an HTTP request, as a web page can make a browser do", "client", c.sock.Addr)
		q.last = true
		c.finish(q, nil, nil)
	case cmd == nil:
		c.reject(q, []byte(refuseUnknown(argv)))
	case !c.session.authed && !cmd.Is(command.NoAuth) && !c.r.Open():
		c.session.auditRefusal(q, "", "auth")
		c.reject(q, []byte(textNoAuth))
	case c.session.tx != nil && c.r.tooLarge(argv): // otherwise see request.oversized
		c.reject(q, []byte(c.r.sizeLimits().textCommand()))
	case cmd.Level != 0 && !c.r.awaitLevel():
		c.reject(q, []byte(textNoSlot))
	case cmd.Level != 0 && c.r.level != nil && cmd.Level > c.r.level():
		c.reject(q, fmt.Appendf(nil, "ERR '%s' needs feature level %d, and the cluster is at %d: see millrace cluster upgrade", cmd.Name, cmd.Level, c.r.level()))
	case c.session.tx != nil && cmd.Is(command.NoMulti):
		c.reject(q, []byte(textNotInMulti))
	case c.session.current() == nil: // the user was deleted
		q.last = true
		c.finish(q, nil, nil)
	case c.forbidden(q): // and refused
	case c.session.onlyListens() && !allowedWhileListening[cmd.Name]:
		c.reject(q, textOnlyListens(cmd))
	case c.scope.standalone() && c.refusedAsStandalone(q):
	case cmd.Name == "xcfgset" && !c.r.tiered && protocol.OptionsNeedTier(argv[2:]):
		c.reject(q, []byte(textNoTier))
	case c.session.tx != nil && selectsAnother(cmd, argv, q.db): // the commands behind it must not run here
		c.reject(q, []byte(textSelectInMulti))
	default:
		c.accept(q, argv)
	}
	return q
}

// accept queues or runs a command that has passed all checks, unless a planned stop turns it away.
func (c *conn) accept(q *request, argv [][]byte) {
	cmd := q.cmd
	if left := c.awaitSwitch(q, argv); left {
		q.last, q.cmd = true, nil
		c.finish(q, nil, nil)
		return
	}
	answered, last := c.turnsAway(q)
	if last {
		defer c.pipe.drain()
	}
	switch {
	case answered:
	case c.session.tx != nil && !runsInMulti[cmd.Name]:
		c.session.lastCmd.Store(cmd)
		c.noteWrite(cmd)
		c.enqueue(q, argv)
	case c.session.wasToBeCached(cmd):
		c.refuseCached(q, argv)
	default:
		c.pipe.habits.notePolling(c.session.lastCmd.Swap(cmd), cmd, q.start)
		c.noteWrite(cmd)
		c.awaitPause(cmd, argv)
		if c.r.trace != nil {
			q.span = c.r.trace(cmd, argv)
		}
		if !cmd.Is(command.Admin) && cmd.Name != "exec" {
			c.r.monitors.show(c.session.db, c.sock.Addr, argv)
		}
		c.route(q, argv)
	}
}

// route runs the handler of a command that has passed all checks.
func (c *conn) route(q *request, argv [][]byte) {
	if q.db != 0 {
		argv = q.qualify(argv)
	}
	if run := c.r.handlers[q.cmd]; run != nil {
		run(c, q, argv)
	} else {
		c.runKeyed(q, argv)
	}
}

// forbidden refuses a command that the session does not permit, and reports whether it did.
func (c *conn) forbidden(q *request) bool {
	refusal := c.session.permit(q)
	if refusal != "" {
		c.reject(q, []byte(refusal))
	}
	return refusal != ""
}

// refuseCached answers a command whose reply a client wants to cache. A MULTI begins a
// transaction that will not be executed.
func (c *conn) refuseCached(q *request, argv [][]byte) {
	if q.cmd.Name == "multi" {
		runMulti(c, q, argv)
		c.session.tx.broken = true
		return
	}
	c.reject(q, []byte(textCaching))
}

// reject answers a command that was refused before it started. If a MULTI is open, its
// EXEC will be refused. A refused EXEC ends the transaction, as in Redis.
func (c *conn) reject(q *request, text []byte) {
	cmd := q.cmd
	if cmd != nil {
		c.r.stats.rejectedCall(cmd)
	}
	q.cmd = nil // the reply is counted as an error, but not as a call
	if cmd != nil && cmd.Name == "exec" {
		c.session.endTx()
		c.r.monitors.show(c.session.db, c.sock.Addr, q.argv)
		c.refuse(q, textExecRefused+strings.TrimPrefix(string(text), "ERR "))
		return
	}
	if c.session.tx != nil {
		c.session.tx.broken = true
	}
	q.argv, q.memory = nil, requestBytes // nothing needs the words while the client does not take the reply
	c.refuse(q, string(text))
}

// runKeyed sends a command of the state machine to the shard of its keys.
func (c *conn) runKeyed(q *request, argv [][]byte) {
	cmd := q.cmd
	key, many := onlyKey(cmd, argv)
	if many {
		c.runManyKeys(q, argv)
		return
	}
	if e := refusalOf(cmd, argv); e != nil {
		c.answer(q, *e)
		return
	}
	if key == 0 {
		c.runKeyless(q, argv)
		return
	}
	shard, err := c.r.locate(argv[key])
	if err != nil {
		c.fail(q, err)
		return
	}
	argv = c.r.resolved(cmd, argv)
	if c.runPartitioned(q, argv, key) {
		return
	}
	if ids, ok := c.manyIDs(cmd, argv); ok {
		c.serially(q, func() ([]byte, error) { return q.idsInSteps(shard, argv, ids) })
		return
	}
	if cmd.Step != nil && (c.r.level == nil || c.r.level() >= cmd.Step.Level) {
		c.serially(q, func() ([]byte, error) { return q.followSteps(shard, argv) })
		return
	}
	if steps, ok := q.trimSteps(argv); ok {
		(&trim{q: q, shard: shard, argv: argv, steps: steps}).start()
		return
	}
	c.single(q, shard, kindOf(cmd), argv)
}

// refusalOf returns the error that the words of a command alone deserve, or nil.
func refusalOf(cmd *command.Command, argv [][]byte) *resp.Value {
	if cmd.Check != nil {
		if e := cmd.Check(argv); e != nil && e.IsErr() {
			return new(detail.Shown(e))
		}
	}
	return nil
}

// runManyKeys sends a command whose keys must be in one slot. As in Redis, the slots are
// checked before the other words.
func (c *conn) runManyKeys(q *request, argv [][]byte) {
	keys := q.cmd.KeyIndexes(argv)
	if len(keys) == 0 {
		if e := refusalOf(q.cmd, argv); e != nil {
			c.answer(q, *e)
			return
		}
		c.runKeyless(q, argv)
		return
	}
	names := make([][]byte, len(keys))
	for i, k := range keys {
		names[i] = argv[k]
	}
	shard, err := c.r.oneSlot(names)
	if err != nil {
		c.fail(q, explainSlots(err, q.cmd, argv))
		return
	}
	if e := refusalOf(q.cmd, argv); e != nil {
		c.answer(q, *e)
		return
	}
	if q.cmd.Name == "xreplay" && c.runPartitioned(q, argv, keys[1]) {
		return
	}
	argv = q.cmd.Resolved(argv)
	if q.cmd.Name == "xgroup|cfgset" && c.runPartitioned(q, argv, keys[0]) {
		return
	}
	c.single(q, shard, kindOf(q.cmd), argv)
}

// runKeyless runs a command of the state machine that names no key, such as XINFO HELP.
// It needs no state, so it runs here.
func (c *conn) runKeyless(q *request, argv [][]byte) {
	v, ok := state.RunKeyless(q.cmd, argv)
	if !ok {
		v = resp.Err(textInternal)
	}
	c.answer(q, v)
}

// onlyKey returns the index of the one key of argv, zero without a key, or many if there
// are several keys, or if only the command's own code finds them. It allocates nothing.
func onlyKey(cmd *command.Command, argv [][]byte) (key int, many bool) {
	k := &cmd.Keys
	if !k.Fixed() {
		return 0, true
	}
	if k.First == 0 || k.First >= len(argv) {
		return 0, false
	}
	last := k.Last
	if last < 0 {
		last += len(argv)
	}
	return k.First, last >= k.First+max(k.Step, 1)
}

// kindOf returns how a shard handles a command.
func kindOf(cmd *command.Command) call.Kind {
	if cmd.Is(command.Write) {
		return call.Write
	}
	return call.Read
}

// locate returns the shard of a key, or the reason that it has none.
func (r *Router) locate(key []byte) (shard uint32, err error) {
	if len(key) > keyspace.MaxKeyLen {
		return 0, errTooLong
	}
	return r.locateSlot(kv.Slot(key))
}

// locateSlot returns the shard of a slot, or the reason that it has none.
func (r *Router) locateSlot(slot uint16) (shard uint32, err error) {
	shard, ok := r.topology().ShardOf(slot)
	if !ok && r.awaitShards() {
		shard, ok = r.topology().ShardOf(slot)
	}
	if !ok {
		return 0, fanout.ErrNoShard
	}
	return shard, nil
}

// mapTick is the time between two looks for the first map of shards.
const mapTick = 20 * time.Millisecond

// awaitShards waits for the first map with shards, and reports whether there is one. A
// node needs a moment to found or to join a cluster, so its first clients wait as they
// would for a shard without a leader. Once Patience has passed since the start, nothing
// is about to change, so there is no wait.
func (r *Router) awaitShards() bool {
	tick := time.NewTicker(mapTick)
	defer tick.Stop()
	for {
		if _, ok := r.topology().ShardOf(0); ok {
			return true
		}
		if r.now() > int64(r.lim.Patience) {
			return false
		}
		select {
		case <-tick.C:
		case <-r.ctx.Done():
			return false
		}
	}
}

// awaitLevel reports whether the cluster's feature level is known. It comes with the first map, for which awaitLevel waits.
func (r *Router) awaitLevel() bool {
	return r.level == nil || r.level() != 0 || r.awaitShards() && r.level() != 0
}

// maxEcho is how many bytes of a client's words an error text repeats; Redis's bound.
const maxEcho = 128

// unknownCommand is Redis's answer to an unknown command.
func unknownCommand(argv [][]byte) string {
	var b strings.Builder
	b.WriteString("ERR unknown command '")
	b.Write(cut(argv[0], maxEcho))
	b.WriteString("'")
	if len(argv) == 1 {
		return b.String()
	}
	b.WriteString(", with args beginning with: ")
	for n, i := 0, 1; i < len(argv) && n < maxEcho; i++ {
		w := cut(argv[i], maxEcho-n)
		b.WriteString("'")
		b.Write(w)
		b.WriteString("' ")
		n += len(w) + 3
	}
	return b.String()
}

// cut returns at most n bytes of b.
func cut(b []byte, n int) []byte { return b[:min(len(b), n)] }

// resolved returns the words that the shard gets for argv, in the newest form that the cluster reads.
func (r *Router) resolved(cmd *command.Command, argv [][]byte) [][]byte {
	if cmd.ResolveAt == nil || r.level == nil {
		return cmd.Resolved(argv)
	}
	return cmd.ResolveAt(r.level(), argv)
}
