package router

import (
	"cmp"
	"slices"
	"time"

	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/state/generic"
	"millrace/state/script"
)

// forever is a deadline that never comes.
const forever = dispatch.Forever

// A job is one call of a request to a shard, and then its result.
type job struct {
	dispatch.Job
	req *request
	one [1][][]byte // the array under Cmds for a single command
	// pipelined says that it keeps its order with the connection's other jobs on its shard. The jobs of a serial
	// request need no order, because the connection has no others meanwhile.
	pipelined bool
	seen      bool // pipeline.awaitAny has returned it

	// Guarded by the pipeline's mutex, until done is set.
	done     bool
	canceled bool // so a failure is not counted
	cut      bool // res has less than the shard's answer, and does not refer to it
	res      result
}

// result is the call.Result of one job, whose reply has no parts.
type result struct {
	Reply []byte
	Err   error
}

func (r result) ofCall() call.Result { return call.Result{Reply: r.Reply, Err: r.Err} }

// newCall returns the call of one command.
func newCall(shard uint32, kind call.Kind, argv [][]byte) fanout.Call {
	return fanout.Call{Shard: shard, Kind: kind, Cmds: [][][]byte{argv}}
}

// newCalls returns n calls of one command each, with two allocations in all.
func newCalls(kind call.Kind, n int, each func(i int) (shard uint32, argv [][]byte)) []fanout.Call {
	calls, cmds := make([]fanout.Call, n), make([][][]byte, n)
	for i := range calls {
		calls[i] = fanout.Call{Kind: kind, Cmds: cmds[i : i+1]}
		calls[i].Shard, cmds[i] = each(i)
	}
	return calls
}

// init makes j the job of q for a call, in the envelope of q's database. Without a protocol version, the call gets that of q.
// Calls may share a single command, but the commands of a transaction are wrapped in place.
func (j *job) init(q *request, c fanout.Call) {
	if len(c.Cmds) == 1 {
		j.one[0], c.Cmds = c.Cmds[0], j.one[:]
	}
	j.req, j.Owner, j.Shard, j.Kind, j.Cmds, j.Multi, j.Proto = q, j, c.Shard, c.Kind, c.Cmds, c.Multi, cmp.Or(c.Proto, q.proto)
	q.ran.summed = true
	if q.db != 0 && c.Shard != metaShard {
		for i, argv := range j.Cmds {
			j.Cmds[i] = q.db.Wrap(argv)
		}
	}
}

// err returns the failure of a job that has ended, or nil if it has a proper reply. An error reply is a failure.
func (j *job) err() error { return errorOf(j.Kind, fanout.Failure(j.res.ofCall())) }

// value returns the decoded reply of a job that has ended, or its failure.
func (j *job) value() (resp.Value, error) {
	v, err := fanout.Decode(j.res.ofCall())
	return v, errorOf(j.Kind, err)
}

// integer is value for a reply that must be a number.
func (j *job) integer() (int64, error) {
	v, err := j.value()
	if err == nil && v.Kind != resp.KindInt {
		return 0, fanout.ErrShape
	}
	return v.Int, err
}

// array is value for a reply that must have n elements.
func (j *job) array(n int) ([]resp.Value, error) {
	v, err := j.value()
	if err == nil && len(v.Elems) != n {
		return nil, fanout.ErrShape
	}
	return v.Elems, err
}

// elements returns the encoded elements of the reply, or the job's failure.
func (j *job) elements() ([][]byte, error) {
	if err := j.err(); err != nil {
		return nil, err
	}
	return encoded.Elements(j.res.Reply)
}

// Paused implements dispatch.Owner. While many replies wait for the client, only the request is
// sent that the client waits for next. So a pipeline of large reads costs the memory of a few.
func (j *job) Paused() bool {
	p := j.req.c.pipe
	return j.pipelined && p.mem.outBytes >= p.outputRoom() && j.req != p.head && !p.settling
}

// Complete implements dispatch.Owner. The reply counts as the client's memory, because the request may keep it until
// its last job is done. A serial request that would get too much gets errOutput.
func (j *job) Complete(res call.Result) {
	q, p := j.req, j.req.c.pipe
	if j.done || p.dead {
		return // calls that are under way keep the connection's requests, so they must keep no replies
	}
	answered := len(res.Reply)
	res.Reply = j.fitted(res.Reply)
	if !j.pipelined && len(res.Reply) > 0 && p.mem.gathered+len(res.Reply) > p.mostReply(q) {
		res = call.Result{Err: errOutput}
	}
	if res.Err != nil && !j.canceled {
		p.stats.callFailed(j.Kind, res.Err)
	}
	j.done, j.res = true, result{res.Reply, res.Err}
	j.cut = len(res.Reply) < answered
	switch {
	case !j.pipelined:
		p.noteHeldUp(j)
		p.mem.gathered += len(res.Reply)
		p.mem.report()
		p.unpark()
	case q.join != nil:
		p.mem.outBytes += len(res.Reply)
		if q.passesOutputLimit() {
			p.oversize += len(res.Reply)
		}
		p.mem.report()
		if q.waiting--; q.waiting == 0 {
			p.finish(q, nil, nil)
		}
	case res.Err != nil:
		p.finish(q, nil, j.err())
	case q.resumesTrim(j):
		p.work.Signal()
	default:
		p.finish(q, res.Reply, nil)
	}
}

// outageTimeout is how long a command waits for the leader of a shard that has an outage. It is enough to
// ask the replicas, and keeps clients that repeat commands at once from spinning.
const outageTimeout = 100 * time.Millisecond

func (r *Router) newDispatcher(cfg *Config) *dispatch.Dispatcher {
	return dispatch.New(dispatch.Config{
		Self: r.self, Backend: cfg.Backend, Leaders: cfg.Leaders, Informants: r.informants, WasSplit: r.wasSplit, Locate: r.home,
		Now: r.now, RetryTimeout: r.lim.Patience, OutageTimeout: outageTimeout, ReadsPerCall: r.lim.ReadAhead, ColdKeys: coldKeys,
		IsPart:         r.isColdPart,
		WantsRequestID: wantsRequestID, Track: r.trackRead, UserStage: r.userStageOf, Probe: cfg.Probe,
	})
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
	for _, sent := range cmds {
		if slot, _, ok := intent.Address(sent); ok { // any commands before it are in that slot
			return t.ShardOf(slot)
		}
		e := openEnvelopes(sent)
		argv, cmd := e.argv, e.cmd
		if e.db != 0 {
			return t.ShardOf(e.db.Slot())
		}
		if cmd == nil {
			return 0, false
		}
		if channel == nil && generic.Publishes(&cmd.Command) {
			channel = append([]byte{}, argv[1]...)
		}
		if cmd.Name == "scan" { // it has no key, but its cursor has a slot
			if slot, ok := generic.ScanSlot(argv[1]); ok {
				return t.ShardOf(slot)
			}
		}
		for _, k := range e.keys() {
			s, found := t.ShardOf(kv.Slot(argv[k]))
			if !found || ok && s != shard {
				return 0, false
			}
			shard, ok = s, true
		}
	}
	if !ok && slices.ContainsFunc(cmds, script.IsEval) {
		return t.ShardOf(keylessSlotOf(0))
	}
	if !ok && channel != nil {
		return t.ShardOf(kv.Slot(channel))
	}
	return shard, ok
}
