package router

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/format/op"
	"millrace/internal/format/ownerror"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/state"
	"millrace/state/generic"
)

// transaction holds the commands that a connection queued since MULTI. It belongs to the
// reader.
type transaction struct {
	queue  []queued
	bytes  int  // of the words
	memory int  // bytes that the commands take
	broken bool // a command was refused instead of queued, so EXEC will be refused
}

type queued struct {
	cmd  *command.Command
	argv [][]byte // with the prefix of the database, and resolved
	sent [][]byte // as the client has sent them
	// denied is the refusal of a command that the user may not run any more.
	denied string
	// sealed is the kind of call, if argv is an internal command that the shard runs in place of cmd. Otherwise it is zero.
	sealed call.Kind
	// slot is where a sealed command goes if no command of the transaction has a key.
	slot uint16
	// empty says that a planned stop answers this take as if there were no job.
	empty bool
	// conditional says that it is an append with IFLAST or FENCE.
	conditional bool
}

// queuedBytes is the approximate memory of a queued command without its arguments, until its EXEC is answered.
const queuedBytes = 128

// kind returns how a shard handles a queued command.
func (it *queued) kind() call.Kind { return cmp.Or(it.sealed, kindOf(it.cmd)) }

// runsInMulti are the commands that MULTI does not queue.
var runsInMulti = map[string]bool{
	"multi": true, "exec": true, "discard": true, "watch": true, "quit": true, "reset": true,
}

// notInMulti are the commands that cannot be part of an EXEC, with the reason in place
// of their reply. A numbered database allows some of them; see sealNames.
var notInMulti = map[string]string{
	"dbsize":    "ERR DBSIZE asks all shards and is not allowed in a transaction",
	"flushall":  "ERR FLUSHALL goes to all shards and is not allowed in a transaction",
	"flushdb":   "ERR FLUSHDB goes to all shards and is not allowed in a transaction",
	"keys":      "ERR KEYS asks all shards and is not allowed in a transaction",
	"randomkey": "ERR RANDOMKEY asks all shards and is not allowed in a transaction",
	"scan":      "ERR SCAN goes over all shards and is not allowed in a transaction",

	"cluster|countkeysinslot": "ERR CLUSTER COUNTKEYSINSLOT is not allowed in a transaction",
	"cluster|getkeysinslot":   "ERR CLUSTER GETKEYSINSLOT is not allowed in a transaction",
	"debug":                   "ERR DEBUG is not allowed in a transaction",
	"memory|stats":            "ERR MEMORY STATS asks all shards and is not allowed in a transaction",
	"client|reply":            "ERR CLIENT REPLY is not allowed in a transaction",
}

// textWatchedLogin refuses a log-in in a transaction with watched keys or conditions. The commands behind a log-in need the rights of the
// new user. But there, all commands are checked before the first one runs.
const textWatchedLogin = "ERR AUTH and HELLO are not allowed in a transaction with watched keys, IFLAST or FENCE"

// transactionLines are MULTI and the commands that belong to it.
func transactionLines() []line {
	tx := func(usage string, arity int, flags command.Flags, since, summary string, run handler) line {
		return serverLine(usage, arity, flags|command.NoScript, since, summary, run).
			inCategories(categories(flags, "transaction")...).inGroup("transactions")
	}
	watch := tx("watch key...", -2, command.Fast, "2.2.0", "Makes the next EXEC depend on keys: it does nothing if one has changed.", runWatch)
	watch.cmd.Keys = command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"}
	return []line{
		tx("multi", 1, command.Fast, "1.2.0", "Begins a transaction: commands are queued from now on.", runMulti),
		tx("exec", 1, 0, "1.2.0", "Runs the queued commands as one.", runExec).costs("The sum over the queued commands."),
		tx("discard", 1, command.Fast, "2.0.0", "Drops the queued commands.", runDiscard).costs("O(N) for N queued commands."),
		watch.costs("O(N) for N keys."),
		tx("unwatch", 1, command.Fast, "2.2.0", "Drops what WATCH asked for.", runUnwatch),
	}
}

