package tiering

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/base/durable"
	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/node/datadir"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/subcommand"
	"millrace/node/internal/tiering/owner"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router"
)

// placeFile holds the owner.Place at which the data directory was when its cluster last had the claim on the bucket.
const placeFile = "claim.json"

// OpenClaimant gives the node its part in the claim on the bucket. It needs the disks, and the addresses.
// vouched is Operator.Vouched, which is first called when the claimant runs.
func (t *Storage) OpenClaimant(vouched func(context.Context) bool) error {
	here, err := owner.PlaceOf(filepath.Join(t.env.DataDir, datadir.RaftlogDir), t.env.Shards.Members.Addrs.Peer)
	if err != nil {
		return err
	}
	path := filepath.Join(t.env.DataDir, placeFile)
	var earlier owner.Place
	if b, err := os.ReadFile(path); err == nil {
		_ = json.Unmarshal(b, &earlier) // a damaged file only makes the node wait
	}
	settle := func() error {
		if here == earlier {
			return nil
		}
		b, _ := json.Marshal(here) // cannot fail for these types
		return durable.WriteFile(path, b)
	}
	env := claimEnv{t.env.Shards, t}
	t.Claimant = owner.New(owner.Config{
		Bucket: t.Bucket, Cluster: env.cluster, Recorded: env.recorded, Record: env.record, Distance: here.From(earlier), Settle: settle, Logger: t.env.Log,
		Vouched: vouched,
	})
	return nil
}

// claimEnv gives a claimant the cluster map and the meta group.
type claimEnv struct {
	shards *shardclient.Client
	tier   *Storage
}

func (e claimEnv) cluster() owner.Cluster {
	if !e.tier.Keeper.HasReached() {
		return owner.Cluster{}
	}
	m := e.shards.Members.Table().Map()
	return owner.Cluster{ID: m.ClusterID, Grace: m.Settings.TierGrace(), Claims: m.Level >= level.BucketsAreClaimed}
}

func (e claimEnv) recorded(ctx context.Context) (latest, previous string, err error) {
	v, err := e.shards.Caller.Do(ctx, placement.MetaShard, call.Read, []byte("TIER.CLAIMS"))
	if err != nil {
		return "", "", err
	}
	c, err := placement.DecodeClaims(v.Str)
	return c.Latest, c.Previous, err
}

func (e claimEnv) record(ctx context.Context, after, next string) error {
	_, err := e.shards.Caller.Do(ctx, placement.MetaShard, call.Write, leadercall.Words([]string{"TIER.CLAIM", after, next})...)
	return err
}

// Vouched reports whether a node of the cluster has had the claim since its start.
func (o *Operator) Vouched(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	nodes, _, _ := o.nodes(ctx, "tier") // a silent node vouches for nobody
	return slices.ContainsFunc(nodes, func(n admin.TierNode) bool { return n.Claimed })
}

// describeClaim fills in the fields of n about the claim.
func describeClaim(s owner.State, n *admin.TierNode) {
	n.Claimed, n.ClaimWaitMS = s.Standing == owner.Owner && s.Entitled, s.Left.Milliseconds()
	if s.Standing == owner.Displaced {
		n.RivalClaimMS = max(s.RivalAt.UnixMilli(), 1)
	}
}

// refuseRunning returns a refusal if another cluster has lately renewed its claim, or if the bucket cannot tell. Otherwise it returns nil.
func (o *Operator) refuseRunning(ctx context.Context, cluster string) *resp.Value {
	if err := o.lacksBucket(); err != nil {
		return new(subcommand.Reply(nil, err))
	}
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	if err := o.Tier.Keeper.Check(ctx); err != nil {
		return new(bucketFailed(err))
	}
	left, err := o.Tier.Claimant.FreshFor(ctx, cluster)
	if err != nil {
		return new(bucketFailed(err))
	}
	if left <= 0 {
		return nil
	}
	return new(subcommand.Reply(nil, fmt.Errorf("cluster %s has lately renewed its claim on the bucket, so it may still run; "+
		"stop it and repeat this in about %v, or add --force (FORCE) if it is gone for good", cluster, left.Round(time.Second))))
}

// MILLRACE TIER CLAIM
func (o *Operator) claim(ctx context.Context, _ []string) resp.Value {
	if err := o.lacksBucket(); err != nil {
		return subcommand.Reply(nil, err)
	}
	if o.Members.Level() < level.BucketsAreClaimed {
		return subcommand.Reply(nil, fmt.Errorf("a claim needs feature level %d; see millrace cluster upgrade", level.BucketsAreClaimed))
	}
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	if err := o.Tier.Keeper.Check(ctx); err != nil {
		return bucketFailed(err)
	}
	switch err := o.Tier.Claimant.Seize(ctx); {
	case errors.Is(err, owner.ErrNotOwner):
		return resp.Err("TRYAGAIN another copy of this cluster has claimed the bucket at the same moment")
	case err != nil:
		return subcommand.Reply(nil, fmt.Errorf("%w: %v", call.ErrInDoubt, admin.Text(err.Error())))
	}
	o.Log.Info("the bucket was claimed by hand", "user", router.UserOf(ctx))
	return subcommand.Reply(true, nil)
}
