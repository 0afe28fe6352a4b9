package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"millrace/internal/protocol/call"
	"millrace/node/placement"
	"millrace/resp"
)

// Some subcommands of MILLRACE need a part from each node. The node that the client asks sends an Admin call
// "PART name word …" to all nodes, itself included, and merges their JSON.

const (
	partRequest = "PART"
	// partTimeout is how long a node may take for its part.
	partTimeout = 3 * time.Second
	// partWorkers make parts, and partQueue requests may wait for them. Others are refused.
	partWorkers = 2
	partQueue   = 32
	// maxGathers bounds the subcommands that hold the parts of all nodes at once. Others wait.
	maxGathers = 4
)

var errManyGathers = resp.Err(fmt.Sprintf("OVERLOADED Too many clients ask about the cluster at once: a node serves %d.", maxGathers))

// gatherer asks all nodes for their parts, and answers the requests for this node's.
type gatherer struct {
	members *members
	caller  *leaderCaller
	slots   chan struct{} // holds a value for each gather that runs
	parts   subcommands
}

// asksPart reports whether c is a request for a part.
func asksPart(c *call.Call) bool {
	return c.Kind == call.Admin && len(c.Cmds) == 1 && len(c.Cmds[0]) > 1 && string(c.Cmds[0][0]) == partRequest
}

// waitingPart is a request in the queue of gatherer.serve.
type waitingPart struct {
	call     *call.Call
	deadline time.Time
}

// queuePart hands c to gatherer.serve, or refuses it.
func (r *replicas) queuePart(c *call.Call) {
	queue := r.parts
	if string(c.Cmds[0][1]) == sentinelPart {
		queue = r.quickParts
	}
	select {
	case queue <- waitingPart{c, time.Now().Add(partTimeout)}:
	default:
		c.Done(call.Result{Err: call.ErrOverloaded})
	}
}

// serve answers the requests for parts in a queue until ctx ends.
func (g *gatherer) serve(ctx context.Context, queue <-chan waitingPart) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case p := <-queue:
			ctx, cancel := context.WithDeadline(ctx, p.deadline)
			res := call.Result{Err: call.ErrTimeout}
			if v := g.parts.run(ctx, partRequest, p.call.Cmds[0][1:]); ctx.Err() == nil {
				res = call.Result{Reply: resp.Encode(v, int(p.call.Proto))}
			}
			cancel()
			p.call.Done(res)
		}
	}
}

// gather asks all nodes for a part, and answers the JSON of the result of merge. merge gets the parts by node ID, and the
// nodes that did not answer. If a node refuses the request, that is the answer.
func gather[T any](ctx context.Context, g *gatherer, request []string, merge func(parts map[string]T, missing []string) any) resp.Value {
	if g.members.dir.ClusterID() == "" {
		return operated(nil, errNoCluster)
	}
	select {
	case g.slots <- struct{}{}:
		defer func() { <-g.slots }()
	case <-time.After(partTimeout):
		return errManyGathers
	}
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	nodes := g.members.maps.Table().Nodes()
	replies := make([]resp.Value, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { replies[i] = g.askPart(ctx, node.ID, request) })
	}
	wg.Wait()
	got, missing := make(map[string]T), []string{}
	for i, v := range replies {
		var part T
		switch {
		case v.IsErr():
			return v
		case json.Unmarshal(v.Str, &part) != nil:
			missing = append(missing, nodes[i].ID)
		default:
			got[nodes[i].ID] = part
		}
	}
	return operated(merge(got, missing), nil)
}

// arrays asks nodes for a part that is an array, and returns an array of these. It leaves out a node that does not answer within
// partTimeout. ctx bounds only the wait for other gathers.
func (g *gatherer) arrays(ctx context.Context, nodes []*placement.Node, name string, words []string) resp.Value {
	select {
	case g.slots <- struct{}{}:
		defer func() { <-g.slots }()
	case <-ctx.Done():
		return errManyGathers
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), partTimeout)
	defer cancel()
	parts := make([]resp.Value, len(nodes))
	request := append([]string{name}, words...)
	var wg sync.WaitGroup
	for i, node := range nodes {
		if node.ID == g.members.id {
			parts[i] = g.parts[name].run(ctx, words)
			continue
		}
		wg.Go(func() { parts[i] = g.askPart(ctx, node.ID, request) })
	}
	wg.Wait()
	return resp.Array(slices.DeleteFunc(parts, func(v resp.Value) bool { return v.Kind != resp.KindArray })...)
}

func (g *gatherer) askOne(ctx context.Context, node string, request ...string) resp.Value {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	if v := g.askPart(ctx, node, request); !v.IsNull() {
		return v
	}
	return errNoAnswer(node)
}

func errNoAnswer(node string) resp.Value {
	return resp.Err(fmt.Sprintf("TRYAGAIN node %.8q does not answer", node))
}

// askPart returns the reply of a node, or null if none comes.
func (g *gatherer) askPart(ctx context.Context, node string, request []string) resp.Value {
	v, _, _ := resp.ParseValue(g.askPartEncoded(ctx, node, request)) // null after an error
	return v
}

// askPartEncoded returns the reply of a node in RESP3, or nil if none comes. It asks again if there was no connection,
// because two nodes without a common shard connect only when they have something to say.
func (g *gatherer) askPartEncoded(ctx context.Context, node string, request []string) []byte {
	for try := 0; try < 3 && g.members.alive(node); try++ {
		reply, err := g.caller.askEncoded(ctx, node, newCall(placement.MetaShard, 0, call.Admin, words(append([]string{partRequest}, request...))))
		if !errors.Is(err, call.ErrNotSent) {
			return reply
		}
		time.Sleep(leaderCallPause)
	}
	return nil
}
