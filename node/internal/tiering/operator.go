package tiering

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/node/internal/census"
	"millrace/node/internal/gather"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/subcommand"
	"millrace/node/internal/tiering/owner"
	"millrace/node/placement"
	"millrace/node/tier"
	"millrace/resp"
	"millrace/router"
)

const (
	// holdTimeout limits the requests to the bucket that list or release holds.
	holdTimeout = 4 * time.Second
	// maxListed bounds the lost segments, and the harmful rules, in the description of a node.
	maxListed = 5
	// garbagePages bounds the pages of a shard's garbage list that a status counts. It says so if there are more.
	garbagePages = 64
)

var (
	errNoTier     = errors.New("tiered storage is not configured")
	errNoTierHere = errors.New("the node was started without --tier")
)

// OperatorEnv is what an Operator needs of its node.
type OperatorEnv struct {
	Log      *slog.Logger
	Tier     *Storage // nil without --tier
	Members  *members.Roster
	Shards   *shardclient.Client
	Gatherer *gather.Gatherer
	Census   *census.Census
	Readable func(user string) func(key []byte) bool // the test for the streams that a user may read
	SetUnfit func(bool)                              // says whether the node's settings keep it from leading
}

// Operator runs MILLRACE TIERING and TIER, and knows the problems and the metrics of tiered storage.
type Operator struct {
	OperatorEnv
	checking chan struct{} // holds a value while TIER CHECK or OBJECTS runs; others wait for it
	losses   lossSet

	savedLosses []byte // the content of lossFile; owned by WatchLosses
}

// NewOperator returns an operator. A node without a bucket needs one too, because other nodes may have a bucket.
func NewOperator(env OperatorEnv) *Operator {
	o := &Operator{OperatorEnv: env, checking: make(chan struct{}, 1)}
	if o.Tier != nil {
		o.loadLosses()
	}
	return o
}

// inUse reports whether this node or another one of the cluster has a bucket, or ever had one.
func (o *Operator) inUse() bool {
	return o.Tier != nil || o.Members.Table().Map().Tier.Marker != ""
}

// lacksBucket returns why this node cannot send requests to a bucket, or nil.
func (o *Operator) lacksBucket() error {
	switch {
	case !o.inUse():
		return errNoTier
	case o.Tier == nil:
		return errNoTierHere
	case o.Members.Dir.ClusterID() == "":
		return members.ErrNoCluster
	}
	return nil
}

// own describes this node. It reads only memory.
func (o *Operator) own() admin.TierNode {
	n := admin.TierNode{Node: o.Members.ID, Cold: census.Sum(o.Census.Tables()).Cold}
	if o.Tier == nil {
		if n.ColdSegments > 0 { // otherwise the cluster may be getting its bucket, or have given it up
			n.Unreachable = admin.Text(errNoTierHere.Error())
		}
		return n
	}
	kept, read := o.Tier.Keeper.Stats(), o.Tier.Reader.Stats()
	n.Bucket, n.Encrypted, n.LastError = admin.Text(o.Tier.Bucket.Address()), o.Tier.Bucket.Encrypted(), admin.Text(kept.LastError)
	n.Waiting, n.Uploads, n.UploadedBytes, n.UploadFailures = int64(kept.Waiting), int64(kept.Uploads), int64(kept.UploadedBytes), int64(kept.UploadFailures)
	n.Deleted, n.Fetched, n.FetchedBytes, n.CacheBytes = int64(kept.Deleted), int64(read.Fetched), int64(read.FetchedBytes), read.CacheBytes
	n.Braked = int64(kept.Braked)
	describeClaim(o.Tier.Claimant.State(), &n)
	if kept.Unreachable != nil {
		n.Unreachable = admin.Text(kept.Unreachable.Error())
	}
	for _, rule := range kept.HarmfulRules[:min(len(kept.HarmfulRules), maxListed)] {
		n.HarmfulRules = append(n.HarmfulRules, admin.Text(rule))
	}
	if kept.Undeletable != nil {
		n.Undeletable = admin.Text(kept.Undeletable.Error())
	}
	for _, name := range o.Tier.Bucket.Identities() {
		n.Identities = append(n.Identities, admin.Text(name))
	}
	lost := o.currentLosses()
	for _, l := range lost[:min(len(lost), maxListed)] {
		n.Lost = append(n.Lost, admin.Text(l.Error()))
	}
	return n
}

// part answers the request for this node's description. With the word FRESH, a small node counts its streams first.
func (o *Operator) part(ctx context.Context, argv []string) resp.Value {
	if len(argv) > 0 {
		o.Census.Refresh(ctx)
	}
	return subcommand.Reply(o.own(), nil)
}

