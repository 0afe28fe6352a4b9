package placement

import (
	"fmt"
	"slices"
	"strconv"

	"millrace/internal/protocol/call"
)

// A shard should be split if it is beyond one of these limits. They leave a leader room for a failover, after
// which it may lead twice as many shards.
const (
	// LargeShard is the number of bytes above which it takes too long to copy a shard.
	LargeShard = 32 << 30
	// mostBusy is the time that a leader may spend on one shard, in seconds per second.
	mostBusy = 0.6
	// mostCalls is the number of calls a second.
	mostCalls = 20_000
	// leastHalf is the part of the calls, or of the bytes, that each half must get. Otherwise a split does not help.
	leastHalf = 0.25
	// fullLoad is the number of seconds that must have been measured, so that a short peak splits nothing.
	fullLoad = 290
	// oneSlot is the part of the calls from which on one slot is the cause.
	oneSlot = 0.5
	// shardsForNode is the number of shards for each active node up to which shards are split automatically.
	shardsForNode = 8
)

const (
	// knownLoad is the number of seconds after which a new leader's measurement replaces the one before.
	knownLoad = 60
	// idleShard and idleNode are the busy times, in seconds per second, below which loads do not matter.
	idleShard = 0.01
	idleNode  = 0.05
	// unevenNodes is the part of the mean by which two nodes must differ before a leadership moves from one to the
	// other, and leastNarrowing the part by which that must bring them closer together. One that leaves the order of the
	// two as it is may do less, because many small shards together make a difference.
	unevenNodes, leastNarrowing = 0.3, 0.2
	// fullDiskPercent is how full a disk is when a replica leaves it, and roomyDiskPercent how full another one may be with it.
	fullDiskPercent, roomyDiskPercent = 85, 75
	// relievedDiskPercent is how full the disk should be after the move. It is well below fullDiskPercent, because the next
	// move comes only after staysFor, and a replica without data would otherwise be enough for a disk that has just become full.
	relievedDiskPercent = 80
)

// Disk is the disk of a node, in bytes.
type Disk struct{ Used, Total uint64 }

// above reports whether d, as far as it is known, is fuller than percent with more bytes.
func (d Disk) above(percent uint64, more int64) bool {
	return d.Total > 0 && d.Used+uint64(more) >= d.Total/100*percent
}

// TooBusy returns why a shard has too many calls, or "".
func TooBusy(l *call.Load) string {
	switch {
	case l.Seconds < fullLoad:
	case l.Busy > mostBusy:
		return fmt.Sprintf("keeps its leader busy for %.0f %% of the time", 100*l.Busy)
	case l.Calls > mostCalls:
		return fmt.Sprintf("has %s calls/s", thousands(uint64(l.Calls)))
	}
	return ""
}

// HotSlot returns which slot makes a shard too busy, if most of its calls are for this one, so that a split would
// not help. Otherwise it returns "".
func HotSlot(l *call.Load) string {
	if TooBusy(l) == "" || l.Middle.Least >= leastHalf || l.HotShare < oneSlot {
		return ""
	}
	return fmt.Sprintf("slot %d has %.0f %% of %s calls/s: one stream or one {tag}", l.HotSlot, 100*l.HotShare, thousands(uint64(l.Calls)))
}

// thousands returns a number with commas, such as 41,000.
func thousands(n uint64) string {
	if n < 1000 {
		return strconv.FormatUint(n, 10)
	}
	return fmt.Sprintf("%s,%03d", thousands(n/1000), n%1000)
}

// SplitAdvice returns the slot at which a shard with the status st should be split, and why. why is "" if it
// should not, or if that would not help.
func (m *Map) SplitAdvice(s *Shard, st *ShardStatus) (at uint16, why string) {
	busy := TooBusy(&st.Load)
	switch {
	case s.Cut != 0 || !s.Founded || m.ParentOf(s.ID) != nil || len(m.Shards) >= MaxShards:
	case st.Bytes > LargeShard && st.Middle.Least >= leastHalf:
		at, why = st.Middle.Slot, fmt.Sprintf("has %d GiB, which a new replica has to copy", st.Bytes>>30)
	case busy != "" && st.Load.Middle.Least >= leastHalf:
		at, why = st.Load.Middle.Slot, busy
	}
	if why != "" && s.checkCut(at) != nil {
		return 0, ""
	}
	return at, why
}

// autoSplit splits a shard that is too large or too busy, if the setting says so: one shard at a time, and
// only while the cluster has few shards for its nodes.
func (p *planner) autoSplit(s *Shard, st *ShardStatus) bool {
	most := min(shardsForNode*len(p.nodes), MaxShards)
	busy := p.splitting || p.w.SplitLately || slices.ContainsFunc(p.m.Shards, func(o Shard) bool { return o.Cut != 0 })
	if p.m.Settings.AutoSplit != SplitOn || busy || len(p.m.Shards) >= most || !p.m.isSettled(s, st) {
		return false
	}
	at, why := p.m.SplitAdvice(s, st)
	if why == "" {
		return false
	}
	p.splitting = true
	p.propose(s.ID, "the shard "+why, "SHARD.SPLIT", strconv.FormatUint(uint64(s.ID), 10), strconv.FormatUint(s.Version, 10), strconv.Itoa(int(at)))
	return true
}

// busyOf returns the time that the leader of a shard spends on it, in seconds per second, or 0 if it is not known.
func (p *planner) busyOf(s *Shard) float64 {
	v, ok := p.w.Shards[s.ID]
	if !ok || v.Status.Load.Seconds < knownLoad {
		return 0
	}
	return v.Status.Load.Busy
}

