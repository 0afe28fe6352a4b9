package node

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/node/datadir"
	"millrace/node/internal/tiering/keeper"
	"millrace/node/internal/tiering/owner"
	"millrace/node/tier"
	"millrace/resp"
)

// tiering holds the parts of tiered storage. A node without a bucket has none.
type tiering struct {
	bucket *tier.Bucket
	reader *tier.Reader   // fetches and caches cold blocks for all replicas
	keeper *keeper.Keeper // uploads and deletes for the shards that this node leads

	claimant *owner.Claimant // decides whether this node may delete; set by openClaimant

	mayUpload *atomic.Bool // set by tierCheck
}

// openTiering returns the parts for cfg.Tier, or nil if that is empty. It asks the bucket nothing, so a node starts during an outage.
func openTiering(cfg *Config, shards *shardClient, log *slog.Logger) (*tiering, error) {
	if cfg.Tier == "" {
		return nil, nil
	}
	bucket, err := tier.Open(cfg.Tier, cfg.TierIdentityFile)
	if err != nil {
		return nil, badSetting("tier", "%v", err)
	}
	reader, err := tier.NewReader(bucket, tier.ReaderConfig{Dir: filepath.Join(cfg.DataDir, datadir.TierCacheDir), CacheBytes: cfg.TierCacheBytes})
	if err != nil {
		return nil, fmt.Errorf("tier-cache: %w", err)
	}
	env := keeperEnv{shards}
	space := shards.replicas.space
	t := &tiering{bucket: bucket, reader: reader, mayUpload: new(atomic.Bool)}
	t.keeper = keeper.New(keeper.Config{
		Bucket: bucket, Cluster: env.cluster, SetMarker: env.setMarker, Led: shards.replicas.ledShards, Short: space.shortFor, Do: env.do, Logger: log,
		MayUpload: t.mayUpload.Load, MayDelete: func(ctx context.Context) error { return t.claimant.Check(ctx) },
	})
	space.brake = t.keeper.Brake
	return t, nil
}

// keeperEnv gives a keeper the cluster map and the shards.
type keeperEnv struct{ shards *shardClient }

func (e keeperEnv) cluster() keeper.Cluster {
	m := e.shards.members.maps.Table().Map()
	if m.Level < level.Three {
		return keeper.Cluster{}
	}
	return keeper.Cluster{ID: m.ClusterID, Marker: m.Tier.Marker, Grace: m.Settings.TierGrace(), Owns: m.OwnsObjectsOf}
}

func (e keeperEnv) setMarker(ctx context.Context, id string) error {
	return e.shards.changeMap(ctx, "TIER.MARKER", id)
}

func (e keeperEnv) do(ctx context.Context, shard uint32, kind call.Kind, argv [][]byte) (resp.Value, error) {
	if kind != call.ReadStale {
		return e.shards.caller.do(ctx, shard, kind, argv...)
	}
	ctx, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	return e.shards.caller.ask(ctx, e.shards.members.id, newCall(shard, 0, kind, argv))
}