// MULTI starts queueing.
func runMulti(c *conn, q *request, _ [][]byte) {
	if c.session.tx != nil {
		c.refuse(q, "ERR MULTI calls can not be nested")
		return
	}
	c.session.tx = &transaction{}
	c.session.noteKept()
	c.answer(q, resp.OK)
}

// DISCARD forgets the queued commands.
func runDiscard(c *conn, q *request, _ [][]byte) {
	if c.session.tx == nil {
		c.refuse(q, "ERR DISCARD without MULTI")
		return
	}
	c.session.endTx()
	c.answer(q, resp.OK)
}

// enqueue queues a command of a transaction. As in Redis, only its name and its number of
// words are checked before.
func (c *conn) enqueue(q *request, argv [][]byte) {
	tx, lim := c.session.tx, c.r.sizeLimits()
	argv = c.r.resolved(q.cmd, q.db.Qualify(q.cmd, argv))
	size := words(argv)
	memory := queuedBytes + len(argv)*wordBytes + size
	if &argv[0] != &q.argv[0] {
		memory += len(q.argv) * wordBytes
	}
	if refusal := lim.multiRefusal(len(tx.queue)+1, tx.bytes+size, tx.memory+memory); refusal != "" {
		*tx = transaction{broken: true}
		c.session.trail.Discard()
		c.session.noteKept()
		c.refuse(q, refusal)
		return
	}
	c.session.trail.Enqueue(q, len(tx.queue))
	if tx.broken { // it will never run
		c.session.trail.Discard()
	} else {
		tx.queue = append(tx.queue, queued{cmd: q.cmd, argv: argv, sent: q.argv, conditional: state.HasCondition(q.cmd, argv)})
		tx.bytes += size
		tx.memory += memory
		c.session.noteKept()
	}
	q.argv, q.memory = nil, requestBytes // the transaction accounts for the arguments
	q.cmd = nil                          // counted when it is executed
	c.finish(q, replyQueued, nil)
}

// replyQueued is the reply to a queued command. All requests share it.
var replyQueued = []byte("+QUEUED\r\n")

// EXEC runs the queued commands. Those on keys are one call to the shard of their one
// slot, all or nothing; multi_shards.go has the other cases. The others run here, in their places. If one of the commands
// writes, the call becomes a record: of GET a, PING and INCR a the first and the third.
// Otherwise it is a read on one view, which costs the log and the other replicas nothing.
func runExec(c *conn, q *request, _ [][]byte) {
	tx, watched := c.session.tx, c.session.watched.list
	if tx == nil {
		c.refuse(q, "ERR EXEC without MULTI")
		return
	}
	q.memory += c.session.kept()
	c.session.trail.Exec(q)
	c.session.endTx()
	inWriter := false // execGuarded then shows the EXEC, behind its commands
	defer func(db database.Number, argv [][]byte) {
		if !inWriter {
			c.r.monitors.show(db, c.sock.Addr, argv)
		}
	}(q.db, q.argv)
	if tx.broken {
		c.refuse(q, "EXECABORT Transaction discarded because of previous errors.")
		return
	}
	if takingOf(tx.queue).MayTake() {
		c.r.lastTake.Store(q.start)
	}
	c.r.sealMessages(q.db, tx.queue)
	shard, err := c.r.slotOf(q.db, tx.queue, watched)
	spans := errors.Is(err, errCrossSlot)
	if spans {
		err = c.r.refuseSlots(tx.queue, watched)
	}
	if err == nil {
		err = c.discardWhole(q, tx.queue)
	}
	if err != nil {
		c.fail(q, err)
		return
	}
	q.execReads = slices.ContainsFunc(tx.queue, func(it queued) bool { return endsOwnReply(it.cmd) })
	keysLimit := c.r.keysLimit(tx.queue)
	if len(watched) > 0 || c.needsGuard(tx.queue, spans) {
		if err := c.sealGuarded(q, tx.queue, keysLimit); err != nil {
			c.fail(q, err)
			return
		}
		inWriter, q.sendsAcks = true, len(watched) == 0
		c.serially(q, func() ([]byte, error) { return c.execGuarded(q, tx.queue, watched) })
		return
	}
	// local holds the replies made here; nil marks a reply that the shard makes.
	local := make([][]byte, len(tx.queue))
	var cmds [][][]byte
	kind, size := call.Read, 0
	for i, it := range tx.queue {
		if c.session.current() == nil { // the user was deleted
			q.last = true
			c.finish(q, nil, nil)
			return
		}
		it.denied = c.session.deniedLater(q, it.cmd, it.sent)
		if err := c.r.refuseCondition(&it); err != nil {
			c.fail(q, err)
			return
		}
		c.r.stats.executed(it.cmd)
		c.showQueued(q.db, it)
		c.sealScript(q, &it)
		c.sealNames(q, &it, keysLimit)
		if tx.queue[i], local[i] = it, c.runLocally(q, it); local[i] == nil {
			cmds = append(cmds, it.argv)
			if it.kind() == call.Write {
				kind = call.Write
			}
		}
		c.session.trail.RanLocally(q, i, local[i])
		if size += len(local[i]); size > c.r.outputHard() {
			c.refuse(q, textOutput)
			return
		}
	}
	q.again = func(fresh *request) { c.execSerially(fresh, tx.queue, local) } // a root has refused it
	switch {
	case len(cmds) == 0:
		c.finish(q, splice(local, nil), nil)
	case spans || c.hasPartitioned(tx.queue):
		c.execSerially(q, tx.queue, local)
	default: // a single read is sent as it would be outside of a transaction
		c.execPipelined(q, fanout.Call{Shard: shard, Kind: kind, Cmds: cmds, Multi: len(cmds) > 1 || kind == call.Write}, local)
	}
}

