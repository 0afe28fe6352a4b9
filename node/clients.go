package node

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"millrace/node/placement"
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

const (
	askersPart = "slotaskers"
	// askersTimeout limits the exchange of shareSlotAskers, because it delays a stop.
	askersTimeout = 400 * time.Millisecond
)

// slotAskersPart returns the function that answers the request of shareSlotAskers.
func slotAskersPart(r *router.Router) runFunc {
	return func(_ context.Context, words []string) resp.Value {
		var theirs map[string]time.Time
		if err := json.Unmarshal([]byte(words[0]), &theirs); err != nil {
			return errSyntax
		}
		return operated(r.ShareSlotAskers(theirs), nil)
	}
}

// shareSlotAskers exchanges the programs that have asked for the slots with all other nodes; see Router.ShareSlotAskers.
func (g *gatherer) shareSlotAskers(r *router.Router) {
	ctx, cancel := context.WithTimeout(context.Background(), askersTimeout)
	defer cancel()
	request := []string{askersPart, string(operated(r.ShareSlotAskers(nil), nil).Str)}
	var wg sync.WaitGroup
	for _, node := range g.others() {
		wg.Go(func() {
			var theirs map[string]time.Time
			_ = json.Unmarshal(g.askPart(ctx, node.ID, request).Str, &theirs) // a node that is late, or of 1.2, adds none
			r.ShareSlotAskers(theirs)
		})
	}
	wg.Wait()
}
