package node

import (
	"context"
	"fmt"
	"slices"

	"millrace/placement"
	"millrace/shard"
)

// When a shard is split, its replica on this node leaves its slots to two heirs: see shard/end.go. Two shards
// must never write to the same slots of a node. So an heir is opened only once the replica of its parent,
// if this node has one, has come to the end of the log.

// hostEnded opens the replicas of shards that were split, because the other replicas may need their logs. It
// removes what is left of shards that the map does not have any more.
func (h *hosting) hostEnded(ctx context.Context, m *placement.Map) error {
	for i := range m.Ended {
		e := &m.Ended[i]
		s := &placement.Shard{ID: e.ID, First: m.Shard(e.Heir).First, Last: m.Shard(e.Heir + 1).Last, Founded: true}
		onDisk, err := h.onDisk(e.ID)
		r := h.n.replicas.get(e.ID)
		switch {
		case err != nil:
		case r == nil && onDisk:
			err = h.open(s)
		case r != nil && r.Ended() == nil && !slices.Contains(e.Replicas, h.n.id):
			err = h.retire(ctx, s) // it had left this node shortly before the split
		}
		if err != nil {
			return fmt.Errorf("shard %d, which was split: %w", e.ID, err)
		}
	}
	ids, err := h.n.disks.log.Shards()
	if err != nil {
		return err
	}
	for _, id := range ids {
		if id != placement.MetaShard && id < m.NextID() && m.Shard(id) == nil && m.EndedShard(id) == nil {
			if err := h.discard(m, id); err != nil {
				return fmt.Errorf("remove shard %d, which was split: %w", id, err)
			}
		}
	}
	return nil
}

// discard removes what is left of a shard that was split. All its members have come to the end of the log.
// So if this node's replica has not, it had left this node before, and its state is of no use.
func (h *hosting) discard(m *placement.Map, id uint32) error {
	if r := h.n.replicas.get(id); r != nil {
		h.n.replicas.put(id, nil)
		if err := r.Close(); err != nil {
			return err
		}
	}
	if flushed, err := h.flushMap(); !flushed {
		return err
	}
	gone, err := shard.Discard(h.n.disks.log.Store(id))
	if err != nil {
		return err
	}
	for i := range m.Shards {
		s := &m.Shards[i]
		owner, err := shard.OwnerOf(h.n.disks.state.DB, s.First)
		if err != nil {
			return err
		}
		if !gone && owner == id {
			last, err := h.lastUnowned(m, i)
			if err != nil {
				return err
			}
			if err := h.destroy(retirement{id, s.First, last}, func() error { return shard.Destroy(h.config(id, s.First, last, nil)) }); err != nil {
				return err
			}
			gone = true
		}
	}
	if gone {
		h.n.log.Info("the log of a shard that was split is gone", "shard", id)
		return nil
	}
	return h.n.disks.log.Store(id).Remove()
}

// lastUnowned returns the last slot of a former shard that began with shard i of the map. The map does not say
// where the former shard ended. But this node has no replica of the heirs that follow, so the slots go on to the
// next shard that has a replica here. Those of other shards on the way are empty.
func (h *hosting) lastUnowned(m *placement.Map, i int) (uint16, error) {
	last := m.Shards[i].Last
	for _, s := range m.Shards[i+1:] {
		owner, err := shard.OwnerOf(h.n.disks.state.DB, s.First)
		if err != nil || owner != 0 || h.n.replicas.get(s.ID) != nil {
			return last, err
		}
		if onDisk, err := h.onDisk(s.ID); err != nil || onDisk {
			return last, err
		}
		// The parent of a right heir may have its state there.
		if free, err := h.mayOpen(m, &s); err != nil || !free {
			return last, err
		}
		last = s.Last
	}
	return last, nil
}

// mayOpen reports whether no other replica of this node writes to the slots of s.
func (h *hosting) mayOpen(m *placement.Map, s *placement.Shard) (bool, error) {
	parent := m.ParentOf(s.ID)
	if parent == nil {
		return true, nil
	}
	if r := h.n.replicas.get(parent.ID); r != nil {
		return r.Ended() != nil, nil
	}
	onDisk, err := h.onDisk(parent.ID)
	return !onDisk, err
}

// leftBehind reports whether this node has the replica of a shard that the map does not want here: its
// log, or the state that its parent has left.
func (h *hosting) leftBehind(s *placement.Shard) (bool, error) {
	onDisk, err := h.onDisk(s.ID)
	if err != nil || onDisk || s.Parent == 0 {
		return onDisk, err
	}
	owner, err := shard.OwnerOf(h.n.disks.state.DB, s.First)
	return owner == s.ID, err
}

// founders returns the founders with which this node opens a replica, or nil if it must get everything
// from the shard's leader. A replica that begins with the state of its parent can do so at any time, with or
// without a vote.
func (h *hosting) founders(s *placement.Shard) []string {
	if s.Parent != 0 || !s.Founded && slices.Contains(s.Founders, h.n.id) {
		return s.Founders
	}
	return nil
}
