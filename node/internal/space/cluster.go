package space

import (
	"context"
	"math"
	"slices"
	"time"

	"millrace/internal/base/tick"
	"millrace/node/internal/gossip"
	"millrace/node/placement"
	"millrace/router/room"
)

// FullShard returns the stage that the disks of most replicas of a shard have reached.
func (s *Disk) FullShard(id uint32) room.Stage {
	if full := s.full.Load(); full != nil {
		return (*full)[id]
	}
	return room.Enough
}

// diskAway takes the place of the stage of a node that does not answer.
const diskAway = room.Exhausted + 1

// fullShards returns the shards of m for which disks that are nearly full leave no majority of replicas with room.
// The stage of a shard is the last one that no majority stays below.
func fullShards(m *placement.Map, stageOf func(node string) room.Stage) map[uint32]room.Stage {
	out := make(map[uint32]room.Stage)
	for i := range m.Shards {
		var n [diskAway + 1]int
		for _, node := range m.Shards[i].Replicas {
			n[stageOf(node)]++
		}
		all, below := len(m.Shards[i].Replicas), 0
		for stage := room.Low; stage <= room.Exhausted; stage++ {
			below += n[stage-1]
			if reached := below+n[diskAway] < all; reached && 2*below <= all {
				out[m.Shards[i].ID] = stage
			}
		}
	}
	return out
}

// stageOf returns the stage of a disk, from the flags that check sets and gossip spreads.
func stageOf(low, scarce, exhausted bool) room.Stage {
	switch {
	case exhausted:
		return room.Exhausted
	case scarce:
		return room.Scarce
	case low:
		return room.Low
	}
	return room.Enough
}

// Stage returns the stage of this node's disk.
func (s *Disk) Stage() room.Stage { return stageOf(s.low.Load(), s.scarce.Load(), s.exhausted.Load()) }

// Lacking reports whether the disk is nearly full, or those of most replicas of a shard.
func (s *Disk) Lacking(shard uint32) bool { return s.low.Load() || s.FullShard(shard) != room.Enough }

// ShortFor reports whether the disk of any replica of a shard is short of room.
func (s *Disk) ShortFor(shard uint32) bool {
	shorts := s.shorts.Load()
	return s.short.Load() || shorts != nil && (*shorts)[shard]
}

// shortShards returns the shards of m with a replica on a node that is short of room. One is enough, because the
// shard would otherwise lose that replica to streams that belong in the bucket.
func shortShards(m *placement.Map, short func(node string) bool) map[uint32]bool {
	out := make(map[uint32]bool)
	for i := range m.Shards {
		if slices.ContainsFunc(m.Shards[i].Replicas, short) {
			out[m.Shards[i].ID] = true
		}
	}
	return out
}

// Cluster is the view of the cluster that a disk needs, because the room of other replicas counts too.
type Cluster struct {
	Self     string // this node's ID
	Table    func() *placement.Table
	Gossip   *gossip.Gossip
	Announce func() // spreads what Describe says now
}

// JoinCluster must be called once gossip runs, and before Watch.
func (s *Disk) JoinCluster(c Cluster) { s.cluster = c }

// Describe fills in the facts about this disk that gossip spreads.
func (s *Disk) Describe(m *gossip.Meta) {
	m.Short, m.Full, m.Scarce = s.short.Load(), s.low.Load(), s.scarce.Load()
	takes := s.Ledger.Takes()
	m.Exhausted, m.TakenZero, m.TakenNumbered = s.exhausted.Load(), takes.Zero, takes.Numbered
	if d := s.Usage(); d.Total > 0 {
		m.DiskMiB, m.DiskUsed = uint32(min(d.Total>>20, math.MaxUint32)), uint8(100*(d.Used>>20)/max(d.Total>>20, 1))
	}
}

// diskStage returns the stage of the disk of a node, or diskAway.
func (s *Disk) diskStage(node string) room.Stage {
	if node == s.cluster.Self {
		return s.Stage()
	}
	if member, ok := s.cluster.Gossip.Lookup(node); ok && member.Alive {
		return stageOf(member.Meta.Full, member.Meta.Scarce, member.Meta.Exhausted)
	}
	return diskAway
}

// Watch checks the free space until ctx ends.
func (s *Disk) Watch(ctx context.Context) error {
	held := false
	for {
		changed, err := s.Check(time.Now())
		low := s.low.Load()
		switch {
		case err != nil:
			s.Log.Warn("the free space of the disk cannot be read", "error", err)
		case changed && low:
			s.Log.Error("the disk is nearly full: commands that need room are refused", "free_bytes", s.free.Load())
		case changed:
			s.Log.Info("there is room on the disk again", "free_bytes", s.free.Load())
		}
		s.cluster.Announce() // sends nothing if all is as before
		fullest, takes := uint8(0), room.Takes{}
		for _, m := range s.cluster.Gossip.Members() { // this node is one of them
			if m.Alive {
				fullest = max(fullest, m.Meta.DiskUsed)
				takes = room.Takes{Zero: takes.Zero || m.Meta.TakenZero, Numbered: takes.Numbered || m.Meta.TakenNumbered}
			}
		}
		s.Ledger.SetElsewhere(takes)
		s.fullest.Store(int64(fullest))
		if m := s.cluster.Table().Map(); m.ClusterID != "" {
			s.full.Store(new(fullShards(m, s.diskStage)))
			s.shorts.Store(new(shortShards(m, func(node string) bool {
				member, ok := s.cluster.Gossip.Lookup(node)
				return node != s.cluster.Self && ok && member.Alive && member.Meta.Short
			})))
		}
		switch {
		case !low:
			held = false
		case !held && s.held.Swap(false):
			held = true
			s.Log.Error("replicas on this node do not catch up: " + errLastRoom.Error())
		}
		if !tick.Sleep(ctx, tick.Until(Interval)) {
			return nil
		}
	}
}
