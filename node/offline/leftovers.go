package offline

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/shard"
)

// A crash can stop a split or the removal of a replica at any step, and the next start finishes it. So a sound
// directory may hold more or less than the replicas of its map:
//
//	the map has        the directory may have
//	the parent         a parent that has ended, and the states of its heirs without logs
//	parent and heirs   a parent that has not ended yet, or heirs without logs
//	only the heirs     what is left of the parent, and heirs without logs
//	any shard          the mark of its removal, and a log without a state

// slotsOf returns the slots of a shard of m. Those of a shard that was split are the slots of its heirs.
func slotsOf(m *placement.Map, id uint32) (first, last uint16, ok bool) {
	if m == nil {
		return 0, 0, false
	}
	left, right := m.Shard(id), m.Shard(id)
	if e := m.EndedShard(id); e != nil {
		left, right = m.Shard(e.Heir), m.Shard(e.Heir+1)
	}
	if left == nil || right == nil {
		return 0, 0, false
	}
	return left.First, right.Last, true
}

// isGone reports whether a shard was split, and m has forgotten it. The next start removes what is left of it.
func isGone(m *placement.Map, id uint32) bool {
	return m != nil && id != placement.MetaShard && id < m.NextID() && m.Shard(id) == nil && m.EndedShard(id) == nil
}

// retiring reports whether the removal of a replica was cut short.
func (o *stoppedNode) retiring(id uint32) bool {
	_, err := os.Stat(filepath.Join(o.dir, fmt.Sprint(datadir.RetirePrefix, id)))
	return err == nil
}

// checkMark returns an error unless the mark of a removal names the shard that is in its own name.
func (o *stoppedNode) checkMark(name string) error {
	b, err := os.ReadFile(filepath.Join(o.dir, name))
	if err != nil {
		return err
	}
	var mark struct {
		Shard uint32 `json:"shard"`
	}
	if json.Unmarshal(b, &mark) != nil || mark.Shard == placement.MetaShard || name != fmt.Sprint(datadir.RetirePrefix, mark.Shard) {
		return fmt.Errorf("%s does not name the replica to remove", name)
	}
	return nil
}

// unbegun returns the heirs that have the state which their parent has left, and neither a record nor a marker.
func (o *stoppedNode) unbegun(m *placement.Map, parts []raftlog.Part) (heirs []*placement.Shard, err error) {
	begun := make(map[uint32]bool)
	for i := range parts {
		_, index := parts[i].End()
		begun[parts[i].Shard] = index > 0
	}
	for i := range m.Shards {
		s := &m.Shards[i]
		if s.Parent == 0 || begun[s.ID] || o.retiring(s.ID) {
			continue
		}
		owner, err := shard.OwnerOf(o.state.DB, s.First)
		if err != nil {
			return nil, err
		}
		applied, err := shard.AppliedOf(o.state.DB, s.First)
		if err != nil {
			return nil, err
		}
		if owner == s.ID && applied == 1 {
			heirs = append(heirs, s)
		}
	}
	return heirs, nil
}

// usedSlots returns the slots in which the directory may have keys.
func (o *stoppedNode) usedSlots(m *placement.Map, parts []raftlog.Part) (map[uint16]bool, error) {
	slots, logged := make(map[uint16]bool), make(map[uint32]bool)
	add := func(first, last uint16) {
		for slot := int(first); slot <= int(last); slot++ {
			slots[uint16(slot)] = true
		}
	}
	for i := range parts {
		id := parts[i].Shard
		if logged[id] = true; id == placement.MetaShard {
			slots[placement.MetaSlot] = true
		} else if first, last, ok := slotsOf(m, id); ok {
			add(first, last)
		}
	}
	heirs, err := o.unbegun(m, parts)
	if err != nil {
		return nil, err
	}
	for _, s := range heirs {
		add(s.First, s.Last)
	}
	// The map does not say where a shard that is gone has ended. Its keys go on at most to the next state.
	left := false
	for i := range m.Shards {
		s := &m.Shards[i]
		owner, err := shard.OwnerOf(o.state.DB, s.First)
		if err != nil {
			return nil, err
		}
		if owner != 0 {
			left = isGone(m, owner) && logged[owner]
		}
		if left {
			add(s.First, s.Last)
		}
	}
	return slots, nil
}
