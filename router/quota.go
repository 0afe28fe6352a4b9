package router

import (
	"slices"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/router/dispatch"
	"millrace/router/internal/socket"
	"millrace/router/room"
	"millrace/state/script"
)

// The limits of a user refuse commands in database 0. In a numbered database, such a refusal could fall between the command that
// takes a job and the one that keeps it. So there a command beyond a rate waits, and the shard's leader applies limit:disk by the
// rules for a full disk, which it alone can follow; see package room.

// takeQuota charges a command to its user, or returns a refusal if the user has reached a limit. Commands
// that log in are free, so that a limit of the default user does not keep others out.
func (s *session) takeQuota(q *request) (refusal string) {
	quota := s.user.Quota
	if q.cmd.Is(command.NoAuth) {
		return ""
	}
	if used, ok := q.c.r.diskUsedFor(q); ok && quota.Fills(q.cmd, used) && (!q.cmd.Declares(q.argv) || quota.Scarce(used)) {
		return textUserSpace
	}
	if q.db != 0 {
		if wait := quota.Reserve(q.start, words(q.argv)); wait > 0 {
			s.access.stats.quotaWaits.Add(1)
			s.host.hold(wait)
			if s.mayTake(q.cmd) && socket.HungUp(s.sock.Conn) { // nobody would get the job
				return textOverloaded
			}
			q.start = s.access.now() // the time for retries begins now
		}
	} else if reached := quota.Take(q.start, words(q.argv)); reached != "" {
		return "OVERLOADED The user has reached its limit of " + reached + " per second (limit:" + reached + "). The command was not done."
	}
	q.quota = quota
	return ""
}

// mayTake reports whether the session's next command may take a job.
func (s *session) mayTake(cmd *command.Command) bool {
	if cmd.Name == "exec" && s.tx != nil {
		return slices.ContainsFunc(s.tx.queue, func(it queued) bool { return s.mayTake(it.cmd) })
	}
	return keyspace.Pops(cmd) || runsScript(cmd)
}

// leaderLimitsDisk reports whether the leader applies the limit:disk of q's user.
func (r *Router) leaderLimitsDisk(q *request) bool {
	return q.db != 0 && r.access.diskUsed != nil && (r.level == nil || r.level() >= level.TakingStopsFirst)
}

// diskUsedFor returns the percentage of the fullest disk that is taken, if the router itself applies the limit:disk of q's user.
func (r *Router) diskUsedFor(q *request) (percent int64, ok bool) {
	if r.access.diskUsed == nil || r.leaderLimitsDisk(q) {
		return 0, false
	}
	return r.access.diskUsed(), true
}

// userStage returns how full the disks are for the user of q, if the leader applies its limit. The user's takes stop at room.Scarce.
// So after room.HandOverTime at that stage it holds no job any more, and the takes of other users no longer let its writes pass.
func (r *Router) userStage(q *request) room.Stage {
	if q.quota == nil || !r.leaderLimitsDisk(q) {
		return room.Enough
	}
	used := r.access.diskUsed()
	switch since, scarce := q.quota.ScarceSince(r.now(), used); {
	case scarce && time.Duration(r.now()-since) > room.HandOverTime:
		return room.Exhausted
	case scarce:
		return room.Scarce
	case q.quota.Low(used):
		return room.Low
	}
	return room.Enough
}

// userStageOf is userStage for dispatch.Config.
func (r *Router) userStageOf(sent *dispatch.Job) uint8 {
	j, ok := sent.Owner.(*job)
	switch {
	case !ok:
		return 0
	case r.scriptBeyondLimit(j.req, sent.Cmds):
		return uint8(room.Low)
	}
	return uint8(r.userStage(j.req))
}

// scriptBeyondLimit reports whether cmds run a script in database 0 for a user beyond its limit:disk. The router lets such a script
// add if it also removes something, and only the leader can bound how much.
func (r *Router) scriptBeyondLimit(q *request, cmds [][][]byte) bool {
	if q.quota == nil || q.db != 0 || !slices.ContainsFunc(cmds, script.IsEval) {
		return false
	}
	used, _ := r.diskUsedFor(q)
	return q.quota.Low(used) && (r.level == nil || r.level() >= level.GrowthLimits)
}
