package fitness

import (
	"slices"
	"time"
)

// A Report is a node's account of itself. It travels as JSON, so later releases may add fields.
type Report struct {
	Node   string `json:"node"`
	Reason Reason `json:"reason,omitempty"`
	// Sync is the recent time of a small sync of the Raft log; zero before the first one.
	Sync time.Duration `json:"sync_ns,omitempty"`
	// Down has the nodes to which a link is down at this moment, however briefly.
	Down []string `json:"down,omitempty"`
	// Suspects has the nodes to which a link has been down for a while, or flaps. Such a node may simply have died.
	Suspects []string `json:"suspects,omitempty"`
	// Faults has the suspects that suspect this node too, each with BrokenLink or FlappingLink. Both ends run, so the link is at fault.
	Faults map[string]Reason `json:"faults,omitempty"`
	// Queues has the time that pings wait in the queue of each working link, by node.
	Queues map[string]time.Duration `json:"queues_ns,omitempty"`
	// Jams has the longest recent wait of one ping on each link that carried other bytes meanwhile, by node.
	Jams map[string]time.Duration `json:"jams_ns,omitempty"`
	// Full has the nodes to which a link is so jammed at present that commands wait for seconds.
	Full []string `json:"full,omitempty"`
	// Bottleneck says that the node's links were lately congested while those between other nodes were not.
	Bottleneck bool `json:"bottleneck,omitempty"`
	// Outages has the shards for which the commands of its clients wait in vain.
	Outages []uint32 `json:"outages,omitempty"`
}

// Reports are the reports of several nodes, by their IDs.
type Reports map[string]Report

// linked reports whether neither of two nodes has a complaint about the other.
func (rs Reports) linked(a, b string) bool {
	complains := func(r Report, of string) bool { return slices.Contains(r.Down, of) || r.Faults[of] != Fit }
	return !complains(rs[a], b) && !complains(rs[b], a)
}

// CanElect reports whether one of nodes reaches a majority of a shard's voters among nodes, itself included.
func (rs Reports) CanElect(nodes []string, voters int) bool {
	return slices.ContainsFunc(nodes, func(candidate string) bool {
		votes := 0
		for _, voter := range nodes {
			if rs.linked(candidate, voter) {
				votes++
			}
		}
		return votes > voters/2
	})
}
