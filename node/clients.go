package node

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"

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
	return g.arrays(ctx, g.others(), "clients", words)
}

// others returns all nodes but this one.
func (g *gatherer) others() []*placement.Node {
	return slices.DeleteFunc(slices.Clone(g.members.maps.Table().Nodes()), func(n *placement.Node) bool { return n.ID == g.members.id })
}

// reviewPart returns the function that answers the request "review version user …" of reviewOthers.
func reviewPart(r *router.Router) runFunc {
	return func(ctx context.Context, words []string) resp.Value {
		version, err := strconv.ParseUint(words[0], 10, 64)
		if err != nil {
			return errSyntax
		}
		r.ReviewClients(ctx, version, words[1:])
		return resp.Array()
	}
}

// reviewOthers implements router.Config.ReviewOthers.
func (g *gatherer) reviewOthers(ctx context.Context, version uint64, users []string) {
	g.arrays(ctx, g.others(), "review", append([]string{strconv.FormatUint(version, 10)}, users...))
}
