package tiering

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/node/datadir"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/tiering/keeper"
	"millrace/node/internal/tiering/owner"
	"millrace/node/tier"
	"millrace/resp"
)

// Storage holds the parts of tiered storage. A node without a bucket has none.
type Storage struct {
	Bucket *tier.Bucket
	Reader *tier.Reader   // fetches and caches cold blocks for all replicas
	Keeper *keeper.Keeper // uploads and deletes for the shards that this node leads

	Claimant *owner.Claimant // decides whether this node may delete; set by OpenClaimant

	env       Env
	mayUpload atomic.Bool // set by Operator.CompareSettings
}

// Env is what tiered storage needs of its node.
type Env struct {
	Bucket     *tier.Bucket
	DataDir    string
	CacheBytes int64 // bounds the cache of cold blocks on disk
	Shards     *shardclient.Client
	Short      func(shard uint32) bool // whether the disk of any replica of a shard is short of room
	Log        *slog.Logger
}

// Open returns the parts for a bucket. It asks the bucket nothing, so a node starts during an outage.
func Open(env Env) (*Storage, error) {
	reader, err := tier.NewReader(env.Bucket, tier.ReaderConfig{Dir: filepath.Join(env.DataDir, datadir.TierCacheDir), CacheBytes: env.CacheBytes})
	if err != nil {
		return nil, fmt.Errorf("tier-cache: %w", err)
	}
	cluster := keeperEnv{env.Shards}
	t := &Storage{Bucket: env.Bucket, Reader: reader, env: env}
	t.Keeper = keeper.New(keeper.Config{
		Bucket: env.Bucket, Cluster: cluster.cluster, SetMarker: cluster.setMarker, Led: env.Shards.Replicas.LedShards, Short: env.Short, Do: cluster.do, Logger: env.Log,
		MayUpload: t.mayUpload.Load, MayDelete: func(ctx context.Context) error { return t.Claimant.Check(ctx) },
	})
	return t, nil
}

// keeperEnv gives a keeper the cluster map and the shards.
type keeperEnv struct{ shards *shardclient.Client }

func (e keeperEnv) cluster() keeper.Cluster {
	m := e.shards.Members.Table().Map()
	if m.Level < level.Tiering {
		return keeper.Cluster{}
	}
	return keeper.Cluster{ID: m.ClusterID, Marker: m.Tier.Marker, Grace: m.Settings.TierGrace(), Owns: m.OwnsObjectsOf}
}

func (e keeperEnv) setMarker(ctx context.Context, id string) error {
	return e.shards.ChangeMap(ctx, "TIER.MARKER", id)
}

func (e keeperEnv) do(ctx context.Context, shard uint32, kind call.Kind, argv [][]byte) (resp.Value, error) {
	if kind != call.ReadStale {
		return e.shards.Caller.Do(ctx, shard, kind, argv...)
	}
	ctx, cancel := context.WithTimeout(ctx, leadercall.Timeout)
	defer cancel()
	return e.shards.Caller.Ask(ctx, e.shards.Members.ID, leadercall.NewCall(shard, 0, kind, argv))
}
