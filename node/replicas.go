package node

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"millrace/internal/base/wake"
	"millrace/internal/format/changes"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/node/internal/tracing"
	"millrace/node/internal/usage"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/shard"
	"millrace/state"
	"millrace/state/pop"
	"millrace/stream"
)

// replicas is the set of this node's running replicas. Every command looks its replica up
// here, so the look-up takes no lock. The methods with capitals answer requests, from
// delivery and from other nodes.
type replicas struct {
	byID atomic.Pointer[map[uint32]*shard.Shard] // replaced as a whole, never changed
	mu   sync.Mutex                              // held while byID is replaced

	// A shard may leave this node and come back. Its new replica refuses stale reads until it is as far as the old one was.
	floors    atomic.Pointer[map[uint32]uint64] // the last applied index of each replica that was removed; replaced like byID
	removed   *shard.Shard                      // the last one, which is not in floors yet; guarded by mu
	removedID uint32                            // its shard; guarded by mu

	members    *members
	space      *space
	founding   *founding // set by newNode
	counts     counters
	changeLogs sync.Map // a *changes.Log for each shard's ID; see changeLog

	parts      chan waitingPart // see gather.go
	quickParts chan waitingPart // those that clients wait for, and that must not stand behind a backup
	tracer     *tracing.Tracer  // nil: nothing is traced

	unattended wake.Signal // a replica has committed an intent that no router drives; see couriers
}

// counters count the work of all replicas of a node, for INFO and the metrics.
type counters struct {
	lookups keyspace.Lookups
	events  streams.Events
	jobs    keyspace.JobEvents
	changes atomic.Uint64 // commands that changed something
	expired atomic.Int64  // expired keys that were removed
	stages  *stageMetrics
	scripts *usage.Scripts
	keys    *usage.Keys
}

func newReplicas(ms *members, s *space) *replicas {
	r := &replicas{members: ms, space: s, founding: newFounding(ms), counts: counters{stages: newStageMetrics()}, parts: make(chan waitingPart, partQueue), quickParts: make(chan waitingPart, partQueue), unattended: wake.NewSignal()}
	r.counts.scripts, r.counts.keys = usage.NewScripts(), usage.NewKeys()
	r.byID.Store(&map[uint32]*shard.Shard{})
	r.floors.Store(&map[uint32]uint64{})
	return r
}

// logsHeld returns the bytes that the logs hold only for other replicas and for backups.
func (r *replicas) logsHeld() (bytes int64) {
	for _, s := range r.all() {
		bytes += s.HeldBytes()
	}
	return bytes
}

// get returns this node's replica of a shard, or nil.
func (r *replicas) get(id uint32) *shard.Shard { return (*r.byID.Load())[id] }

// changeLog returns the log in which this node's replica of a shard tells the census its changes. It outlasts the replica.
func (r *replicas) changeLog(id uint32) *changes.Log {
	l, _ := r.changeLogs.LoadOrStore(id, changes.NewLog())
	return l.(*changes.Log)
}

// waitingPops returns the blocked pops at this node's replica of a shard, by key.
func (r *replicas) waitingPops(id uint32) map[string]changes.Workers {
	all := make(map[string]changes.Workers)
	if s := r.get(id); s != nil {
		s.EachWaitingPop(func(key, group string, calls int) {
			all[key] = changes.Workers{Calls: all[key].Calls + calls, Sorted: pop.IsSortedGroup(group)}
		})
	}
	return all
}

// all returns every replica by its shard's ID. The map must not be changed.
func (r *replicas) all() map[uint32]*shard.Shard { return *r.byID.Load() }

// put adds a replica, or removes the shard's replica if s is nil. The replica of a data shard that was
// removed must be closed before the next put for a data shard.
func (r *replicas) put(id uint32, s *shard.Shard) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id != placement.MetaShard {
		r.noteRemoved(id, s == nil)
	}
	m := maps.Clone(r.all())
	if s == nil {
		delete(m, id)
	} else {
		m[id] = s
	}
	r.byID.Store(&m)
}

// noteRemoved moves the replica that was removed last to floors, because it applies nothing any more. If removes
// is set, the replica of shard id takes its place. r.mu is held.
func (r *replicas) noteRemoved(id uint32, removes bool) {
	if r.removed != nil {
		floors := maps.Clone(*r.floors.Load())
		floors[r.removedID] = max(floors[r.removedID], r.removed.Applied())
		r.floors.Store(&floors)
	}
	if r.removed = nil; removes {
		r.removed, r.removedID = r.get(id), id
	}
}

