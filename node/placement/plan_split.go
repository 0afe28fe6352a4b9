package placement

import (
	"slices"
	"strconv"
)

// End says that the log of a shard has ended, because the shard was split.
type End struct {
	Index uint64 // of the last record
	At    uint16 // the first slot of the right heir
	Heir  uint32 // the ID of the left heir
}

// argv returns the command that puts the heirs of a shard into the map. voters are those at its end.
func (e *End) argv(shard uint32, voters []string) []string {
	return append([]string{
		"SHARD.ENDED", strconv.FormatUint(uint64(shard), 10), strconv.FormatUint(uint64(e.At), 10), strconv.FormatUint(uint64(e.Heir), 10),
	}, voters...)
}

// voterIDs returns the voters of the configuration.
func (s *ShardStatus) voterIDs() []string {
	var ids []string
	for i := range s.Servers {
		if s.Servers[i].Voter {
			ids = append(ids, s.Servers[i].ID)
		}
	}
	return ids
}

// succeed puts the heirs of a shard whose log has ended into the map. The controller that split it may
// have stopped before it could do so.
func (p *planner) succeed(s *Shard, st *ShardStatus) bool {
	if st.End == nil {
		return false
	}
	p.propose(s.ID, "the shard was split", st.End.argv(s.ID, st.voterIDs())...)
	return true
}

// split ends the log of a shard that is to be split. All replicas of the map must be members that are
// nearly caught up, because a replica that misses the end for long gets both heirs as snapshots.
func (p *planner) split(s *Shard, st *ShardStatus) bool {
	if s.Cut == 0 {
		return false
	}
	behind := slices.ContainsFunc(st.Servers, func(o Server) bool { return !st.caughtUp(&o, TransferWithin) })
	if !p.m.isSettled(s, st) || behind || p.splitting {
		return false
	}
	p.splitting = true
	end := End{At: s.Cut, Heir: s.Heir}
	p.steps = append(p.steps, Step{
		Kind: StepSplit, Shard: s.ID, ConfigIndex: st.ConfigIndex, End: end, Argv: end.argv(s.ID, st.voterIDs()),
		Why: "the map wants the shard split",
	})
	return true
}

// planEnded removes a shard that was split once both heirs have had a leader and all its replicas have come
// to the end of the log. It does not wait for nodes that are dead or leave: they wait for this shard to be gone. One that
// comes back removes its replica and gets the heirs as snapshots.
func (p *planner) planEnded(e *Ended) {
	v := p.status(e.ID)
	if v == nil || v.Status.End == nil {
		return
	}
	for _, heir := range []uint32{e.Heir, e.Heir + 1} {
		if s := p.m.Shard(heir); s != nil && !s.Founded {
			return
		}
	}
	for i := range v.Status.Servers {
		if o := &v.Status.Servers[i]; p.active(o.ID) && (!o.Answered || o.Applied < v.Status.End.Index) {
			return
		}
	}
	p.propose(e.ID, "all replicas have come to the end of the log", "SHARD.GONE", strconv.FormatUint(uint64(e.ID), 10))
}
