package node

import (
	"context"

	"millrace/resp"
	"millrace/router"
)

// pubsubPart returns the function that answers a request for this node's part of PUBSUB.
func pubsubPart(r *router.Router) runFunc {
	return func(_ context.Context, words []string) resp.Value { return r.PubSubPart(words) }
}

// pubsubParts implements router.Config.PubSubParts. It leaves out the nodes that do not answer, because their
// subscribers get no messages either.
func (g *gatherer) pubsubParts(ctx context.Context, words []string) resp.Value {
	return g.arrays(ctx, g.members.maps.Table().Nodes(), "pubsub", words)
}
