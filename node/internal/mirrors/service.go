package mirrors

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"log/slog"

	"millrace/internal/format/op"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/internal/couriers"
	"millrace/node/internal/gather"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/subcommand"
	"millrace/node/mirror"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/stream/protocol"
)

// Env is what mirrors need of their node.
type Env struct {
	Log          *slog.Logger
	Members      *members.Roster
	Replicas     *replicas.Set
	Shards       *shardclient.Client
	Gatherer     *gather.Gatherer
	ClientTLS    func(host string) *tls.Config // for a connection to a source
	PasswordFile string                        // has the password for sources; empty: they need none
}

// Service runs MILLRACE MIRROR and FEED, and copies streams for the shards that this node leads.
type Service struct {
	Env
	puller *mirror.Puller
}

// New returns a service that copies nothing until Run.
func New(env Env) *Service {
	mr := &Service{Env: env}
	mr.puller = mr.newPuller()
	return mr
}

// Run copies until ctx ends.
func (mr *Service) Run(ctx context.Context) error { return mr.puller.Run(ctx, mr.Log) }

func (mr *Service) newPuller() *mirror.Puller {
	return &mirror.Puller{
		Parts: mr.ledParts, Dial: mr.dialSource, Feed: mr.ownFeed, Level: mr.Members.Level, CopyLag: mr.copyLag,
		Note: func(ctx context.Context, shard uint32, argv ...string) error {
			_, err := mr.Shards.Caller.Do(ctx, shard, call.Write, leadercall.Words(argv)...)
			return err
		},
		Write: func(ctx context.Context, key string, commands [][]string) ([]resp.Value, error) {
			v, err := mr.Shards.CallSlot(ctx, kv.Slot([]byte(key)), call.Write, key, commands...)
			if len(commands) == 1 && (err == nil || v.IsErr()) {
				return []resp.Value{v}, nil
			}
			return v.Elems, cmp.Or(tryAgainIn(v), err)
		},
		Finish: func(ctx context.Context, reply resp.Value) (resp.Value, error) {
			return courier.Finish(mr.cluster(ctx), reply)
		}}
}

// cluster returns this cluster for calls that end with ctx.
func (mr *Service) cluster(ctx context.Context) couriers.Cluster {
	return couriers.NewCluster(ctx, mr.Members, mr.Shards.Caller.Calls)
}

func (mr *Service) ledParts(ctx context.Context) (parts []mirror.Part) {
	for _, id := range mr.Replicas.LedShards() {
		var all []protocol.Mirror
		v, err := mr.Shards.ReadReplica(ctx, id, op.Mirrors().Strings()...)
		if s := mr.Members.Table().ShardByID(id); s != nil && err == nil && json.Unmarshal(v.Str, &all) == nil {
			for _, m := range all {
				parts = append(parts, mirror.Part{Mirror: m, Shard: id, First: s.First, Last: s.Last})
			}
		}
	}
	return parts
}

// Commands returns the subcommands of MILLRACE that mr runs.
func (mr *Service) Commands() subcommand.Table {
	return subcommand.Table{
		"mirrors": {Usage: "MIRRORS", Summary: "As MIRROR LIST, with a right of its own.", Run: mr.list},

		"mirror create":  {Usage: "MIRROR CREATE name from prefix [PAUSED] [EXACT]", Summary: "Copy the streams with a prefix from another cluster. EXACT leaves out those that have it in a leading {tag}.", Min: 3, Max: 5, Run: mr.create},
		"mirror list":    {Usage: "MIRROR LIST", Summary: "Show the mirrors with their lags.", Run: mr.list},
		"mirror pause":   {Usage: "MIRROR PAUSE name", Summary: "Stop copying for a while.", Min: 1, Max: 1, Run: mr.pause},
		"mirror resume":  {Usage: "MIRROR RESUME name", Summary: "Go on copying.", Min: 1, Max: 1, Run: mr.resume},
		"mirror promote": {Usage: "MIRROR PROMOTE name", Summary: "Stop copying for good, and let clients write.", Min: 1, Max: 1, Run: mr.promote},
		"mirror drop":    {Usage: "MIRROR DROP name", Summary: "The same, and forget the mirror.", Min: 1, Max: 1, Run: mr.drop},
		"mirror drain":   {Usage: "MIRROR DRAIN name", Summary: "For a failback: give out no jobs from the streams of a promoted mirror. PROMOTE takes it back.", Min: 1, Max: 1, Run: mr.drain},
		"mirror copied":  {Usage: "MIRROR COPIED name", Summary: "For a failback: the source of a paused mirror has all delayed entries of this cluster, so set none aside.", Min: 1, Max: 1, Run: mr.copied},

		"feed id":      {Usage: "FEED ID", Summary: "For the mirrors of other clusters: the ID of this one.", Run: mr.feedID},
		"feed heads":   {Usage: "FEED HEADS cluster cursor prefix", Summary: "Some streams with their last IDs and groups.", Min: 3, Max: 3, Run: mr.feed("HEADS")},
		"feed head":    {Usage: "FEED HEAD cluster key", Summary: "One stream with its last ID and groups.", Min: 2, Max: 2, Run: mr.feed("HEAD")},
		"feed close":   {Usage: "FEED CLOSE cluster key", Summary: "Raises the watermarks of a partitioned stream to its greatest ID.", Min: 2, Max: 2, Run: mr.feed("CLOSE")},
		"feed entries": {Usage: "FEED ENTRIES cluster key from to [PACKED]", Summary: "Some entries of a stream.", Min: 4, Max: 5, Run: mr.feed("ENTRIES")},
		"feed counts":  {Usage: "FEED COUNTS cluster key after end [end ...]", Summary: "The numbers of entries in some ranges of a stream.", Min: 4, Max: 35, Run: mr.feed("COUNTS")},
		"feed state":   {Usage: "FEED STATE cluster key query", Summary: "A page of the options, delayed entries, idempotent IDs and retries of a stream.", Min: 3, Max: 3, Run: mr.feed("STATE")},
	}
}

// Parts returns the requests that mr answers for a gather.Gatherer.
func (mr *Service) Parts() subcommand.Table {
	return subcommand.Table{
		"mirrors": {Run: mr.progressPart},
	}
}
