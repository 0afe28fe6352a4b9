package admin

import (
	"errors"
	"fmt"
)

// ErrUnsafe is wrapped by the refusal of an operation that would lose data or redundancy.
// `millrace` then ends with an exit code of its own.
var ErrUnsafe = errors.New("not safe")

// Cluster is the answer to MILLRACE CLUSTER SHOW: the settings of the cluster, and how far it is with them.
type Cluster struct {
	ID       string `json:"id"`
	Level    uint8  `json:"level"` // the active feature level
	Shards   int    `json:"shards"`
	Replicas int    `json:"replicas"` // desired replicas of each shard
	Nodes    int    `json:"nodes"`    // active nodes; each has at most one replica of a shard
	// Balance says how the nodes are made even: off, counts or load.
	Balance string `json:"balance"`
	// AutoSplit says what happens to shards that are too large or too busy: off, advise or on.
	AutoSplit string `json:"auto_split"`
	// SnapshotRate is the number of bytes a second that each node may send for snapshots.
	SnapshotRate int64 `json:"snapshot_rate"`
	// MovesPaused says that new replicas wait for their copies.
	MovesPaused bool `json:"moves_paused"`
	// WaitsFor names a shard that does not have the desired replicas or leader yet; empty if there is none.
	WaitsFor string `json:"waits_for"`
	// TierGraceMS is how long an object stays in the bucket after its last use; 0 in a cluster without tiered storage.
	TierGraceMS int64 `json:"tier_grace_ms,omitempty"`
}

// LacksNodes returns why the shards cannot get their replicas, or "" if the cluster has enough nodes for them.
func (c *Cluster) LacksNodes() string {
	if c.Nodes >= c.Replicas {
		return ""
	}
	return fmt.Sprintf("%d replicas of each shard need as many active nodes, and the cluster has %d", c.Replicas, c.Nodes)
}
