package mirrors

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/internal/members"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/subcommand"
	"millrace/node/mirror"
	"millrace/resp"
	"millrace/router"
	"millrace/stream/protocol"
)

// askFeed answers a question of MILLRACE FEED about this cluster.
func (mr *Service) askFeed(ctx context.Context, kind string, argv []string) (resp.Value, error) {
	if kind != "CLOSE" {
		return mr.readFeed(ctx, kind, protocol.FeedArgs(kind, argv, mr.Members.Level()))
	}
	if len(argv[0]) > keyspace.MaxKeyLen {
		return resp.Value{}, shardclient.ErrLongName
	}
	end, err := router.CloseStream(mr.cluster(ctx), []byte(argv[0]))
	return subcommand.Reply(end, nil), err
}

func (mr *Service) readFeed(ctx context.Context, kind string, argv []string) (resp.Value, error) {
	slot := kv.Slot([]byte(argv[0]))
	if kind == "HEADS" {
		cursor, _ := strconv.ParseUint(argv[0], 10, 64) // the shard refuses other words
		slot = protocol.CursorSlot(cursor)
	}
	return mr.Shards.CallSlot(ctx, slot, call.Read, argv[0], op.Feed(kind, argv).Strings())
}

// ownFeed reads this cluster for its mirrors. CUTS and COUNTS go to this node's replica, because another node may not know them.
func (mr *Service) ownFeed(ctx context.Context, result any, argv ...string) (err error) {
	var v resp.Value
	if s := mr.Members.Table().Shard(kv.Slot([]byte(argv[1]))); s != nil && (argv[0] == "CUTS" || argv[0] == "COUNTS") {
		v, err = mr.Shards.ReadReplica(ctx, s.ID, op.Feed(argv[0], argv[1:]).Strings()...)
	} else {
		v, err = mr.askFeed(ctx, argv[0], argv[1:])
	}
	return cmp.Or(tryAgainIn(v), err, protocol.DecodeFeed(v.Str, result))
}

// tryAgainIn returns a reply of TRYAGAIN as the error that another cluster would give, and nil for any other reply.
func tryAgainIn(v resp.Value) error {
	if v.IsErr() && strings.HasPrefix(string(v.Str), "TRYAGAIN") {
		return admin.Refusal(v.Str)
	}
	return nil
}

// MILLRACE FEED lets a mirror of another cluster read this one; stream/internal/feed has the replies.

func (mr *Service) feedID(_ context.Context, _ []string) resp.Value {
	if mr.Members.Dir.ClusterID() == "" {
		return subcommand.Reply(nil, members.ErrNoCluster)
	}
	return subcommand.Reply(mr.Members.Dir.ClusterID(), nil)
}

// feed returns HEADS, HEAD, ENTRIES, COUNTS, STATE or CLOSE. An empty cluster at the address of a source must not make a mirror delete its streams.
func (mr *Service) feed(kind string) subcommand.Func {
	return func(ctx context.Context, argv []string) resp.Value {
		if argv[0] != mr.Members.Dir.ClusterID() {
			return resp.Err("ERR another cluster answers at this address")
		}
		if kind != "HEADS" && kind != "ENTRIES" && mr.Members.Level() < level.MirrorsCarryPartitions { // the leader may not know it
			return resp.Err(string(mirror.ErrUnserved))
		}
		if kind == "STATE" && mr.Members.Level() < level.MirrorsCarryState {
			return resp.Err(string(mirror.ErrUnserved))
		}
		v, err := mr.askFeed(ctx, kind, argv[1:])
		if err != nil && !v.IsErr() {
			return subcommand.Reply(nil, err)
		}
		return v
	}
}
