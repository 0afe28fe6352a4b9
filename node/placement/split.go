package placement

import (
	"fmt"
	"slices"
	"strconv"

	"millrace/internal/kv"
)

// A shard is split in four steps:
//
//  1. SHARD.SPLIT notes the wish: the slot at which the shard, say 2, is to be cut, and the IDs of the two
//     heirs, say 7 and 8.
//  2. The leader of shard 2 writes the last record of its log. Each replica that applies it has the
//     state of shards 7 and 8 from then on, and shard 2 takes no more calls.
//  3. SHARD.ENDED puts the heirs in the place of shard 2, which becomes an Ended shard. Their first
//     voters are the voters that shard 2 had at its end.
//  4. SHARD.GONE removes shard 2 once all of its replicas have come to the end of the log.
//
// The map follows the log, never the reverse. So SHARD.ENDED is right even if the wish was taken back
// meanwhile. No ID is ever used again.

// MaxShardID is the greatest ID of a shard. Each split takes two.
const MaxShardID = 4095

// Ended is a shard that was split. It has no slots any more. Its replicas run on until each of them has
// come to the end of the log, because those that are behind get the log from the others.
type Ended struct {
	ID       uint32
	Heir     uint32   // the left one of the two; the right one is Heir + 1
	Replicas []string // the voters at its end
}

// NextID returns the ID of the next shard to be created.
func (m *Map) NextID() uint32 {
	next := max(m.NextShard, 1)
	for i := range m.Shards {
		next = max(next, m.Shards[i].ID+1)
	}
	return next
}

// allShards returns the IDs of all shards that have a leader: the meta group, the data shards and the
// ended ones.
func (m *Map) allShards() []uint32 {
	ids := []uint32{MetaShard}
	for i := range m.Shards {
		ids = append(ids, m.Shards[i].ID)
	}
	for i := range m.Ended {
		ids = append(ids, m.Ended[i].ID)
	}
	return ids
}

// EndedShard returns the ended shard with the given ID, or nil.
func (m *Map) EndedShard(id uint32) *Ended {
	for i := range m.Ended {
		if m.Ended[i].ID == id {
			return &m.Ended[i]
		}
	}
	return nil
}

// ParentOf returns the ended shard whose heir is id, or nil if there is none any more.
func (m *Map) ParentOf(id uint32) *Ended {
	for i := range m.Ended {
		if e := &m.Ended[i]; id == e.Heir || id == e.Heir+1 {
			return e
		}
	}
	return nil
}

// SplitSlots returns the slots at which s can be split, the first and the last of them. ok is false if
// there is none.
func (s *Shard) SplitSlots() (first, last uint16, ok bool) {
	next := kv.NextSection(int(s.First))
	first, last = uint16(next), s.Last-s.Last%kv.SectionSlots
	return first, last, next <= int(s.Last)
}

// checkCut returns an error if s cannot be split before slot at.
func (s *Shard) checkCut(at uint16) error {
	first, last, ok := s.SplitSlots()
	switch {
	case !ok:
		return fmt.Errorf("shard %d has only the slots %d to %d, which stay together", s.ID, s.First, s.Last)
	case at < first || at > last || at%kv.SectionSlots != 0:
		return fmt.Errorf("shard %d can be split at each multiple of %d from %d to %d, not at %d", s.ID, kv.SectionSlots, first, last, at)
	}
	return nil
}

// checkSplits returns the first invalid ID, cut or ended shard as an error, or nil.
func (m *Map) checkSplits() error {
	next := m.NextID()
	if next > MaxShardID+1 {
		return fmt.Errorf("the next shard would be %d; the greatest is %d", next, MaxShardID)
	}
	seen := make(map[uint32]bool, len(m.Shards)+len(m.Ended))
	once := func(id uint32) error {
		if id == MetaShard || id >= next || seen[id] {
			return fmt.Errorf("shard %d is listed twice, or not below the next ID %d", id, next)
		}
		seen[id] = true
		return nil
	}
	for i := range m.Shards {
		s := &m.Shards[i]
		if err := once(s.ID); err != nil {
			return err
		}
		if (s.Cut == 0) != (s.Heir == 0) || s.Heir+1 >= next && s.Heir != 0 {
			return fmt.Errorf("shard %d is to be cut at %d, with the heir %d", s.ID, s.Cut, s.Heir)
		}
		if s.Cut != 0 {
			if err := s.checkCut(s.Cut); err != nil {
				return err
			}
		}
	}
	for i := range m.Ended {
		e := &m.Ended[i]
		if err := once(e.ID); err != nil {
			return err
		}
		if e.Heir <= e.ID || e.Heir+1 >= next {
			return fmt.Errorf("shard %d has the heir %d", e.ID, e.Heir)
		}
		if err := m.checkNodes("replicas", e.Replicas); err != nil {
			return fmt.Errorf("ended shard %d: %w", e.ID, err)
		}
	}
	return nil
}

