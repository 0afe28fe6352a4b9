package node

import (
	"context"
	"encoding/json"
	"sync"

	"millrace/admin"
	"millrace/internal/format/overdue"
	"millrace/node/internal/census"
	"millrace/resp"
	"millrace/router"
)

// The rows of the census take a sixteenth of the memory budget, and maxCensusBytes at most.
const (
	censusShare    = 16
	maxCensusBytes = 32 << 20
)

// listings runs MILLRACE STREAMS, GROUPS and QUEUES, and reports figures that are too old.
type listings struct {
	census   *census.Census
	members  *members
	gatherer *gatherer
	router   *router.Router
}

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
func (l *listings) shards() (ids []uint32) {
	for _, s := range l.members.maps.Table().Shards() {
		ids = append(ids, s.ID)
	}
	return ids
}

// showListing returns MILLRACE STREAMS or GROUPS.
func showListing[T any](l *listings, part string, kind census.Kind[T]) runFunc {
	return func(ctx context.Context, argv []string) resp.Value {
		q, err := kind.Parse(argv)
		db := router.DatabaseOf(ctx)
		if err == nil {
			q, err = census.InDatabase(q, db)
		}
		if err != nil {
			return operated(nil, err)
		}
		return gather(ctx, l.gatherer, append([]string{part, router.UserOf(ctx)}, q.Words()...), func(parts map[string]admin.Listing[T], _ []string) any {
			return kind.WithoutPrefix(kind.Merge(parts, q, l.shards()), db)
		})
	}
}

// showQueues runs MILLRACE QUEUES.
func (l *listings) showQueues(ctx context.Context, argv []string) resp.Value {
	q, err := census.Queues.Parse(argv)
	if err != nil {
		return operated(nil, err)
	}
	return gather(ctx, l.gatherer, append([]string{"queues", router.UserOf(ctx)}, q.Words()...), func(parts map[string]admin.Listing[admin.Queue], _ []string) any {
		return census.Queues.Merge(parts, q, l.shards())
	})
}

// listingPart returns a node's part of a listing. The first word is the user.
func listingPart[T any](l *listings, kind census.Kind[T]) runFunc {
	return func(ctx context.Context, argv []string) resp.Value {
		q, err := kind.Parse(argv[1:])
		if err != nil {
			return operated(nil, err)
		}
		l.census.Refresh(ctx)
		return operated(kind.PartByType(ctx, l.census.Tables(), q, visibleTo(l.router, argv[0])))
	}
}

func (l *listings) overduePart(context.Context, []string) resp.Value {
	return operated(l.census.Overdue(), nil)
}

// ownProblems adds the shards of this node whose figures are too old.
func (l *listings) ownProblems(to *admin.Problems) { addOverdue(l.members.id, l.census.Overdue(), to) }

// otherProblems is ownProblems for the other nodes. A node that does not answer has problems of other kinds.
func (l *listings) otherProblems(ctx context.Context) (problems admin.Problems) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	nodes := l.members.maps.Table().Nodes()
	shards := make([][]overdue.Shard, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		if node.ID != l.members.id {
			asking.Go(func() { _ = json.Unmarshal(l.gatherer.askPart(ctx, node.ID, []string{"overdue"}).Str, &shards[i]) })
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
