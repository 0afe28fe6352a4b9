package node

import (
	"context"
	"errors"

	"millrace/admin"
	"millrace/call"
	"millrace/node/census"
	"millrace/placement"
	"millrace/resp"
	"millrace/router"
)

// The rows of the census take a sixteenth of the memory budget, and maxCensusBytes at most.
const (
	censusShare    = 16
	maxCensusBytes = 32 << 20
)

func (n *Node) newCensus() *census.Census {
	return census.New(census.Config{Led: n.ledShards, Read: n.readReplica, Bytes: int(min(n.cfg.MemoryBytes/censusShare, maxCensusBytes))})
}

// ledShards returns the data shards of the map that this node leads.
func (n *Node) ledShards() (ids []uint32) {
	t := n.maps.Table()
	for id, s := range n.replicas.all() {
		if id != placement.MetaShard && t.ShardByID(id) != nil && s.Probe().Leader == n.id {
			ids = append(ids, id)
		}
	}
	return ids
}

// readReplica runs a command on this node's replica of a shard, as it is now. An error reply is an error.
func (n *Node) readReplica(ctx context.Context, shard uint32, argv ...string) (resp.Value, error) {
	v, err := n.caller.ask(ctx, n.id, newCall(shard, 0, call.ReadStale, words(argv)))
	if v.IsErr() {
		err = errors.New(string(v.Str))
	}
	return v, err
}

// showListing returns MILLRACE STREAMS or GROUPS.
func showListing[T any](part string, kind census.Kind[T]) func(*Node, context.Context, []string) resp.Value {
	return func(n *Node, ctx context.Context, argv []string) resp.Value {
		q, err := kind.Parse(argv)
		if err != nil {
			return operated(nil, err)
		}
		var shards []uint32
		for _, s := range n.maps.Table().Shards() {
			shards = append(shards, s.ID)
		}
		return gather(ctx, n, append([]string{part, router.UserOf(ctx)}, q.Words()...), func(parts map[string]admin.Listing[T], _ []string) any {
			return kind.Merge(parts, q, shards)
		})
	}
}

// listingPart returns a node's part of it. The first word is the user.
func listingPart[T any](kind census.Kind[T]) func(*Node, context.Context, []string) resp.Value {
	return func(n *Node, ctx context.Context, argv []string) resp.Value {
		q, err := kind.Parse(argv[1:])
		if err != nil {
			return operated(nil, err)
		}
		n.census.Refresh(ctx)
		return operated(kind.Part(ctx, n.census.Tables(), q, n.router.Readable(argv[0])))
	}
}