// Submit implements call.Backend: it hands the calls to this node's replica of their shard.
// It answers call.ErrNoShard if there is none.
func (r *replicas) Submit(calls ...*call.Call) {
	s := r.get(calls[0].Shard)
	calls = r.tracer.Follow("shard", calls)
	from := 0
	for i, c := range calls {
		res, refused := r.refuses(s, c)
		admitted := c
		if !refused {
			admitted, res = r.space.admit(c, r.members.level)
			refused = admitted == nil
		}
		if !refused && admitted == c && !asksPart(c) {
			continue
		}
		if from < i {
			s.Submit(calls[from:i]...)
		}
		switch from = i + 1; {
		case refused:
			c.Done(res)
		case admitted != c:
			s.Submit(admitted)
		default:
			r.queuePart(c)
		}
	}
	if from < len(calls) {
		s.Submit(calls[from:]...)
	}
}

// refuses reports whether s, which is nil if there is no replica, must not get c, and returns
// the answer.
func (r *replicas) refuses(s *shard.Shard, c *call.Call) (res call.Result, refused bool) {
	if s == nil || c.Kind == call.ReadStale && s.Applied() < (*r.floors.Load())[c.Shard] {
		return call.Result{Err: call.ErrNoShard}, true
	}
	if asksDigests(c) {
		return call.Result{Reply: resp.AppendValue(nil, digestsOf(s), int(c.Proto))}, true
	}
	if r.founding.refuses(c) {
		return call.Result{Reply: resp.AppendValue(nil, mistakenReply, int(c.Proto))}, true
	}
	if c.Kind == call.Write {
		// A node of a newer version may send a command that this version does not know. In
		// the log it would halt every replica of this version, so it is refused here.
		if refusal := unknownIn(c, r.members.level()); refusal != nil {
			return call.Result{Reply: resp.AppendValue(nil, *refusal, int(c.Proto))}, true
		}
	}
	return call.Result{}, false
}

// unknownIn returns the error for the first command of c that the replicas of its shard cannot apply, or
// nil. level is the active feature level.
func unknownIn(c *call.Call, level uint8) *resp.Value {
	for _, argv := range c.Cmds {
		switch {
		case len(argv) == 0: // the shard refuses the call
		case c.Shard == placement.MetaShard:
			if refusal, ok := placement.Check(argv, level); !ok {
				return &refusal
			}
		case !state.Knows(argv):
			refusal := resp.Err("ERR unknown command '" + command.Printable(argv[0], 128) + "'")
			return &refusal
		}
	}
	return nil
}

// Cancel implements call.Backend.
func (r *replicas) Cancel(c *call.Call) {
	if s := r.get(c.Shard); s != nil {
		s.Cancel(c)
	}
}

// Probe implements a part of peer.Handler.
func (r *replicas) Probe(id uint32) call.Probe {
	s := r.get(id)
	if s == nil {
		return call.Probe{}
	}
	return s.Probe()
}

// ledShards returns the data shards of the map that this node leads.
func (r *replicas) ledShards() (ids []uint32) {
	t := r.members.maps.Table()
	for id, s := range r.all() {
		if id != placement.MetaShard && t.ShardByID(id) != nil && s.Probe().Leader == r.members.id {
			ids = append(ids, id)
		}
	}
	return ids
}

// haltedShard is a shard whose replica on this node does nothing any more.
type haltedShard struct {
	shard  uint32
	reason error
}

// halted returns the halted shards of this node in order.
func (r *replicas) halted() []haltedShard {
	var out []haltedShard
	for id, s := range r.all() {
		if err := s.Halted(); err != nil {
			out = append(out, haltedShard{id, err})
		}
	}
	slices.SortFunc(out, func(a, b haltedShard) int { return cmp.Compare(a.shard, b.shard) })
	return out
}

// differing returns the number of replicas that differed at the last comparison.
func (r *replicas) differing() (replicas int) {
	for _, s := range r.all() {
		replicas += len(s.Differing())
	}
	return replicas
}

// close closes all replicas in parallel, because each one waits for its work under way.
func (r *replicas) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Collect(maps.Values(r.all()))
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, s := range all {
		wg.Go(func() { errs[i] = s.Close() })
	}
	wg.Wait()
	r.byID.Store(&map[uint32]*shard.Shard{})
	return errors.Join(errs...)
}
