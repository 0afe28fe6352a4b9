package admin

import (
	"fmt"
	"slices"
	"time"

	"millrace/internal/protocol/call"
)

// Status is one node's view of the whole cluster. /status answers it, and `millrace
// status` prints it.
type Status struct {
	NodeID    string         `json:"node_id"`
	ClusterID string         `json:"cluster_id"` // empty until the node is in a cluster
	Version   string         `json:"version"`
	Healthy   bool           `json:"healthy"`  // no problem is more than a notice
	Problems  []Problem      `json:"problems"` // the most urgent first
	Nodes     []NodeStatus   `json:"nodes"`
	Shards    []ShardStatus  `json:"shards"`            // the meta group is shard 0
	Archive   *ArchiveStatus `json:"archive,omitempty"` // nil unless an archive has reported to this node
	// LeaderLocality is the setting of that name; empty if it is off.
	LeaderLocality string `json:"leader_locality,omitempty"`
}

// ArchiveStatus tells how far `millrace backup archive` has come.
type ArchiveStatus struct {
	UntilMS int64 `json:"until_ms"` // the newest moment that can be restored, since the Unix epoch
	LagMS   int64 `json:"lag_ms"`   // the age of that moment
	Behind  bool  `json:"behind"`   // the archive has missed its last segments
}

// Lag returns LagMS in whole seconds.
func (a *ArchiveStatus) Lag() time.Duration { return time.Duration(a.LagMS/1000) * time.Second }

// NodeStatus is one node of the map.
type NodeStatus struct {
	ID         string `json:"id"`
	ClientAddr string `json:"client_addr"` // empty if clients need TLS
	// ClientTLSAddr is the address for clients with TLS.
	ClientTLSAddr string `json:"client_tls_addr,omitempty"`
	PeerAddr      string `json:"peer_addr"`
	HTTPAddr      string `json:"http_addr,omitempty"`
	State         string `json:"state"` // active, leaving or dead; see placement.NodeState
	Locality      string `json:"locality,omitempty"`
	Drained       bool   `json:"drained,omitempty"`
	Release       string `json:"release"`  // its version of Millrace
	Alive         bool   `json:"alive"`    // whether gossip reaches the node: a hint
	Leads         int    `json:"leads"`    // number of shards led by the node, without the meta group
	Replicas      int    `json:"replicas"` // number of shards with a replica on the node, without the meta group
	Bytes         uint64 `json:"bytes"`    // about the size of these replicas
	// DiskBytes is the size of the node's disk, and DiskUsedBytes about the part that is taken. Both are 0
	// while gossip does not reach the node.
	DiskBytes     uint64 `json:"disk_bytes"`
	DiskUsedBytes uint64 `json:"disk_used_bytes"`
	// WaitsFor names the shard that keeps a leaving or dead node, and what it lacks.
	WaitsFor string `json:"waits_for,omitempty"`
	// MetaVoter says that the node has a vote in the meta group, or may have one: no leader answers there.
	MetaVoter bool `json:"meta_voter"`
	// DiskLow says that gossip reports a nearly full disk. It is false for the node that answers.
	DiskLow bool `json:"disk_low,omitempty"`
	// Unfit says why the node should not lead, such as slow-disk or drained. It is empty if the node is fit or does not answer.
	Unfit string `json:"unfit,omitempty"`
}