// evenBusy returns the next leadership to hand over because its node is busier than another one, or two that are
// exchanged. It waits until the load of every shard is known. Each handover brings two nodes closer together, so that they come to an end.
func (p *planner) evenBusy() []move {
	total, nodes := 0.0, 0.0
	for i := range p.m.Shards {
		if v, ok := p.w.Shards[p.m.Shards[i].ID]; !ok || v.Status.Load.Seconds < knownLoad {
			return nil
		}
		total += p.busyOf(&p.m.Shards[i])
	}
	for _, id := range p.nodes {
		shares := p.m.atHome(id) || p.preferred[id] > 0 // nodes that are kept idle would lower the mean
		if p.mayLead(id) && p.w.Alive[id] && shares {
			nodes++
		}
	}
	if total < idleNode*nodes {
		return nil
	}
	const why = "its node is busier than another one"
	var best []move
	mean, most := total/nodes, 0.0
	consider := func(busy, diff float64, moves ...move) {
		gain := 2 * min(busy, diff-busy)
		small := len(moves) == 1 && busy > idleShard && 2*busy <= diff
		if gain > most && (small || gain > leastNarrowing*mean) {
			best, most = moves, gain
		}
	}
	each := func(f func(s *Shard, to string, diff float64)) {
		for i := range p.m.Shards {
			s := &p.m.Shards[i]
			for _, to := range s.Replicas {
				if diff := p.busy[s.Preferred] - p.busy[to]; diff > unevenNodes*mean && p.mayHandOver(s, to) {
					f(s, to, diff)
				}
			}
		}
	}
	each(func(s *Shard, to string, diff float64) { consider(p.busyOf(s), diff, move{s, s.Preferred, to, why}) })
	if best != nil {
		return best
	}
	each(func(s *Shard, to string, diff float64) {
		for j := range p.m.Shards {
			if back := &p.m.Shards[j]; back.Preferred == to && p.mayHandOver(back, s.Preferred) {
				consider(p.busyOf(s)-p.busyOf(back), diff, move{s, s.Preferred, to, why}, move{back, to, s.Preferred, why})
			}
		}
	})
	return best
}

// mayHandOver reports whether the leadership of a shard may go to node to because of the load.
func (p *planner) mayHandOver(s *Shard, to string) bool {
	v := p.status(s.ID)
	return v != nil && !s.Pinned && !v.Stays && s.Preferred != "" && s.Preferred != to && s.HasReplica(to) &&
		!slices.Contains(v.Left, to) && p.w.Alive[to] && p.mayPrefer(v, to) && !p.leavesHome(s.Preferred, to)
}

// handOver plans the handover of the leadership of s, if there is one.
func (p *planner) handOver(s *Shard) bool {
	for _, m := range p.handovers {
		if m.shard == s {
			p.prefer(s, m.to, m.why)
			p.steps[len(p.steps)-1].Left = m.from
			return true
		}
	}
	return false
}

// mayEvenOut reports whether the leadership of s may go to node to so that the nodes lead equally many shards. That must
// not make to the busier node. While the cluster works and the load of s is not known, s stays.
func (p *planner) mayEvenOut(s *Shard, v *ShardView, to string) bool {
	if b := p.m.Settings.Balance; b != BalanceLoad {
		return b == BalanceCounts
	}
	if len(p.handovers) > 0 || slices.Contains(v.Left, to) {
		return false
	}
	busy := p.busyOf(s)
	if v.Status.Load.Seconds < knownLoad {
		for _, b := range p.busy {
			if b > idleNode {
				return false
			}
		}
	}
	return busy < idleShard || p.busy[to]+busy <= p.busy[s.Preferred]
}

const fullDisk = "the disk of its node is nearly full"

// relieveDisk moves a replica from a node with a full disk to one with room: the smallest that is enough, or else the largest.
func (p *planner) relieveDisk() []move {
	if p.w.DisksChange {
		return nil
	}
	var best []move
	var rank [3]int64 // of the best move; less is better
	for i := range p.m.Shards {
		s := &p.m.Shards[i]
		if !p.movable(s) {
			continue
		}
		for _, from := range s.Replicas {
			d := p.w.Disks[from]
			if !d.above(fullDiskPercent, 0) || p.size(s) == 0 {
				continue
			}
			excess := int64(d.Used - d.Total/100*relievedDiskPercent)
			for _, to := range p.nodes {
				if !p.mayGet(s, to) || p.w.Disks[to].Total == 0 || !p.hasRoom(s, to) || p.displaces(s, from, to) {
					continue
				}
				r := [3]int64{0, p.size(s), p.bytes[to]}
				if p.size(s) < excess {
					r[0], r[1] = 1, -p.size(s)
				}
				if best == nil || slices.Compare(r[:], rank[:]) < 0 {
					best, rank = []move{{s, from, to, fullDisk}}, r
				}
			}
		}
	}
	return best
}

// hasRoom reports whether the disk of node id, as far as it is known, has room for a replica of s.
func (p *planner) hasRoom(s *Shard, id string) bool {
	return !p.w.Disks[id].above(roomyDiskPercent, p.size(s))
}

// crowds reports whether a replica of s would fill the disk of node to, so that it would have to leave again. It does not count if the disk
// of node from is full, too: nodes on one machine may share a disk.
func (p *planner) crowds(s *Shard, from, to string) bool {
	return p.w.Disks[to].above(fullDiskPercent, p.size(s)) && !p.w.Disks[from].above(fullDiskPercent, 0)
}
