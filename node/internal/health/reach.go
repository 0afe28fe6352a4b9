package health

import (
	"context"
	"encoding/json"
	"sync"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/node/internal/gather"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

// Reaches finds the databases that clients reach both through --default-db and by their number. The two kinds of clients may
// use different nodes, so a status asks all.
type Reaches struct {
	Members  *members.Roster
	Gatherer *gather.Gatherer
	Own      func() database.Reach
}

// Part answers the request for this node's database.Reach.
func (r *Reaches) Part(context.Context, []string) resp.Value { return subcommand.Reply(r.Own(), nil) }

// Problems returns a problem for each such database. A node that does not answer has problems of other kinds.
func (r *Reaches) Problems(ctx context.Context) admin.Problems {
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	others := r.Members.Others()
	parts := make([]database.Reach, len(others))
	var asking sync.WaitGroup
	for i, node := range others {
		asking.Go(func() { _ = json.Unmarshal(r.Gatherer.AskPart(ctx, node.ID, []string{"reach"}).Str, &parts[i]) })
	}
	asking.Wait()
	all := r.Own()
	for _, part := range parts {
		all = all.With(part)
	}
	return SharedDatabases(all)
}

// SharedDatabases returns a problem for each database that r shows to be reached in both ways.
func SharedDatabases(r database.Reach) (problems admin.Problems) {
	for _, db := range r.Shared().Numbers() {
		problems.Add(admin.DatabaseShared, admin.OfCluster,
			"database %d is written by clients that select it, and through --default-db by clients that select none, such as those with the URL /0", db)
	}
	return problems
}