// ShardStatus is one shard in the view of its leader.
type ShardStatus struct {
	ID        uint32          `json:"id"`
	FirstSlot int             `json:"first_slot"`
	LastSlot  int             `json:"last_slot"`
	Leader    string          `json:"leader"` // node ID; empty if no leader answers
	Preferred string          `json:"preferred,omitempty"`
	Term      uint64          `json:"term"`
	Commit    uint64          `json:"commit"`
	Bytes     uint64          `json:"bytes"`         // about the size of the leader's replica on its disk
	Cut       int             `json:"cut,omitempty"` // the slot at which the shard is about to be split
	Pinned    bool            `json:"pinned,omitempty"`
	Unsettled string          `json:"unsettled,omitempty"` // what it lacks until its replicas are those of the map
	Load      call.Load       `json:"load"`                // of its leader
	Replicas  []ReplicaStatus `json:"replicas"`
	// Middle is the place where a split divides the bytes best. Only large shards have it.
	Middle call.Middle `json:"middle,omitzero"`
	// OpenIntents counts the transactions and the changes of partitioned streams that this shard has committed and
	// that other shards have yet to finish. OldestIntentMS is the age of the oldest.
	OpenIntents    int   `json:"open_intents,omitempty"`
	OldestIntentMS int64 `json:"oldest_intent_ms,omitempty"`
	// AheadMS is how far the shard's time is ahead of the clocks. Its timers stand still for so long.
	AheadMS int64 `json:"ahead_ms,omitempty"`
	// Stalls has a sentence for each call that exceeds its budget again and again.
	Stalls []string `json:"stalls,omitempty"`
}

// ReplicaStatus is one replica of a shard.
type ReplicaStatus struct {
	Node    string `json:"node"`
	Voter   bool   `json:"voter"`
	Reached bool   `json:"reached"` // whether it answered; if not, Applied and Lag are zero
	Applied uint64 `json:"applied"` // applied index
	Lag     uint64 `json:"lag"`     // number of committed records that it has not applied yet
	// LagBytes is about the size of these records, judged by the mean size of those in the leader's log.
	LagBytes uint64 `json:"lag_bytes,omitempty"`
	// Halted says that the replica does nothing any more. It then counts as not reached.
	Halted bool `json:"halted,omitempty"`
	// DiffersAt is the index of a record after which the replica had other data than the leader, or 0.
	DiffersAt uint64 `json:"differs_at,omitempty"`
	// Snapshot tells how far the leader is with a snapshot for this replica; nil if it sends none.
	Snapshot *call.SnapshotProgress `json:"snapshot,omitempty"`
	// Setback tells how often the replica was copied without catching up, and why its node refuses data.
	Setback call.Setback `json:"setback,omitzero"`
}

// Needed returns what the cluster would lose if a node that leaves were stopped now, or "".
func (ns *NodeStatus) Needed() string {
	switch {
	case ns.Replicas > 0:
		return fmt.Sprintf("still has %d replicas", ns.Replicas)
	case ns.MetaVoter:
		return "still votes on the cluster map"
	}
	return ""
}

// HealthyLag is the greatest Lag of a voter in a healthy cluster. A voter that is further
// behind cannot stand in for another one: if a node stops now, its shard may be without a
// majority until this voter has caught up.
const HealthyLag = 1024

// healthyLagBytes is the greatest LagBytes of such a voter.
const healthyLagBytes = 128 << 20

// Healthy reports whether a replica answers and, if it votes, has caught up.
func (r *ReplicaStatus) Healthy() bool {
	near := r.Lag <= HealthyLag && r.LagBytes <= healthyLagBytes
	unhindered := r.Snapshot == nil && r.Setback.Refusal == "" && r.Setback.Copies <= 1
	return r.Reached && (!r.Voter || near && unhindered)
}

// Survives reports whether a majority of the shard's voters is healthy without node id.
func (s *ShardStatus) Survives(id string) bool {
	voters, healthy := 0, 0
	for i := range s.Replicas {
		if r := &s.Replicas[i]; r.Voter {
			voters++
			if r.Node != id && r.Healthy() {
				healthy++
			}
		}
	}
	return healthy > voters/2
}

// Has reports whether node id is a member of the shard.
func (s *ShardStatus) Has(id string) bool {
	return slices.ContainsFunc(s.Replicas, func(r ReplicaStatus) bool { return r.Node == id })
}

// Name returns the words for the shard in a sentence.
func (s *ShardStatus) Name() string {
	if s.ID == 0 {
		return "the cluster map"
	}
	return fmt.Sprintf("shard %d", s.ID)
}
