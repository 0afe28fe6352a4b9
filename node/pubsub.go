package node

import (
	"context"
	"slices"
	"sync"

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
	select {
	case g.slots <- struct{}{}:
		defer func() { <-g.slots }()
	case <-ctx.Done():
		return errManyGathers
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), partTimeout)
	defer cancel()
	nodes := g.members.maps.Table().Nodes()
	parts := make([]resp.Value, len(nodes))
	request := append([]string{"pubsub"}, words...)
	var wg sync.WaitGroup
	for i, node := range nodes {
		if node.ID == g.members.id {
			parts[i] = g.parts["pubsub"].run(ctx, words)
			continue
		}
		wg.Go(func() { parts[i] = g.askPart(ctx, node.ID, request) })
	}
	wg.Wait()
	return resp.Array(slices.DeleteFunc(parts, func(v resp.Value) bool { return v.Kind != resp.KindArray })...)
}