// nodes returns the descriptions of the nodes that answer, and the IDs of the others.
func (o *Operator) nodes(ctx context.Context, request ...string) (nodes []admin.TierNode, missing []string, err error) {
	v := gather.All(ctx, o.Gatherer, request, func(parts map[string]admin.TierNode, silent []string) any {
		for _, id := range slices.Sorted(maps.Keys(parts)) {
			nodes = append(nodes, parts[id])
		}
		missing = silent
		return nil
	})
	if v.IsErr() {
		err = admin.Refusal(v.Str)
	}
	return nodes, missing, err
}

// OwnProblems adds the problems of this node.
func (o *Operator) OwnProblems(to *admin.Problems) {
	if o.inUse() {
		n := o.own()
		n.AddProblems("this node", to)
	}
}

// OtherProblems adds the problems of the other nodes, and the differences between all. A node that does not answer is a problem of another kind.
func (o *Operator) OtherProblems(ctx context.Context, to *admin.Problems) {
	if !o.inUse() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	nodes, _, _ := o.nodes(ctx, "tier")
	for i := range nodes {
		if n := &nodes[i]; n.Node != o.Members.ID {
			n.AddProblems(fmt.Sprintf("node %.8s", n.Node), to)
		}
	}
	(&admin.Tier{Nodes: nodes}).AddDifferences(to)
}

// MILLRACE TIERING. It asks the nodes, the shards and the bucket at once, because each may be slow.
func (o *Operator) status(ctx context.Context, _ []string) resp.Value {
	if !o.inUse() {
		return subcommand.Reply(nil, errNoTier)
	}
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	m := o.Members.Table().Map()
	t := admin.Tier{Cluster: m.ClusterID, Adopted: append([]string{}, m.Tier.Adopted...), GraceMS: m.Settings.TierGrace().Milliseconds(), Gaps: []string{}}
	var wg sync.WaitGroup
	var errHolds, errGarbage error
	wg.Go(func() { t.Holds, errHolds = o.holds(ctx) })
	wg.Go(func() { t.Garbage, t.GarbageBytes, errGarbage = o.countGarbage(ctx) })
	nodes, missing, err := o.nodes(ctx, "tier", "FRESH")
	wg.Wait()
	if refusal, ok := errors.AsType[admin.Refusal](err); ok {
		return resp.Err(string(refusal))
	}
	t.Nodes = append([]admin.TierNode{}, nodes...)
	for i := range nodes {
		t.Add(nodes[i].Cold)
	}
	if len(missing) > 0 {
		t.Gaps = append(t.Gaps, admin.Silent(missing))
	}
	if errHolds != nil {
		t.Gaps = append(t.Gaps, fmt.Sprintf("Not all holds were read: %v.", admin.Text(errHolds.Error())))
	}
	if errGarbage != nil {
		t.Gaps = append(t.Gaps, fmt.Sprintf("Not all garbage was counted: %v.", errGarbage))
	}
	return subcommand.Reply(t, nil)
}

// holds returns the holds that can be read, also with an error.
func (o *Operator) holds(ctx context.Context) ([]admin.Hold, error) {
	rows := []admin.Hold{}
	if err := o.lacksBucket(); err != nil {
		return rows, err
	}
	holds, err := o.Tier.Bucket.Holds(ctx)
	for _, h := range holds {
		rows = append(rows, admin.Hold{Name: admin.Text(h.Name), Note: admin.Text(h.Note), FromMS: int64(h.FromMS), ToMS: int64(h.ToMS)})
	}
	return rows, err
}

func (o *Operator) countGarbage(ctx context.Context) (objects, bytes int64, err error) {
	for _, s := range o.Members.Table().Shards() {
		counted, more := 0, false
		errShard := o.eachGarbage(ctx, s.ID, func(g *cold.Garbage) bool {
			objects, bytes, counted = objects+1, bytes+g.Size, counted+1
			more = counted >= garbagePages*cold.PageItems
			return !more
		})
		if more {
			errShard = fmt.Errorf("shard %d has %d objects or more", s.ID, counted)
		}
		if err == nil {
			err = errShard
		}
	}
	return objects, bytes, err
}

