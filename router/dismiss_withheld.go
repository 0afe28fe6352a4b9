package router

import (
	"slices"
	"sync/atomic"

	"millrace/internal/protocol/command"
	"millrace/router/room"
	"millrace/state/generic"
)

// A take that is answered as empty, or undone in a script, leaves jobs in their key that the client would have got.
// If it has sent LPOP q 100 and DEL q together, the DEL would then drop them. So the connection remembers such keys.

// textWouldDropJobs does not begin with TRYAGAIN, because a cluster client would then repeat the command without the take.
const textWouldDropJobs = "ERR The node stops or is drained, and has withheld jobs from an earlier command. This one could remove them, and was not done."

// withheld has the keys from which a connection has been kept from taking jobs. It is guarded like habits.
type withheld struct {
	emptied sourceKeys // of the takes that were answered as empty
	scripts sourceKeys // of the scripts that have got the action Refuse; only their runs show whether they take

	scriptUndone atomic.Bool // one of these scripts has taken a job
}

// isZero reports whether no job can have been withheld.
func (w *withheld) isZero() bool { return w.emptied.keys == nil && w.scripts.keys == nil }

func (w *withheld) reset() {
	w.emptied, w.scripts = sourceKeys{}, sourceKeys{}
	w.scriptUndone.Store(false)
}

// mayDropWithheld is stop.Facts.MayDropWithheld for a command that has arrived. It may wait for the earlier scripts of the batch.
func (c *conn) mayDropWithheld(q *request) bool {
	w, it := &c.pipe.habits.withheld, queued{cmd: q.cmd, argv: q.argv}
	if w.emptied.mayLoseJobsTo(it) {
		return true
	}
	// Frameworks name the same keys in the scripts that take jobs and in those that keep them, and those must run.
	if runsScript(q.cmd) || !w.scripts.mayLoseJobsTo(it) {
		return false
	}
	c.routes.gate.Unlock() // the writer needs it to answer a script that was redirected
	c.pipe.awaitAnswersTo(func(cmd *command.Command) bool { return cmd != nil && (runsScript(cmd) || cmd.Name == "exec") })
	c.routes.enter(q.argv)
	return w.scriptUndone.Load()
}

// maxSourceBytes bounds the names in a sourceKeys. Beyond it, the set counts as having every key.
const maxSourceBytes = 64 << 10

// sourceKeys is a set of keys from which commands take jobs. Its zero value is empty.
type sourceKeys struct {
	keys  map[string]bool
	bytes int
}

// addTakes adds the keys of those commands that hand out jobs.
func (s *sourceKeys) addTakes(cmds ...queued) {
	for i, it := range cmds {
		if !takingOf(cmds[i : i+1]).HandsOut {
			continue
		}
		keys := it.cmd.KeyIndexes(it.argv)
		switch it.cmd.Name {
		case "lmove", "blmove", "rpoplpush", "brpoplpush":
			keys = keys[:1] // the job never gets to the second key
		}
		s.add(it, keys)
	}
}

// addScripts adds the keys of those commands that run scripts.
func (s *sourceKeys) addScripts(cmds ...queued) {
	for _, it := range cmds {
		if runsScript(it.cmd) {
			s.add(it, it.cmd.KeyIndexes(it.argv))
		}
	}
}

func (s *sourceKeys) add(it queued, indexes []int) {
	if s.keys == nil {
		s.keys = make(map[string]bool)
	}
	for _, i := range indexes {
		if key := string(it.argv[i]); !s.keys[key] && s.bytes <= maxSourceBytes {
			s.keys[key] = true
			s.bytes += len(key)
		}
	}
}

// mayLoseJobsTo reports whether a command may remove jobs from a key of the set without handing them out.
func (s *sourceKeys) mayLoseJobsTo(it queued) bool {
	if s.keys == nil || leavesWaitingJobs(it.cmd) {
		return false
	}
	keys := it.cmd.KeyIndexes(it.argv)
	reachesAnyKey := len(keys) == 0 // as FLUSHDB does
	hasEveryKey := s.bytes > maxSourceBytes
	return reachesAnyKey || hasEveryKey || slices.ContainsFunc(keys, func(i int) bool { return s.keys[string(it.argv[i])] })
}

// leavesWaitingJobs reports whether a command is known to remove no job from its keys that has yet to be handed out.
func leavesWaitingJobs(cmd *command.Command) bool {
	switch cmd.Name {
	case "xadd", "xack", "xackdel", "xackadd", "xnack", "xdel", "lpush", "rpush", "sadd", "zadd":
		return true
	}
	return room.HandsOut(cmd) || !mayWrite(cmd) || generic.Publishes(cmd) || managesScripts(cmd)
}
