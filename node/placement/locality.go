package placement

import (
	"fmt"
	"slices"
	"strings"
)

// maxTiers limits the places of a locality.
const maxTiers = 4

// CheckLocality returns an error unless s says where a node runs, from the largest place to the smallest:
// "region=eu,zone=a". It may be empty.
func CheckLocality(s string) error {
	if len(s) > maxAddrBytes {
		return fmt.Errorf("the locality has %d bytes, at most %d are allowed", len(s), maxAddrBytes)
	}
	tiers := tiersOf(s)
	for _, t := range tiers {
		key, value, ok := strings.Cut(t, "=")
		if !ok || key == "" || value == "" || strings.ContainsFunc(t, func(r rune) bool { return r <= ' ' || r >= 0x7f }) {
			return fmt.Errorf("%.80q is not a place like zone=a", t)
		}
	}
	if len(tiers) > maxTiers {
		return fmt.Errorf("the locality has %d places, at most %d are allowed", len(tiers), maxTiers)
	}
	return nil
}

func tiersOf(locality string) []string {
	if locality == "" {
		return nil
	}
	return strings.Split(locality, ",")
}

// closeness returns how near node id is to the nodes of others. 0 means that no place is the same. One node in the same
// zone weighs more than several in the same region.
func (p *planner) closeness(id string, others []string) int {
	n := p.m.Node(id)
	if n == nil || n.Locality == "" {
		return 0
	}
	sum := 0
	for _, o := range others {
		if other := p.m.Node(o); o != id && other != nil {
			sum += 1<<(3*sharedTiers(n.Locality, other.Locality)) - 1
		}
	}
	return sum
}

// sharedTiers returns how many places two localities have in common, counted from the largest.
func sharedTiers(a, b string) (same int) {
	for ; a != ""; same++ {
		var x, y string
		x, a, _ = strings.Cut(a, ",")
		if y, b, _ = strings.Cut(b, ","); x != y {
			break
		}
	}
	return same
}

// closest returns those of ids that are the closest to the others.
func (p *planner) closest(ids []string) []string {
	most := 0
	for _, id := range ids {
		most = max(most, p.closeness(id, ids))
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return p.closeness(id, ids) < most })
}

// spreadVoters gives one more node a vote in the meta group if that node is further away from the voters than one
// of them is. A later plan removes the closest voter. Otherwise the zone whose nodes joined first could keep a majority.
func (p *planner) spreadVoters(v *ShardView, voters []string) {
	for _, id := range p.nodes {
		if slices.Contains(voters, id) || !p.w.Alive[id] || !p.mayLead(id) {
			continue
		}
		with := append(slices.Clone(voters), id)
		if !slices.Contains(p.closest(with), id) && p.addVoter(MetaShard, v, id, "the meta group gets its voters in more places") {
			return
		}
	}
}

// closer reports whether a shard would be less spread over places with a replica at to instead of from.
func (p *planner) closer(s *Shard, from, to string) bool {
	others := without(s.Replicas, from)
	return p.closeness(to, others) > p.closeness(from, others)
}

// without returns the ids other than id.
func without(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(o string) bool { return o == id })
}

// spread moves a replica to a place where the shard has none, or fewer. Each move makes a shard
// less close together, and no move for evenness makes one closer, so the moves come to an end.
func (p *planner) spread() []move {
	for i := range p.m.Shards {
		s := &p.m.Shards[i]
		if !p.movable(s) {
			continue
		}
		for _, from := range s.Replicas {
			others := without(s.Replicas, from)
			if p.closeness(from, others) == 0 {
				continue
			}
			to := p.leastLoaded(s, others)
			if to != "" && !p.crowds(s, from, to) && !p.displaces(s, from, to) && p.closeness(to, others) < p.closeness(from, others) {
				return []move{{s, from, to, "it gets its replicas in more places"}}
			}
		}
	}
	return nil
}

// Crowded reports whether a replica of s would be further away from the others on another active node.
func (m *Map) Crowded(s *Shard) bool {
	p := planner{m: m}
	for _, from := range s.Replicas {
		others := without(s.Replicas, from)
		now := p.closeness(from, others)
		if now > 0 && slices.ContainsFunc(m.Active(), func(to string) bool { return !s.HasReplica(to) && p.closeness(to, others) < now }) {
			return true
		}
	}
	return false
}
