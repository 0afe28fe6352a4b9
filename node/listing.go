package node

import (
	"context"

	"millrace/admin"
	"millrace/node/census"
	"millrace/resp"
	"millrace/router"
)

// The rows of the census take a sixteenth of the memory budget, and maxCensusBytes at most.
const (
	censusShare    = 16
	maxCensusBytes = 32 << 20
)

// listings runs MILLRACE STREAMS and GROUPS.
type listings struct {
	census   *census.Census
	members  *members
	gatherer *gatherer
	readable func(user string) func(key []byte) bool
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
		var shards []uint32
		for _, s := range l.members.maps.Table().Shards() {
			shards = append(shards, s.ID)
		}
		return gather(ctx, l.gatherer, append([]string{part, router.UserOf(ctx)}, q.Words()...), func(parts map[string]admin.Listing[T], _ []string) any {
			return kind.WithoutPrefix(kind.Merge(parts, q, shards), db)
		})
	}
}

// listingPart returns a node's part of it. The first word is the user.
func listingPart[T any](l *listings, kind census.Kind[T]) runFunc {
	return func(ctx context.Context, argv []string) resp.Value {
		q, err := kind.Parse(argv[1:])
		if err != nil {
			return operated(nil, err)
		}
		l.census.Refresh(ctx)
		return operated(kind.Part(ctx, l.census.Tables(), q, l.readable(argv[0])))
	}
}