// discardWhole returns the refusal of an EXEC that writes to a numbered database, if the router has a refusal for one of its
// commands that Redis does not have. Another command may take the job that this one was to keep.
func (c *conn) discardWhole(q *request, queue []queued) error {
	if err := c.r.refuseUnitsOutOfRange(queue); err != nil {
		return err
	}
	early := c.r.level != nil && c.r.level() < level.RefusalsUndo
	if q.db == 0 || early || !slices.ContainsFunc(queue, func(it queued) bool { return mayWrite(it.cmd) }) {
		return nil
	}
	for _, it := range queue {
		if !crossesDatabases(it.cmd) && it.cmd.Name != "flushall" && refusalOf(it.cmd, it.argv) == nil {
			continue
		}
		if reply := c.runLocally(q, it); refusalKind(reply) != ownerror.None {
			return fanout.Refusal(textExecRefused + strings.TrimPrefix(strings.TrimSpace(string(reply[1:])), "ERR "))
		}
	}
	return nil
}

// hasPartitioned reports whether a key of a transaction is believed to be a partitioned stream.
func (c *conn) hasPartitioned(queue []queued) bool {
	return c.routes.view != nil && slices.ContainsFunc(queue, func(it queued) bool {
		return slices.ContainsFunc(it.cmd.KeyIndexes(it.argv), func(i int) bool { return c.routes.view.ofCommand(it.argv, i) != nil })
	})
}

// execSerially runs, in the writer, the commands of an EXEC that have no reply in local.
func (c *conn) execSerially(q *request, queue []queued, local [][]byte) {
	var cmds []queued
	for i, it := range queue {
		if local[i] == nil {
			cmds = append(cmds, it)
		}
	}
	c.serially(q, func() ([]byte, error) {
		replies, err := q.execOnShards(cmds)
		if err != nil {
			return nil, err
		}
		return splice(local, replies), nil
	})
}

// execPipelined runs an EXEC as one call, which has the commands that have no reply in local.
func (c *conn) execPipelined(q *request, one fanout.Call, local [][]byte) {
	if q.kind = one.Kind; one.Multi && len(one.Cmds) == len(local) {
		c.send(q, nil, one)
		return
	}
	c.send(q, func(_ *request, r round) ([]byte, error) {
		j := &r[0]
		if !j.Multi && j.res.Err == nil { // an error reply is an element too
			return splice(local, [][]byte{j.res.Reply}), nil
		}
		raw, err := j.elements()
		if len(raw) != len(j.Cmds) {
			return nil, cmp.Or(err, fanout.ErrShape)
		}
		return splice(local, raw), nil
	}, one)
}