// eachGarbage calls f with the garbage of a shard, of any age, until it returns false.
func (o *Operator) eachGarbage(ctx context.Context, shard uint32, f func(*cold.Garbage) bool) error {
	for cursor := []byte(nil); ; {
		v, err := o.Shards.Caller.Do(ctx, shard, call.Read, cold.GarbageCommand(0, cursor)...)
		if err != nil {
			return err
		}
		page, err := cold.ParseGarbage(v)
		if err != nil {
			return err
		}
		for i := range page.Objects {
			if !f(&page.Objects[i]) {
				return nil
			}
		}
		if cursor = page.Next; len(cursor) == 0 {
			return nil
		}
	}
}

// MILLRACE TIER RELEASE hold
func (o *Operator) release(ctx context.Context, argv []string) resp.Value {
	if err := o.lacksBucket(); err != nil {
		return subcommand.Reply(nil, err)
	}
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	if err := o.Tier.Keeper.Check(ctx); err != nil {
		return bucketFailed(err)
	}
	switch err := o.Tier.Claimant.Check(ctx); {
	case errors.Is(err, owner.ErrNotOwner):
		return subcommand.Reply(nil, fmt.Errorf("%w, so it releases no hold; millrace tier status says why", err))
	case err != nil:
		return bucketFailed(err)
	}
	switch err := o.Tier.Bucket.Release(ctx, argv[0]); {
	case errors.Is(err, tier.ErrNoHold):
		return subcommand.Reply(nil, fmt.Errorf("there is no hold %.200q; millrace tier status lists them", argv[0]))
	case err != nil && ctx.Err() != nil:
		return subcommand.Reply(nil, fmt.Errorf("%w: the bucket has not answered in time", call.ErrInDoubt))
	case err != nil:
		return subcommand.Reply(nil, err)
	}
	o.Log.Info("a hold was released", "user", router.UserOf(ctx), "hold", argv[0])
	return subcommand.Reply(true, nil)
}

// bucketFailed returns the reply for a request that the bucket has not answered.
func bucketFailed(err error) resp.Value {
	return resp.Err(fmt.Sprintf("TRYAGAIN the bucket cannot be used: %v", admin.Text(err.Error())))
}

// MILLRACE TIER ADOPT cluster [FORCE]
func (o *Operator) adopt(ctx context.Context, argv []string) resp.Value {
	if !o.inUse() {
		return subcommand.Reply(nil, errNoTier)
	}
	has, refusal := subcommand.Switches(argv[1:], "force")
	if refusal != nil {
		return *refusal
	}
	cluster := argv[0]
	changesMap := placement.ValidID(cluster) && !o.Members.Table().Map().OwnsObjectsOf(cluster)
	if changesMap && !has["force"] {
		if refusal := o.refuseRunning(ctx, cluster); refusal != nil {
			return *refusal
		}
	}
	return subcommand.Reply(true, o.Shards.ChangeMap(ctx, "TIER.ADOPT", cluster))
}

// Commands returns the subcommands of MILLRACE that o runs.
func (o *Operator) Commands() subcommand.Table {
	return subcommand.Table{
		"tiering": {Usage: "TIERING", Summary: "Show cold data, garbage, holds, and each node's use of the bucket.", Run: o.status},

		"tier check":   {Usage: "TIER CHECK shard cursor [DEEP]", Summary: "Read the last block of some segments from the bucket, or all their blocks. The first cursor is 0.", Min: 2, Max: 3, Run: o.check},
		"tier drop":    {Usage: "TIER DROP key object id [FORCE]", Summary: "Delete the entries that a segment of a stream has lost. FORCE also gives up one that is archived or fits no identity.", Min: 3, Max: 4, Run: o.drop},
		"tier objects": {Usage: "TIER OBJECTS", Summary: "Count the objects in the bucket, and name those that no shard knows.", Run: o.objects},
		"tier release": {Usage: "TIER RELEASE hold", Summary: "Drop a hold, so that the garbage of its period can be deleted.", Min: 1, Max: 1, Run: o.release},
		"tier claim":   {Usage: "TIER CLAIM", Summary: "Let this cluster delete objects, and no other copy of it.", Run: o.claim},
		"tier adopt":   {Usage: "TIER ADOPT cluster [FORCE]", Summary: "Declare a cluster dead, so that this one may delete its objects. FORCE does so although its claim is fresh.", Min: 1, Max: 2, Run: o.adopt},
	}
}

// Parts returns the requests that o answers for a gather.Gatherer.
func (o *Operator) Parts() subcommand.Table {
	return subcommand.Table{
		"tier":    {Max: 1, Run: o.part},
		"dropped": {Min: 1, Max: 1, Run: o.droppedPart},
		"uploads": {Run: o.uploadsPart},
	}
}
