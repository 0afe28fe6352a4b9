package operator

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/node/internal/health"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// clusterReport is Cluster with the settings that have no exported Go name.
type clusterReport struct {
	admin.Cluster
	FlushDB        bool   `json:"flushdb"`
	LeaderLocality string `json:"leader_locality,omitempty"`
	// LeaderAway names a shard whose leader cannot come to the LeaderLocality now. It is no part of WaitsFor, because other
	// changes must not wait for a place that is down.
	LeaderAway string `json:"leader_away,omitempty"`
}

func (o *Service) clusterShow(ctx context.Context, _ []string) resp.Value {
	return subcommand.Reply(o.cluster(ctx))
}

// clusterSet changes a setting of the cluster. The word FEWER accepts that each shard loses replicas.
func (o *Service) clusterSet(ctx context.Context, argv []string) resp.Value {
	fewer := "0"
	if len(argv) > 2 {
		if !strings.EqualFold(argv[2], "fewer") {
			return subcommand.Unexpected(argv[2])
		}
		fewer = "1"
	}
	if replicas, err := strconv.Atoi(argv[1]); err == nil && strings.EqualFold(argv[0], "replicas") && fewer == "0" {
		if why := o.Members.Table().Map().FewerReplicas(replicas); why != "" {
			return subcommand.Reply(nil, fmt.Errorf("%w: %s", admin.ErrUnsafe, why))
		}
	}
	name := strings.ToLower(argv[0])
	if err := o.Shards.ChangeMap(ctx, "SETTINGS.SET", name, placement.PlainSetting(name, argv[1]), fewer); err != nil {
		return subcommand.Reply(nil, err)
	}
	return subcommand.Reply(o.cluster(ctx))
}

func (o *Service) cluster(ctx context.Context) (*clusterReport, error) {
	m := o.Members.Table().Map()
	if m.ClusterID == "" {
		return nil, members.ErrNoCluster
	}
	c := &clusterReport{FlushDB: m.Settings.FlushDB, LeaderLocality: m.Settings.LeaderLocality}
	c.Cluster = admin.Cluster{ID: m.ClusterID, Level: m.Level, Shards: len(m.Shards), Replicas: m.Settings.Replicas, Nodes: len(m.Active()), AutoSplit: m.Settings.AutoSplit.String()}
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
		st, err := o.Shards.PlacementStatus(ctx, s.ID)
		if why := health.ShardWaits(m, s.ID, &st); err != nil {
			c.WaitsFor = s.Name() + " has no leader that answers"
		} else if why != "" {
			c.WaitsFor = s.Name() + " " + why
		} else if c.LeaderAway == "" && health.LedOutside(m, s.ID, st.Leader) {
			c.LeaderAway = fmt.Sprintf("%s is led outside %s, because no replica there can lead", s.Name(), c.LeaderLocality)
		}
	}
	if c.WaitsFor == "" && c.Nodes < m.RequiredCopies() {
		c.WaitsFor = c.LacksNodes()
	}
	return c, nil
}
