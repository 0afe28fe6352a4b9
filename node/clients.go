package node

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"millrace/internal/base/limit"
	"millrace/node/internal/gather"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
	"millrace/node/internal/usage"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router"
)

// clientIDBase draws the number from which a node counts its clients: one of twelve digits, which a double holds exactly.
// CLIENT LIST shows the IDs of other nodes, and a load balancer may give the CLIENT KILL that follows to any node.
// If all counted from 1, it would end a stranger there.
func clientIDBase() uint64 { return 1e11 + rand.Uint64N(8e11) }

// otherRouters asks the routers of the other nodes about their clients.
type otherRouters struct {
	members  *members.Roster
	gatherer *gather.Gatherer
}

// routerParts returns the parts with which r answers them.
func routerParts(r *router.Router) subcommand.Table {
	return subcommand.Table{
		usage.ClientLinesPart: {Max: limit.ClientListWords, Run: clientsPart(r)},
		askersPart:            {Min: 1, Max: 1, Run: slotAskersPart(r)},
		"review":              {Min: 2, Max: 1 + placement.MaxUsers, Run: reviewPart(r)},
		"pubsub":              {Min: 1, Max: 1 + router.MaxPubSubWords, Run: pubsubPart(r)},
	}
}

// clientsPart returns the function that answers a request for this node's part of CLIENT LIST.
func clientsPart(r *router.Router) subcommand.Func {
	return func(_ context.Context, words []string) resp.Value { return r.ClientListPart(words) }
}

// clientListParts implements router.Config.ClientListParts.
func (o otherRouters) clientListParts(ctx context.Context, words []string) resp.Value {
	return o.gatherer.Arrays(ctx, o.members.Others(), usage.ClientLinesPart, words)
}

// reviewPart returns the function that answers the request "review version user …" of reviewOthers.
func reviewPart(r *router.Router) subcommand.Func {
	return func(ctx context.Context, words []string) resp.Value {
		version, err := strconv.ParseUint(words[0], 10, 64)
		if err != nil {
			return subcommand.ErrSyntax
		}
		r.ReviewClients(ctx, version, words[1:])
		return resp.Array()
	}
}

// reviewOthers implements router.Config.ReviewOthers.
func (o otherRouters) reviewOthers(ctx context.Context, version uint64, users []string) {
	o.gatherer.Arrays(ctx, o.members.Others(), "review", append([]string{strconv.FormatUint(version, 10)}, users...))
}

const (
	askersPart = "slotaskers"
	// askersTimeout limits the exchange of shareSlotAskers, because it delays a stop.
	askersTimeout = 400 * time.Millisecond
)

// slotAskersPart returns the function that answers the request of shareSlotAskers.
func slotAskersPart(r *router.Router) subcommand.Func {
	return func(_ context.Context, words []string) resp.Value {
		var theirs map[string]time.Time
		if err := json.Unmarshal([]byte(words[0]), &theirs); err != nil {
			return subcommand.ErrSyntax
		}
		return subcommand.Reply(r.ShareSlotAskers(theirs), nil)
	}
}

// shareSlotAskers exchanges the programs that have asked for the slots with all other nodes; see Router.ShareSlotAskers.
func (o otherRouters) shareSlotAskers(r *router.Router) {
	ctx, cancel := context.WithTimeout(context.Background(), askersTimeout)
	defer cancel()
	request := []string{askersPart, string(subcommand.Reply(r.ShareSlotAskers(nil), nil).Str)}
	var wg sync.WaitGroup
	for _, node := range o.members.Others() {
		wg.Go(func() {
			var theirs map[string]time.Time
			_ = json.Unmarshal(o.gatherer.AskPart(ctx, node.ID, request).Str, &theirs) // a node that is late, or of 1.2, adds none
			r.ShareSlotAskers(theirs)
		})
	}
	wg.Wait()
}

// pubsubPart returns the function that answers a request for this node's part of PUBSUB.
func pubsubPart(r *router.Router) subcommand.Func {
	return func(_ context.Context, words []string) resp.Value { return r.PubSubPart(words) }
}

// pubsubParts implements router.Config.PubSubParts. It leaves out the nodes that do not answer, because their
// subscribers get no messages either.
func (o otherRouters) pubsubParts(ctx context.Context, words []string) resp.Value {
	return o.gatherer.Arrays(ctx, o.members.Table().Nodes(), "pubsub", words)
}
