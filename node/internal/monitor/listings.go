package monitor

import (
	"context"
	"encoding/json"
	"sync"

	"millrace/admin"
	"millrace/internal/format/overdue"
	"millrace/node/internal/census"
	"millrace/node/internal/gather"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/subcommand"
	"millrace/resp"
	"millrace/router"
)

// Listings runs MILLRACE STREAMS, GROUPS and QUEUES, makes their metrics, and reports figures that are too old.
type Listings struct{ Env }

// The commands that a user needs to see a list or a sorted set.
const listRead, sortedRead = "lrange 0 -1", "zrange 0 -1"

// visibleTo returns the test for the keys whose figures a user may see. Each type needs the right to read that type.
func visibleTo(r *router.Router, user string) func(typ string, key []byte) bool {
	stream, list, sorted := r.Readable(user), r.ReadableWith(user, listRead), r.ReadableWith(user, sortedRead)
	return func(typ string, key []byte) bool {
		switch typ {
		case admin.ListQueue:
			return list(key)
		case admin.SortedQueue:
			return sorted(key)
		}
		return stream(key)
	}
}

// shards returns the shards that a listing covers.
func (l *Listings) shards() (ids []uint32) {
	for _, s := range l.Members.Table().Shards() {
		ids = append(ids, s.ID)
	}
	return ids
}

// showListing returns MILLRACE STREAMS or GROUPS.
func showListing[T any](l *Listings, part string, kind census.Kind[T]) subcommand.Func {
	return func(ctx context.Context, argv []string) resp.Value {
		q, err := kind.Parse(argv)
		db := router.DatabaseOf(ctx)
		if err == nil {
			q, err = census.InDatabase(q, db)
		}
		if err != nil {
			return subcommand.Reply(nil, err)
		}
		return gather.All(ctx, l.Gatherer, append([]string{part, router.UserOf(ctx)}, q.Words()...), func(parts map[string]admin.Listing[T], _ []string) any {
			return kind.WithoutPrefix(kind.Merge(parts, q, l.shards()), db)
		})
	}
}

// showQueues runs MILLRACE QUEUES.
func (l *Listings) showQueues(ctx context.Context, argv []string) resp.Value {
	q, err := census.Queues.Parse(argv)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	return gather.All(ctx, l.Gatherer, append([]string{"queues", router.UserOf(ctx)}, q.Words()...), func(parts map[string]admin.Listing[admin.Queue], _ []string) any {
		return census.Queues.Merge(parts, q, l.shards())
	})
}

// listingPart returns a node's part of a listing. The first word is the user.
func listingPart[T any](l *Listings, kind census.Kind[T]) subcommand.Func {
	return func(ctx context.Context, argv []string) resp.Value {
		q, err := kind.Parse(argv[1:])
		if err != nil {
			return subcommand.Reply(nil, err)
		}
		l.Census.Refresh(ctx)
		return subcommand.Reply(kind.PartByType(ctx, l.Census.Tables(), q, visibleTo(l.Router, argv[0])))
	}
}

func (l *Listings) overduePart(context.Context, []string) resp.Value {
	return subcommand.Reply(l.Census.Overdue(), nil)
}

// OwnProblems adds the shards of this node whose figures are too old.
func (l *Listings) OwnProblems(to *admin.Problems) { addOverdue(l.Members.ID, l.Census.Overdue(), to) }

// OtherProblems is OwnProblems for the other nodes. A node that does not answer has problems of other kinds.
func (l *Listings) OtherProblems(ctx context.Context) (problems admin.Problems) {
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	nodes := l.Members.Table().Nodes()
	shards := make([][]overdue.Shard, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		if node.ID != l.Members.ID {
			asking.Go(func() { _ = json.Unmarshal(l.Gatherer.AskPart(ctx, node.ID, []string{"overdue"}).Str, &shards[i]) })
		}
	}
	asking.Wait()
	for i, node := range nodes {
		addOverdue(node.ID, shards[i], &problems)
	}
	return problems
}

func addOverdue(node string, shards []overdue.Shard, to *admin.Problems) {
	for _, s := range shards {
		format := "shard %d: its lags and depths on node %.8s are %s old"
		if s.Missing {
			format = "shard %d has no lags and depths: node %.8s has been counting its keys for %s"
		}
		to.Add(admin.FiguresOld, admin.OfShard(s.ID), format, s.ID, node, admin.Age(s.AgeMS))
	}
}
