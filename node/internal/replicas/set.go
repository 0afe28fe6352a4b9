package replicas

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"millrace/internal/base/wake"
	"millrace/internal/format/changes"
	"millrace/node/internal/founding"
	"millrace/node/internal/gather"
	"millrace/node/internal/members"
	"millrace/node/internal/space"
	"millrace/node/internal/tracing"
	"millrace/node/internal/usage"
	"millrace/node/placement"
	"millrace/shard"
	"millrace/state/pop"
)

// Set is the set of this node's running replicas. Every command looks its replica up
// here, so the look-up takes no lock. The methods with capitals answer requests, from
// delivery and from other nodes.
type Set struct {
	byID atomic.Pointer[map[uint32]*shard.Shard] // replaced as a whole, never changed
	mu   sync.Mutex                              // held while byID is replaced

	opened atomic.Uint64 // see Opened

	// A shard may leave this node and come back. Its new replica refuses stale reads until it is as far as the old one was.
	floors    atomic.Pointer[map[uint32]uint64] // the last applied index of each replica that was removed; replaced like byID
	removed   *shard.Shard                      // the last one, which is not in floors yet; guarded by mu
	removedID uint32                            // its shard; guarded by mu

	members    *members.Roster
	space      *space.Disk
	Founding   *founding.Guard
	Counts     Counters
	changeLogs sync.Map // a *changes.Log for each shard's ID; see ChangeLog

	Parts  gather.Queues   // the requests for this node's parts
	Tracer *tracing.Tracer // nil: nothing is traced

	Unattended wake.Signal // a replica has committed an intent that no router drives; see couriers
}

// New returns an empty set.
func New(ms *members.Roster, s *space.Disk) *Set {
	r := &Set{members: ms, space: s, Founding: founding.New(ms), Counts: Counters{Stages: newStageMetrics()}, Parts: gather.NewQueues(), Unattended: wake.NewSignal()}
	r.Counts.Scripts, r.Counts.Keys = usage.NewScripts(), usage.NewKeys()
	r.byID.Store(&map[uint32]*shard.Shard{})
	r.floors.Store(&map[uint32]uint64{})
	return r
}

// LogsHeld returns the bytes that the logs hold only for other replicas and for backups.
func (r *Set) LogsHeld() (bytes int64) {
	for _, s := range r.All() {
		bytes += s.HeldBytes()
	}
	return bytes
}

// Get returns this node's replica of a shard, or nil.
func (r *Set) Get(id uint32) *shard.Shard { return (*r.byID.Load())[id] }

// ChangeLog returns the log in which this node's replica of a shard tells the census its changes. It outlasts the replica.
func (r *Set) ChangeLog(id uint32) *changes.Log {
	l, _ := r.changeLogs.LoadOrStore(id, changes.NewLog())
	return l.(*changes.Log)
}

// WaitingPops returns the blocked pops at this node's replica of a shard, by key.
func (r *Set) WaitingPops(id uint32) map[string]changes.Workers {
	all := make(map[string]changes.Workers)
	if s := r.Get(id); s != nil {
		s.EachWaitingPop(func(key, group string, calls int) {
			all[key] = changes.Workers{Calls: all[key].Calls + calls, Sorted: pop.IsSortedGroup(group)}
		})
	}
	return all
}

// Leading reports whether this node leads s, its replica of the data shard id. The map need not have that shard.
func (r *Set) Leading(id uint32, s *shard.Shard) bool {
	return id != placement.MetaShard && s.Probe().Leader == r.members.ID
}

// All returns every replica by its shard's ID. The map must not be changed.
func (r *Set) All() map[uint32]*shard.Shard { return *r.byID.Load() }

// Put adds a replica, or removes the shard's replica if s is nil. The replica of a data shard that was
// removed must be closed before the next put for a data shard.
func (r *Set) Put(id uint32, s *shard.Shard) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id != placement.MetaShard {
		r.noteRemoved(id, s == nil)
	}
	m := maps.Clone(r.All())
	if s == nil {
		delete(m, id)
	} else {
		m[id] = s
	}
	r.byID.Store(&m)
	if s != nil {
		r.opened.Add(1)
	}
}

// Opened returns the number of replicas that were added since the start. All shows a replica before Opened counts it.
func (r *Set) Opened() uint64 { return r.opened.Load() }

// noteRemoved moves the replica that was removed last to floors, because it applies nothing any more. If removes
// is set, the replica of shard id takes its place. r.mu is held.
func (r *Set) noteRemoved(id uint32, removes bool) {
	if r.removed != nil {
		floors := maps.Clone(*r.floors.Load())
		floors[r.removedID] = max(floors[r.removedID], r.removed.Applied())
		r.floors.Store(&floors)
	}
	if r.removed = nil; removes {
		r.removed, r.removedID = r.Get(id), id
	}
}

// LedShards returns the data shards of the map that this node leads.
func (r *Set) LedShards() (ids []uint32) {
	t := r.members.Table()
	for id, s := range r.All() {
		if t.ShardByID(id) != nil && r.Leading(id, s) {
			ids = append(ids, id)
		}
	}
	return ids
}

// HaltedShard is a shard whose replica on this node does nothing any more.
type HaltedShard struct {
	Shard  uint32
	Reason error
}

// Halted returns the halted shards of this node in order.
func (r *Set) Halted() []HaltedShard {
	var out []HaltedShard
	for id, s := range r.All() {
		if err := s.Halted(); err != nil {
			out = append(out, HaltedShard{id, err})
		}
	}
	slices.SortFunc(out, func(a, b HaltedShard) int { return cmp.Compare(a.Shard, b.Shard) })
	return out
}

// Differing returns the number of replicas that differed at the last comparison.
func (r *Set) Differing() (replicas int) {
	for _, s := range r.All() {
		replicas += len(s.Differing())
	}
	return replicas
}

// Close closes all replicas in parallel, because each one waits for its work under way.
func (r *Set) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Collect(maps.Values(r.All()))
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, s := range all {
		wg.Go(func() { errs[i] = s.Close() })
	}
	wg.Wait()
	r.byID.Store(&map[uint32]*shard.Shard{})
	return errors.Join(errs...)
}
