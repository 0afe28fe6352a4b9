package health

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"millrace/admin"
	"millrace/node/placement"
)

// takers returns the active nodes without a replica of s. The ready ones can get it now; the others are drained or unreachable.
func takers(s *admin.ShardStatus, nodes []admin.NodeStatus) (ready, absent []string) {
	for i := range nodes {
		switch n := &nodes[i]; {
		case n.State != placement.Active.String() || s.Has(n.ID):
		case n.Alive && !n.Drained:
			ready = append(ready, n.ID)
		default:
			absent = append(absent, n.ID)
		}
	}
	return ready, absent
}

// waitsFor names the shard that keeps a leaver, and what it lacks. A shard that is under way comes first, then
// one that can go next, then one that cannot go. It returns "" if the node has no replica.
func waitsFor(leaver string, nodes []admin.NodeStatus, shards []admin.ShardStatus) string {
	var next, stuck string
	for i := range shards {
		s := &shards[i]
		ready, absent := takers(s, nodes)
		switch {
		case s.ID == placement.MetaShard:
		case s.Leader == "":
			stuck = cmp.Or(stuck, s.Name()+" has no leader")
		case !s.Has(leaver):
		case s.Unsettled != "":
			return s.Name() + " " + s.Unsettled
		case len(ready) == 0 && len(absent) > 0:
			stuck = cmp.Or(stuck, fmt.Sprintf("%s has nowhere to go while node %.8s is drained or unreachable", s.Name(), absent[0]))
		default:
			next = cmp.Or(next, s.Name()+" comes next")
		}
	}
	return cmp.Or(next, stuck)
}

// UnfitHeirs returns why the replicas of a leaver should not go to heir, or "". Without an heir, each replica goes to the node
// with the most room that can take it. It needs a fifth more than its size, for compactions. A disk of unknown size has room.
func UnfitHeirs(st admin.Status, leaver, heir string) string {
	place, free := make(map[string]string), make(map[string]uint64)
	for _, n := range st.Nodes {
		place[n.ID], free[n.ID] = n.Locality, n.DiskBytes-min(n.DiskBytes, n.DiskUsedBytes)
		if n.DiskBytes == 0 {
			free[n.ID] = math.MaxUint64
		}
	}
	if heir != "" && place[heir] != place[leaver] {
		return fmt.Sprintf("node %.8s is in %q, and node %.8s in %q; choose a node in the same place, or add --force", leaver, place[leaver], heir, place[heir])
	}
	for _, s := range slices.SortedFunc(slices.Values(st.Shards), func(a, b admin.ShardStatus) int { return cmp.Compare(b.Bytes, a.Bytes) }) {
		ready, absent := takers(&s, st.Nodes)
		switch {
		case s.ID == placement.MetaShard || !s.Has(leaver) || len(ready)+len(absent) == 0:
			continue
		case heir != "" && !s.Has(heir):
			ready = []string{heir}
		case len(ready) == 0: // the replica waits for one of these
			ready = absent
		}
		to := slices.MaxFunc(ready, func(a, b string) int { return cmp.Compare(free[a], free[b]) })
		need := s.Bytes + s.Bytes/5
		if need > free[to] {
			return fmt.Sprintf("shard %d needs %d MiB, and node %.8s would have only %d MiB for it; make room, or add --force", s.ID, need>>20, to, free[to]>>20)
		}
		free[to] -= need
	}
	return ""
}
