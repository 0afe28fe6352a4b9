package node

import (
	"context"
	"math/rand/v2"
	"slices"

	"millrace/placement"
	"millrace/resp"
	"millrace/router"
)

// clientIDBase draws the number from which a node counts its clients: one of twelve digits, which a double holds exactly.
// CLIENT LIST shows the IDs of other nodes, and a load balancer may give the CLIENT KILL that follows to any node.
// If all counted from 1, it would end a stranger there.
func clientIDBase() uint64 { return 1e11 + rand.Uint64N(8e11) }

// clientsPart returns the function that answers a request for this node's part of CLIENT LIST.
func clientsPart(r *router.Router) runFunc {
	return func(_ context.Context, words []string) resp.Value { return r.ClientListPart(words) }
}

// clientListParts implements router.Config.ClientListParts.
func (g *gatherer) clientListParts(ctx context.Context, words []string) resp.Value {
	others := slices.DeleteFunc(slices.Clone(g.members.maps.Table().Nodes()), func(n *placement.Node) bool { return n.ID == g.members.id })
	return g.arrays(ctx, others, "clients", words)
}