// checkNodes returns an error unless ids are nodes that can have the replicas of a shard.
func (m *Map) checkNodes(what string, ids []string) error {
	if len(ids) == 0 || len(ids) > MaxReplicas {
		return fmt.Errorf("%d %s; a shard has 1 to %d", len(ids), what, MaxReplicas)
	}
	for i, id := range ids {
		if m.Node(id) == nil {
			return fmt.Errorf("%s: no node %q", what, id)
		}
		if slices.Contains(ids[:i], id) {
			return fmt.Errorf("%s: node %s is listed twice", what, id)
		}
	}
	return nil
}

// shardSplit runs SHARD.SPLIT. Slot 0 takes the wish back.
func shardSplit(m *Map, args []string) (*Map, error) {
	s, named, err := shardAt(m, args)
	if err != nil {
		return nil, err
	}
	at, err := strconv.ParseUint(args[2], 10, 16)
	if err != nil {
		return refuse("%.40q is not a slot", args[2])
	}
	if s.Cut == uint16(at) {
		return m, nil
	}
	if named != s.Version {
		return stale("shard "+args[0], s.Version, named)
	}
	if at == 0 {
		m = m.next()
		s = m.Shard(s.ID)
		s.Cut, s.Heir, s.Version = 0, 0, m.Version
		return m, nil
	}
	coming := len(m.Shards) + 1
	for i := range m.Shards {
		if m.Shards[i].Cut != 0 {
			coming++
		}
	}
	switch err := s.checkCut(uint16(at)); {
	case err != nil:
		return refuse("%v", err)
	case s.Cut != 0:
		return refuse("shard %d is being split at slot %d", s.ID, s.Cut)
	case !s.Founded:
		return refuse("shard %d has not had a leader yet", s.ID)
	case m.ParentOf(s.ID) != nil:
		return refuse("a replica of shard %d, from which shard %d was split, is not at its end yet", m.ParentOf(s.ID).ID, s.ID)
	case coming > MaxShards:
		return refuse("a cluster has at most %d shards", MaxShards)
	case m.NextID()+1 > MaxShardID:
		return refuse("the IDs of shards are used up")
	}
	m = m.next()
	s = m.Shard(s.ID)
	s.Cut, s.Heir, s.Version = uint16(at), m.NextID(), m.Version
	m.NextShard = s.Heir + 2
	return m, nil
}

// shardEnded runs SHARD.ENDED: the log of a shard has ended, and its heirs take its place.
func shardEnded(m *Map, args []string) (*Map, error) {
	var n [3]uint64
	for i, what := range []string{"shard", "slot", "heir"} {
		var err error
		if n[i], err = strconv.ParseUint(args[i], 10, 32); err != nil {
			return refuse("%s: %.40q is not a number", what, args[i])
		}
	}
	id, at, heir := uint32(n[0]), uint16(n[1]), uint32(n[2])
	old := m.Shard(id)
	switch {
	case old == nil && id < m.NextID():
		return m, nil // done before
	case old == nil:
		return refuse("no shard %d", id)
	case heir <= id || heir+1 >= m.NextID() || m.Shard(heir) != nil:
		return refuse("%d is not the ID of an heir", heir)
	case n[1] >= Slots:
		return refuse("%d is not a slot", n[1])
	}
	if err := old.checkCut(at); err != nil {
		return refuse("%v", err)
	}
	m = m.next()
	voters := slices.Clone(args[3:])
	i := slices.IndexFunc(m.Shards, func(s Shard) bool { return s.ID == id })
	s := m.Shards[i]
	left := Shard{ID: heir, First: s.First, Last: at - 1, Parent: id, Version: m.Version, Founders: voters, Replicas: voters, Pinned: s.Pinned}
	right := Shard{ID: heir + 1, First: at, Last: s.Last, Parent: id, Version: m.Version, Founders: voters, Replicas: voters, Pinned: s.Pinned}
	m.Shards = slices.Replace(m.Shards, i, i+1, left, right)
	m.Ended = append(m.Ended, Ended{ID: id, Heir: heir, Replicas: voters})
	for j := i; j <= i+1; j++ {
		h := &m.Shards[j]
		h.Preferred = s.Preferred
		if j > i || !h.HasReplica(s.Preferred) {
			h.Preferred = leastPreferred(m, h)
		}
		// The first founder calls the first election.
		h.Founders = append([]string{h.Preferred}, slices.DeleteFunc(slices.Clone(voters), func(v string) bool { return v == h.Preferred })...)
		h.Replicas = slices.Clone(h.Founders)
	}
	return m, nil
}

// shardGone runs SHARD.GONE: no replica of an ended shard is needed any more.
func shardGone(m *Map, args []string) (*Map, error) {
	id, err := strconv.ParseUint(args[0], 10, 32)
	if err != nil {
		return refuse("%.40q is not a shard", args[0])
	}
	if m.EndedShard(uint32(id)) == nil {
		return m, nil
	}
	m = m.next()
	m.Ended = slices.DeleteFunc(m.Ended, func(e Ended) bool { return e.ID == uint32(id) })
	return m, nil
}
