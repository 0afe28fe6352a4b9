package router

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/state"
)

// An EXEC with watched keys or conditions is guarded: its shard decides whether anything runs. So the commands that need no
// shard run only after it has answered.

// needsGuard reports whether an EXEC without watched keys has conditions and must take that way. It need not if it is one call
// that has all commands, and several: the shard then answers for the whole EXEC, which keeps its place in the pipeline.
func (c *conn) needsGuard(queue []queued, spans bool) bool {
	conditional := slices.ContainsFunc(queue, func(it queued) bool { return it.conditional })
	if !conditional || c.r.activeLevel() < level.ConditionsGuardTransactions {
		return false
	}
	return spans || len(queue) == 1 || slices.ContainsFunc(queue, func(it queued) bool { return !it.forShard() || it.refusal() != nil })
}

// sealGuarded prepares the commands of a guarded EXEC. It returns the refusal of the EXEC if a conditional append is refused here.
func (c *conn) sealGuarded(q *request, queue []queued, keysLimit int) error {
	for i := range queue {
		it := &queue[i]
		if it.denied = c.session.deniedLater(q, it.cmd, it.sent); it.denied == "" && (it.cmd.Name == "auth" || it.cmd.Name == "hello") {
			it.denied = textWatchedLogin
		}
		c.sealScript(q, it)
		c.sealNames(q, it, keysLimit)
		if err := c.r.refuseCondition(it); err != nil {
			return err
		}
	}
	return nil
}

// refuseCondition returns the refusal of an EXEC if it has a conditional append that no shard will see, or nil.
func (r *Router) refuseCondition(it *queued) error {
	if !it.conditional {
		return nil
	}
	if refusal := it.refusal(); refusal != nil {
		return r.lostCondition(*refusal)
	}
	return nil
}

// lostCondition returns the refusal of an EXEC whose conditional append has answered reply, or nil if the EXEC stands.
func (r *Router) lostCondition(reply resp.Value) error {
	refusal := state.LostCondition(reply)
	if refusal == nil || r.activeLevel() < level.ConditionsGuardTransactions {
		return nil
	}
	return fanout.Refusal(refusal.Str)
}

// execGuarded runs a guarded EXEC, in the writer. If all commands read, so does the guard for
// the watched keys: it compares the numbers on the view that the commands read.
func (c *conn) execGuarded(q *request, queue []queued, watched []op.Watch) ([]byte, error) {
	cmds := make([]queued, 0, 1+len(queue))
	if len(watched) > 0 {
		guard := op.Watched(watched)
		guardCmd, _ := state.Lookup(guard)
		cmds = append(cmds, queued{cmd: &guardCmd.Command, argv: guard})
	}
	guards := len(cmds)
	sent := make([]bool, len(queue))
	for i, it := range queue {
		if sent[i] = it.refusal() == nil && it.forShard(); sent[i] {
			cmds = append(cmds, it)
		}
	}
	raw, err := q.execOnShards(cmds)
	aborted := err == nil && guards > 0 && encoded.IsNull(raw[0])
	if !aborted { // after an error, the commands may have run
		c.showQueued(q.db, queue...)
	}
	c.r.monitors.show(q.db, c.sock.Addr, q.argv)
	switch {
	case err != nil:
		return nil, err
	case aborted:
		return encode(resp.NullArray(), q.proto), nil
	}
	local := make([][]byte, len(queue))
	size := 0
	for i, it := range queue {
		c.r.stats.executed(it.cmd)
		if sent[i] {
			continue
		}
		local[i] = c.runLocally(q, it)
		c.session.trail.RanLocally(q, i, local[i])
		if size += len(local[i]); size > c.r.outputHard() {
			return nil, q.tooLarge()
		}
	}
	return splice(local, raw[guards:]), nil
}
