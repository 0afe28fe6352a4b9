package router

import (
	"errors"
	"slices"
	"time"

	"millrace/call"
	"millrace/internal/format/database"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/service/dispatch"
	"millrace/kv"
	"millrace/stream"
)

// forever is a deadline that never comes.
const forever = dispatch.Forever

// job is the call of a pipelined request to one shard. It keeps its order with the other jobs
// of the connection on that shard.
type job struct {
	dispatch.Job
	req  *request
	part int         // index in req.parts, or -1: the answer is the reply
	one  [1][][]byte // the array under Cmds for a single command
}

// newJob returns a job for the commands of a transaction, or for one command.
func newJob(part int, shard uint32, kind call.Kind, cmds [][][]byte, multi bool) job {
	return job{part: part, Job: dispatch.Job{Shard: shard, Kind: kind, Cmds: cmds, Multi: multi}}
}

// set makes j the job for one command, without an allocation.
func (j *job) set(part int, shard uint32, kind call.Kind, argv [][]byte) {
	j.part, j.one[0] = part, argv
	j.Shard, j.Kind, j.Cmds = shard, kind, j.one[:]
}

// Paused implements dispatch.Owner. While many replies wait for the client, only the request is
// sent that the client waits for next. So a pipeline of large reads costs the memory of a few.
func (j *job) Paused() bool {
	p := j.req.c.pipe
	return p.mem.outBytes >= p.outputPause() && j.req != p.head && !p.settling
}

// Complete implements dispatch.Owner.
func (j *job) Complete(res call.Result) {
	q, p := j.req, j.req.c.pipe
	if p.dead {
		return // calls that are under way keep the connection's requests, so they must keep no replies
	}
	if res.Err != nil {
		p.stats.callFailed(j.Kind, res.Err)
	}
	switch {
	case j.part >= 0:
		q.parts[j.part] = part{res.Reply, res.Err}
		p.mem.outBytes += len(res.Reply)
		p.mem.report()
		if q.waiting--; q.waiting == 0 {
			p.finish(q, nil)
		}
	case res.Err != nil:
		p.finish(q, errorReply(errorText(j.Kind, res.Err)))
	default:
		q.fromShard = true
		p.finish(q, res.Reply)
	}
}

// serialJob is one call of a serial request. It keeps no order with other jobs, because the
// connection has none while a serial request runs.
type serialJob struct {
	dispatch.Job
	req *request

	// Guarded by the pipeline's mutex. res does not change once done is set.
	done     bool
	canceled bool // so a failure is not counted
	res      call.Result
}

func (q *request) serialJob(shard uint32, kind call.Kind, argv [][]byte) *serialJob {
	j := &serialJob{req: q}
	j.Job = dispatch.Job{Owner: j, Shard: shard, Kind: kind, Cmds: [][][]byte{argv}, Proto: q.proto}
	q.envelop(shard, kind, j.Cmds)
	return j
}

// Paused implements dispatch.Owner.
func (j *serialJob) Paused() bool { return false }

// Complete implements dispatch.Owner. The reply counts as the client's memory, because the request
// may keep it until its last job is done. A client that would get too much gets an error.
func (j *serialJob) Complete(res call.Result) {
	p := j.req.c.pipe
	if j.done || p.dead {
		return
	}
	if len(res.Reply) > 0 && p.mem.gathered+len(res.Reply) > p.outputHard() {
		res = call.Result{Err: errOutput}
	}
	p.mem.gathered += len(res.Reply)
	p.mem.report()
	if res.Err != nil && !j.canceled {
		p.stats.callFailed(j.Kind, res.Err)
	}
	j.done, j.res = true, res
	p.unpark()
}

// drop cancels the jobs that are not done, and ignores their answers. p.mu is held.
func (p *pipeline) drop(jobs []*serialJob) {
	for _, j := range jobs {
		if !j.done {
			j.done = true
			p.calls.Cancel(&j.Job)
		}
	}
	p.calls.Flush()
}

// ask is gather for one call.
func (q *request) ask(shard uint32, kind call.Kind, argv [][]byte, end int64) (j *serialJob, failed []byte) {
	j = q.serialJob(shard, kind, argv)
	return j, q.gather([]*serialJob{j}, end)
}

// gather runs jobs that do not block, all at once, and waits for them in the writer. end is the end
// of the request's BLOCK time, or forever. gather returns nil if each job has a proper answer. Otherwise
// it returns INDOUBT if a write is in doubt, or else a reply for the first failure in their order.
func (q *request) gather(jobs []*serialJob, end int64) (failed []byte) {
	if !q.c.pipe.await(jobs, graced(end)) {
		return nobody
	}
	return firstFailure(jobs)
}