// splice makes the reply to an EXEC from the local replies, with the others in the gaps.
func splice(local, others [][]byte) []byte {
	const head = 16 // is enough for the length of the array
	out := resp.AppendArrayLen(make([]byte, 0, head+words(local)+words(others)), len(local))
	for _, reply := range local {
		if reply == nil {
			reply, others = others[0], others[1:]
		}
		out = append(out, reply...)
	}
	return out
}

// refusal returns the error of a queued command that is refused while the others run, or
// nil.
func (it *queued) refusal() *resp.Value {
	if it.denied != "" {
		e := resp.Err(it.denied)
		return &e
	}
	if text, ok := notInMulti[it.cmd.Name]; ok && it.sealed == 0 {
		e := resp.Err(text)
		return &e
	}
	return refusalOf(it.cmd, it.argv)
}

// forShard reports whether the shard runs a queued command, if it is not refused.
func (it *queued) forShard() bool {
	if it.empty {
		return false
	}
	key, many := onlyKey(it.cmd, it.argv)
	return it.sealed != 0 || state.Runs(it.cmd) && (key > 0 || many && len(it.cmd.KeyIndexes(it.argv)) > 0)
}

// runLocally returns the reply of a queued command that needs no shard or is refused here;
// nil for one that the shard runs.
func (c *conn) runLocally(q *request, it queued) []byte {
	if e := it.refusal(); e != nil {
		return encode(*e, q.proto)
	}
	if it.empty {
		return encode(noJob(it.cmd, it.sent, true), q.proto)
	}
	if it.forShard() {
		return nil
	}
	sub := &request{c: c, cmd: it.cmd, proto: q.proto, db: q.db, start: q.start, inExec: true}
	if run := c.r.handlers[it.cmd]; run != nil {
		run(c, sub, it.argv)
	} else {
		c.runKeyless(sub, it.argv)
	}
	if sub.reply == nil {
		return errorReply(textNotInMulti)
	}
	return sub.reply
}

// slotOf returns the shard of the one slot with all keys of a transaction, also the
// watched ones. Without keys the shard is that of a numbered database, or zero.
func (r *Router) slotOf(db database.Number, queue []queued, watched []op.Watch) (uint32, error) {
	keys := make([][]byte, 0, 1+len(watched)+len(queue))
	if db != 0 {
		keys = append(keys, db.Key(nil))
	}
	for _, w := range watched {
		keys = append(keys, w.Key)
	}
	for _, it := range queue {
		if key, many := onlyKey(it.cmd, it.argv); key > 0 && !many {
			keys = append(keys, it.argv[key])
			continue
		}
		for _, i := range it.cmd.KeyIndexes(it.argv) {
			keys = append(keys, it.argv[i])
		}
	}
	if slices.ContainsFunc(keys, func(key []byte) bool { return len(key) > keyspace.MaxKeyLen }) {
		return 0, errTooLong
	}
	if len(keys) == 0 {
		if slot, ok := slotWithoutKeys(db, queue); ok {
			return r.locateSlot(slot)
		}
	}
	return r.oneSlot(keys)
}

// slotWithoutKeys returns the slot of a transaction that has no keys: that of its scripts, or else of its first PUBLISH.
func slotWithoutKeys(db database.Number, queue []queued) (slot uint16, ok bool) {
	if slices.ContainsFunc(queue, func(it queued) bool { return runsScript(it.cmd) || managesScripts(it.cmd) }) {
		return keylessSlotOf(db), true
	}
	if i := slices.IndexFunc(queue, func(it queued) bool { return generic.Publishes(it.cmd) }); i >= 0 {
		return channelSlot(db, queue[i].argv[1]), true
	}
	return 0, false
}

// oneSlot returns the shard of keys that must be in one slot.
func (r *Router) oneSlot(keys [][]byte) (uint32, error) {
	if len(keys) == 0 {
		return 0, nil
	}
	slot := kv.Slot(keys[0])
	for _, key := range keys {
		switch {
		case kv.Slot(key) != slot:
			return 0, errCrossSlot
		case len(key) > keyspace.MaxKeyLen:
			return 0, errTooLong
		}
	}
	return r.locateSlot(slot)
}
