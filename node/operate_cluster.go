package node

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/node/internal/locality"
	"millrace/node/placement"
	"millrace/resp"
)

// Cluster is the answer to MILLRACE CLUSTER: the settings of the cluster, and how far it is with them.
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

// clusterReport is Cluster with the settings that have no exported Go name.
type clusterReport struct {
	Cluster
	FlushDB        bool   `json:"flushdb"`
	LeaderLocality string `json:"leader_locality,omitempty"`
	// LeaderAway names a shard whose leader cannot come to the LeaderLocality now. It is no part of WaitsFor, because other
	// changes must not wait for a place that is down.
	LeaderAway string `json:"leader_away,omitempty"`
}

// LacksNodes returns why the shards cannot get their replicas, or "" if the cluster has enough nodes for them.
func (c *Cluster) LacksNodes() string {
	if c.Nodes >= c.Replicas {
		return ""
	}
	return fmt.Sprintf("%d replicas of each shard need as many active nodes, and the cluster has %d", c.Replicas, c.Nodes)
}

func (o *operator) clusterShow(ctx context.Context, _ []string) resp.Value {
	return operated(o.cluster(ctx))
}

// clusterSet changes a setting of the cluster. The word FEWER accepts that each shard loses replicas.
func (o *operator) clusterSet(ctx context.Context, argv []string) resp.Value {
	fewer := "0"
	if len(argv) > 2 {
		if !strings.EqualFold(argv[2], "fewer") {
			return unexpected(argv[2])
		}
		fewer = "1"
	}
	if replicas, err := strconv.Atoi(argv[1]); err == nil && strings.EqualFold(argv[0], "replicas") && fewer == "0" {
		if why := o.members.maps.Table().Map().FewerReplicas(replicas); why != "" {
			return operated(nil, fmt.Errorf("%w: %s", ErrUnsafe, why))
		}
	}
	name := strings.ToLower(argv[0])
	if err := o.shards.changeMap(ctx, "SETTINGS.SET", name, placement.PlainSetting(name, argv[1]), fewer); err != nil {
		return operated(nil, err)
	}
	return operated(o.cluster(ctx))
}

func (o *operator) cluster(ctx context.Context) (*clusterReport, error) {
	m := o.members.maps.Table().Map()
	if m.ClusterID == "" {
		return nil, errNoCluster
	}
	c := &clusterReport{FlushDB: m.Settings.FlushDB, LeaderLocality: locality.OfLeaders(m.Settings)}
	c.Cluster = Cluster{ID: m.ClusterID, Level: m.Level, Shards: len(m.Shards), Replicas: m.Settings.Replicas, Nodes: len(m.Active()), AutoSplit: m.Settings.AutoSplit.String()}
	c.SnapshotRate, c.MovesPaused, c.Balance = m.Settings.SnapshotRate(), m.Settings.MovesPaused, m.Settings.Balance.String()
	if m.HasTier() {
		c.TierGraceMS = m.Settings.TierGrace().Milliseconds()
	}
	ids := []uint32{placement.MetaShard}
	for i := range m.Shards {
		ids = append(ids, m.Shards[i].ID)
	}
	for i := 0; i < len(ids) && c.WaitsFor == ""; i++ {
		s := admin.ShardStatus{ID: ids[i]}
		st, err := o.shards.placementStatus(ctx, s.ID)
		if why := shardWaits(m, s.ID, &st); err != nil {
			c.WaitsFor = s.Name() + " has no leader that answers"
		} else if why != "" {
			c.WaitsFor = s.Name() + " " + why
		} else if c.LeaderAway == "" && ledOutside(m, s.ID, st.Leader) {
			c.LeaderAway = fmt.Sprintf("%s is led outside %s, because no replica there can lead", s.Name(), c.LeaderLocality)
		}
	}
	if c.WaitsFor == "" && c.Nodes < m.RequiredCopies() {
		c.WaitsFor = c.LacksNodes()
	}
	return c, nil
}
