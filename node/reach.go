package node

import (
	"context"
	"encoding/json"
	"sync"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/resp"
)

// reaches finds the databases that clients reach both through --default-db and by their number. The two kinds of clients may
// use different nodes, so a status asks all.
type reaches struct {
	gatherer *gatherer
	own      func() database.Reach
}

// part answers the request for this node's database.Reach.
func (r *reaches) part(context.Context, []string) resp.Value { return operated(r.own(), nil) }

// problems returns a problem for each such database. A node that does not answer has problems of other kinds.
func (r *reaches) problems(ctx context.Context) admin.Problems {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	others := r.gatherer.others()
	parts := make([]database.Reach, len(others))
	var asking sync.WaitGroup
	for i, node := range others {
		asking.Go(func() { _ = json.Unmarshal(r.gatherer.askPart(ctx, node.ID, []string{"reach"}).Str, &parts[i]) })
	}
	asking.Wait()
	all := r.own()
	for _, part := range parts {
		all = all.With(part)
	}
	return sharedDatabases(all)
}

func sharedDatabases(r database.Reach) (problems admin.Problems) {
	for _, db := range r.Shared().Numbers() {
		problems.Add(admin.DatabaseShared, admin.OfCluster,
			"database %d is written by clients that select it, and through --default-db by clients that select none, such as those with the URL /0", db)
	}
	return problems
}
