package placement

import "slices"

// leastGain is the least number of bytes by which a move must bring two nodes closer together. It is worth
// the copy of a shard only if it is also a fifth of the bytes of an average node.
const leastGain = 1 << 30

// move takes a replica of a shard from a node to another.
type move struct {
	shard    *Shard
	from, to string
	why      string
}

const evenly = "replicas are being spread evenly over the nodes"

// even returns the next moves that spread the replicas: those of a shard over the places of the nodes, and
// then all of them over the nodes, by their number first and then by their bytes. With 12 replicas on nodes a, b, c and a new node d, three moves lead from 4, 4, 4, 0 to
// 3, 3, 3, 3. Each move makes a difference smaller, so the moves come to an end. Moves wait for each other,
// because each copies all data of a shard.
func (p *planner) even() []move {
	if p.moving || p.m.Settings.MovesPaused {
		return nil
	}
	rules := []func() []move{p.spread, p.relieveDisk}
	if p.m.Settings.Balance != BalanceOff {
		rules = append(rules, p.evenCounts)
	}
	if p.m.Settings.Balance == BalanceLoad {
		rules = append(rules, p.evenBytes)
	}
	for _, rule := range rules {
		if m := rule(); m != nil {
			return m
		}
	}
	return nil
}

// size returns about how many bytes a replica of the shard takes.
func (p *planner) size(s *Shard) int64 { return int64(p.w.Shards[s.ID].Status.Bytes) }

// movable reports whether the shard may move to spread replicas: it is not pinned, and all its replicas are healthy.
func (p *planner) movable(s *Shard) bool {
	v := p.status(s.ID)
	return v != nil && !s.Pinned && !slices.ContainsFunc(v.Status.Servers, func(o Server) bool { return !v.Status.caughtUp(&o, PromoteWithin) })
}

// evenCounts moves a replica from a node to another that has at least two fewer: between the most different
// nodes, and the one after which they have the most similar numbers of bytes.
func (p *planner) evenCounts() []move {
	var best []move
	var rank [3]int64 // of the best move; less is better
	emptiest := slices.Clone(p.nodes)
	slices.SortStableFunc(emptiest, func(a, b string) int { return p.replicas[a] - p.replicas[b] })
	for i := range p.m.Shards {
		s := &p.m.Shards[i]
		if !p.movable(s) {
			continue
		}
		for _, from := range s.Replicas {
			for _, to := range emptiest {
				fewer := p.replicas[from] - p.replicas[to]
				if fewer < 2 || -int64(fewer) > rank[0] {
					break
				}
				if !p.mayGet(s, to) || p.crowds(s, from, to) || p.displaces(s, from, to) {
					continue
				}
				diff := p.bytes[from] - p.bytes[to] - 2*p.size(s)
				r := [3]int64{-int64(fewer), max(diff, -diff), 0}
				if from == s.Preferred {
					r[2] = 1 // rather a replica that does not lead
				}
				if best == nil || slices.Compare(r[:], rank[:]) < 0 {
					best, rank = []move{{s, from, to, evenly}}, r
				}
			}
		}
	}
	return best
}

// mayGet reports whether the shard can get a replica on node id now.
func (p *planner) mayGet(s *Shard, id string) bool {
	return p.w.Alive[id] && p.mayLead(id) && !s.HasReplica(id)
}

// evenBytes moves a replica from the node with the most bytes to the one with the fewest. If the other node
// would then have more replicas, a smaller replica goes back in exchange.
func (p *planner) evenBytes() []move {
	heavy, light, total, nodes := "", "", int64(0), int64(0)
	for _, id := range p.nodes {
		if !p.w.Alive[id] || !p.mayLead(id) {
			continue
		}
		if heavy == "" || p.bytes[id] > p.bytes[heavy] {
			heavy = id
		}
		if light == "" || p.bytes[id] < p.bytes[light] {
			light = id
		}
		total, nodes = total+p.bytes[id], nodes+1
	}
	if nodes == 0 {
		return nil
	}
	diff, least := p.bytes[heavy]-p.bytes[light], max(leastGain, total/nodes/5)
	var best []move
	consider := func(bytes int64, moves ...move) { // bytes go from heavy to light
		if gain := 2 * min(bytes, diff-bytes); gain >= least {
			best, least = moves, gain+1
		}
	}
	for i := range p.m.Shards {
		s := &p.m.Shards[i]
		if !s.HasReplica(heavy) || s.HasReplica(light) || !p.movable(s) || p.crowds(s, heavy, light) || p.displaces(s, heavy, light) {
			continue
		}
		if p.replicas[heavy] > p.replicas[light] {
			consider(p.size(s), move{s, heavy, light, evenly})
		}
		for j := range p.m.Shards {
			if back := &p.m.Shards[j]; back.HasReplica(light) && !back.HasReplica(heavy) && p.movable(back) && !p.displaces(back, light, heavy) {
				consider(p.size(s)-p.size(back), move{s, heavy, light, evenly}, move{back, light, heavy, evenly})
			}
		}
	}
	return best
}

// take plans the move of a replica of s, if moves have one.
func (p *planner) take(s *Shard, moves []move) bool {
	for _, m := range moves {
		if m.shard == s {
			ids := slices.Clone(s.Replicas)
			ids[slices.Index(ids, m.from)] = m.to
			p.setReplicas(s, ids, m.why)
			if m.why == fullDisk {
				p.steps[len(p.steps)-1].Left = m.from
			}
			return true
		}
	}
	return false
}
