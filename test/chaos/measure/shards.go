package measure

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Shards records when writes to each shard were acknowledged. Its methods are safe for
// concurrent use.
type Shards struct {
	now   func() time.Duration
	shard atomic.Pointer[map[uint32]*shard] // the measured shards by ID; Measure replaces the map
	ended []Gap                             // the longest gaps of the shards that are not measured any more; guarded by mu
	mu    sync.Mutex
}

// shard is the record of one shard. mu guards the other fields, which are times since the
// start of the run.
type shard struct {
	mu      sync.Mutex
	last    time.Duration // of the last acknowledgement; 0: none since Rest
	longest Gap
	since   time.Duration // of the last Watch
	struck  time.Duration // of the last Watch or Struck
	resumed time.Duration // of the first acknowledgement of a write that began after struck; 0: none yet
	stall   time.Duration // the longest time between acknowledgements since Watch
	from    time.Duration // start of the present time without acknowledgement: the last one, or Watch
}

// Gap is a time in which a shard acknowledged no write.
type Gap struct {
	Shard uint32        `json:"shard"`
	From  time.Duration `json:"from_ns"`
	Took  time.Duration `json:"took_ns"`
}

// NewShards returns the measure of shards 1 to n. now is the run's clock.
func NewShards(n int, now func() time.Duration) *Shards {
	all := map[uint32]*shard{}
	for id := range uint32(n) {
		all[id+1] = &shard{longest: Gap{Shard: id + 1}}
	}
	m := &Shards{now: now}
	m.shard.Store(&all)
	return m
}

func (m *Shards) all() map[uint32]*shard { return *m.shard.Load() }

// Measure names the shards that clients write to from now on. A split replaces a shard by two with new IDs.
func (m *Shards) Measure(ids []uint32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[uint32]*shard{}
	for _, id := range ids {
		all[id] = cmp.Or(m.all()[id], &shard{longest: Gap{Shard: id}})
	}
	for id, s := range m.all() {
		if all[id] == nil {
			m.ended = append(m.ended, s.longestGap())
		}
	}
	m.shard.Store(&all)
}

// IDs returns the measured shards in order.
func (m *Shards) IDs() []uint32 { return slices.Sorted(maps.Keys(m.all())) }

// Acked records that a write to shard id, sent at began, is acknowledged now. It ignores
// a shard that is not measured.
func (m *Shards) Acked(id uint32, began time.Duration) {
	now, s := m.now(), m.all()[id]
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if took := now - s.last; s.last > 0 && took > s.longest.Took {
		s.longest = Gap{id, s.last, took}
	}
	s.last = now
	s.stall = max(s.stall, now-s.from)
	s.from = now
	if began >= s.struck && s.resumed == 0 {
		s.resumed = now
	}
}

// Watch begins a new watch of all shards: Served describes the time from now on.
func (m *Shards) Watch() {
	now := m.now()
	for _, s := range m.all() {
		s.mu.Lock()
		s.since, s.struck, s.resumed, s.stall, s.from = now, now, 0, 0, now
		s.mu.Unlock()
	}
}

// Struck tells that the fault of this watch is in place. Writes that began before do not show that a shard has
// resumed, because they may have been ahead of the fault. Times still count from Watch.
func (m *Shards) Struck() {
	now := m.now()
	for _, s := range m.all() {
		s.mu.Lock()
		s.struck, s.resumed = now, 0
		s.mu.Unlock()
	}
}

// Rest tells that clients write nothing for now, and begins a new watch. The time until
// the next acknowledgement is not a gap, because the shards are not the cause of it.
func (m *Shards) Rest() {
	for _, s := range m.all() {
		s.mu.Lock()
		s.last = 0
		s.mu.Unlock()
	}
	m.Watch()
}

// Served is the service of a shard since Watch.
type Served struct {
	Resumed bool          // a write that began after Watch and Struck was acknowledged
	After   time.Duration // from Watch to the first such acknowledgement, or until now
	Stall   time.Duration // the longest time without an acknowledgement
}

// Served returns the service of shard id, which is one of IDs, since Watch.
func (m *Shards) Served(id uint32) Served {
	now, s := m.now(), m.all()[id]
	s.mu.Lock()
	defer s.mu.Unlock()
	v := Served{Resumed: s.resumed > 0, After: now - s.since, Stall: max(s.stall, now-s.from)}
	if v.Resumed {
		v.After = s.resumed - s.since
	}
	return v
}

// Longest returns the longest gap of each shard in the whole run.
func (m *Shards) Longest() []Gap {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := slices.Clone(m.ended)
	for _, s := range m.all() {
		out = append(out, s.longestGap())
	}
	slices.SortFunc(out, func(a, b Gap) int { return cmp.Compare(a.Shard, b.Shard) })
	return out
}

func (s *shard) longestGap() Gap {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.longest
}
