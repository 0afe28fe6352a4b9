package router

import (
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
)

// Each XREADGROUP of new entries goes to its shard with the name of its attempt. If the reply is lost, the dispatcher asks the shard
// what that attempt has delivered (stream/internal/groups/recall.go), and sends the read again only if that is nothing. This happens
// below the jobs, so it is the same for blocked reads, partitions, and the parts of a read over several shards.

// recallGrace is how long after request.graceBegins a read waits to learn what it has delivered. It outlasts the replacement of a silent leader.
const recallGrace = 1750 * time.Millisecond

// recallUntil returns dispatch.Limits.RecallUntil for a call that does not block, of a request whose BLOCK time lasts until end.
func (q *request) recallUntil(end int64) int64 {
	r := q.c.r
	return min(r.now()+int64(r.lim.Patience), extended(q.graceBegins(end), recallGrace))
}

// delivers reports whether j takes entries for a group without blocking.
func (j *job) delivers() bool {
	return j.Kind == call.Write && command.IsWord(openEnvelopes(j.Cmds[0]).argv[0], "XREADGROUP")
}

// trackedRead is one attempt of an XREADGROUP. It implements dispatch.Tracked.
type trackedRead struct {
	job      *job
	sessions *sessionStack // to which its session returns
	attempt  command.Attempt
	encoded  [command.AttemptBytes]byte
	cmds     [1][][]byte
	nameAt   int    // the index of the command's name, behind the envelopes
	recall   *xread // the latest questions
}

// trackRead returns the next attempt of a job if that reads new entries for a group, and otherwise nil.
func (r *Router) trackRead(sent *dispatch.Job) dispatch.Tracked {
	j, ok := sent.Owner.(*job)
	if !ok || j.req.cmd == nil || j.req.cmd.Name != "xreadgroup" || r.activeLevel() < level.RecalledReads {
		return nil
	}
	all := j.Cmds[0]
	argv, _ := database.Unwrap(all)
	argv, _, partitioned := partition.Unwrap(argv)
	if j.Multi || !command.IsWord(argv[0], "XREADGROUP") {
		return nil
	}
	args, refusal := command.ParseRead(argv, true)
	if refusal != nil || slices.ContainsFunc(args.IDs, func(id []byte) bool { return !isNew(id) }) {
		return nil
	}
	stream := args.Keys[0]
	if partitioned { // the first partition changes with each read
		stream = stream[slices.Index(stream, '}')+1:]
	}
	t := &trackedRead{job: j, sessions: r.groups.sessions.of(stream, args.Group, args.Consumer), nameAt: len(all) - len(argv)}
	t.attempt = t.sessions.next()
	t.cmds[0] = slices.Concat(all[:t.nameAt+1], [][]byte{command.AttemptOption, t.attempt.Append(t.encoded[:0])}, argv[1:])
	return t
}

// Commands implements dispatch.Tracked.
func (t *trackedRead) Commands() [][][]byte { return t.cmds[:] }

// Answered implements dispatch.Tracked. The session of an attempt in doubt never returns, so no later read replaces its result.
func (t *trackedRead) Answered() { t.sessions.put(t.attempt) }

// Questions implements dispatch.Tracked. There is one, unless the shard was split between the keys.
func (t *trackedRead) Questions() []dispatch.Question {
	q := t.job.req
	args, _ := command.ParseRead(t.cmds[0][t.nameAt:], true)
	x := &xread{Read: args, r: q.c.r, q: q, name: op.NameXRecall}
	topology := x.r.topology()
	for i, key := range x.Keys {
		shard, _ := topology.ShardOf(kv.Slot(key)) // the read has been sent, so there is a map
		p := slices.IndexFunc(x.parts, func(p xpart) bool { return p.shard == shard })
		if p < 0 {
			p = len(x.parts)
			x.parts = append(x.parts, xpart{shard: shard})
		}
		x.parts[p].at = append(x.parts[p].at, i)
	}
	t.recall = x
	questions := make([]dispatch.Question, len(x.parts))
	for p, part := range x.parts {
		questions[p] = dispatch.Question{Shard: part.shard, Cmds: [][][]byte{q.db.Wrap(x.sub(p, false))}}
	}
	return questions
}

// Verdict implements dispatch.Tracked.
func (t *trackedRead) Verdict(replies [][]byte) (call.Verdict, []byte) {
	reply, err := t.recall.merge(len(replies), func(p int) ([]byte, error) {
		return replies[p], fanout.Failure(call.Result{Reply: replies[p]})
	})
	switch {
	case err != nil:
		return call.Forgotten, nil
	case encoded.IsNull(reply):
		return call.NeverApplied, nil
	}
	return call.Applied, reply
}

// readSessions holds the sessions that have no attempt under way. A consumer stores one result for each session that it has lately
// seen, so its reads use as few as they can: as many as are under way at once, however many connections they come over. Consumers
// whose names have the same hash share their sessions.
type readSessions [4096]sessionStack

// of returns the sessions for the names of a stream, a group and a consumer.
func (s *readSessions) of(names ...[]byte) *sessionStack {
	var hash uint32
	for _, name := range names {
		hash = crc32.Update(hash, crc32.IEEETable, name)
	}
	return &s[hash%uint32(len(s))]
}

// maxIdleSessions bounds a sessionStack. Further sessions are dropped, and their results expire.
const maxIdleSessions = 4096

// sessionStack holds idle sessions, each as its last attempt.
type sessionStack struct {
	mu   sync.Mutex
	idle []command.Attempt // guarded by mu
}

// next returns the next attempt of an idle session, or the first of a new one.
func (s *sessionStack) next() command.Attempt {
	now := uint64(time.Now().UnixNano())
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.idle) == 0 {
		return command.Attempt{Session: rand.Uint64(), Serial: max(now, 1)}
	}
	last := s.idle[len(s.idle)-1]
	s.idle = s.idle[:len(s.idle)-1]
	return command.Attempt{Session: last.Session, Serial: max(now, last.Serial+1)}
}

// put takes back the session of an attempt that was answered.
func (s *sessionStack) put(last command.Attempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.idle) < maxIdleSessions {
		s.idle = append(s.idle, last)
	}
}