// firstFailure returns the result of gather for jobs that have ended.
func firstFailure(jobs []*serialJob) (failed []byte) {
	for _, j := range jobs {
		reply := failure(j.Kind, part{j.res.Reply, j.res.Err})
		if j.Kind == call.Write && errors.Is(j.res.Err, call.ErrInDoubt) {
			return reply
		}
		if failed == nil {
			failed = reply
		}
	}
	return failed
}

// await starts jobs and waits until they have ended, at deadline at the latest. It reports false
// if the client has left before.
func (p *pipeline) await(jobs []*serialJob, deadline int64) bool {
	until := min(p.now()+int64(p.lim.Patience+p.lim.Answer), deadline)
	timer := time.AfterFunc(time.Duration(until-p.now()), p.wake)
	defer timer.Stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mem.gathered = 0 // the request itself counts what it keeps of earlier answers
	p.mem.report()
	for _, j := range jobs {
		p.calls.Start(&j.Job, dispatch.Limits{Deadline: deadline})
	}
	for len(jobs) > 0 {
		switch {
		case p.calls.Pending():
			p.calls.Flush()
		case jobs[0].done:
			jobs = jobs[1:]
		case p.dead || p.readerDone:
			p.drop(jobs)
			return false
		case p.now() >= until:
			p.stats.abandoned.Add(1)
			p.calls.Abandon(&jobs[0].Job)
		default:
			p.work.Wait()
		}
	}
	return true
}

// outageTimeout is how long a command waits for the leader of a shard that has an outage. It is enough to
// ask the replicas, and keeps clients that repeat commands at once from spinning.
const outageTimeout = 100 * time.Millisecond

func (r *Router) newDispatcher(cfg *Config) *dispatch.Dispatcher {
	return dispatch.New(dispatch.Config{
		Self: r.self, Backend: cfg.Backend, Leaders: cfg.Leaders, Informants: r.informants, WasSplit: r.wasSplit, Locate: r.home,
		Now: r.now, RetryTimeout: r.lim.Patience, OutageTimeout: outageTimeout, ReadsPerCall: r.lim.ReadAhead, ColdKeys: coldKeys,
		WantsRequestID: inNumberedDatabase, Probe: cfg.Probe,
	})
}

// inNumberedDatabase reports whether a call comes from a numbered database, whose clients have no way to handle INDOUBT.
func inNumberedDatabase(cmds [][][]byte) bool {
	_, db := database.Unwrap(cmds[0])
	return db != 0
}

// informants returns the nodes that may know the leader of a shard. These are its replicas, unless it has only one:
// while that one moves, the map names its new node, which may have yet to hear of the leader.
func (r *Router) informants(shard uint32) []string {
	t := r.topology()
	info, _ := t.Shard(shard)
	if len(info.Replicas) != 1 {
		return info.Replicas
	}
	nodes := []string{info.Replicas[0]}
	for _, n := range t.Nodes() {
		if n.Alive && n.ID != nodes[0] {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

// wasSplit reports whether the newest map has child shards in the place of a shard. The map does not
// have the meta group, which is never split.
func (r *Router) wasSplit(shard uint32) bool {
	_, ok := r.topology().Shard(shard)
	return !ok && shard != metaShard
}

// home returns the shard that has all keys of the commands of one call. ok is false if there is none.
func (r *Router) home(cmds [][][]byte) (shard uint32, ok bool) {
	t := r.topology()
	var channel []byte // of the first PUBLISH; it counts only if there are no keys
	for _, argv := range cmds {
		if slot, _, ok := intent.Address(argv); ok {
			return t.ShardOf(slot)
		}
		if _, db := database.Unwrap(argv); db != 0 {
			return t.ShardOf(db.Slot())
		}
		argv = partition.Inner(argv)
		cmd, _ := stream.Lookup(argv)
		if cmd == nil {
			return 0, false
		}
		if channel == nil && stream.Publishes(&cmd.Command) {
			channel = append([]byte{}, argv[1]...)
		}
		if cmd.Name == "scan" { // it has no key, but its cursor has a slot
			if slot, ok := stream.ScanSlot(argv[1]); ok {
				return t.ShardOf(slot)
			}
		}
		for _, k := range cmd.KeyIndexes(argv) {
			s, found := t.ShardOf(kv.Slot(argv[k]))
			if !found || ok && s != shard {
				return 0, false
			}
			shard, ok = s, true
		}
	}
	if !ok && slices.ContainsFunc(cmds, stream.RunsScript) {
		return t.ShardOf(keylessSlotOf(0))
	}
	if !ok && channel != nil {
		return t.ShardOf(kv.Slot(channel))
	}
	return shard, ok
}
