package node

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"millrace/call"
	"millrace/node/census"
	"millrace/placement"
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

// parts are the requests that a node answers about itself.
var parts = subcommands{
	"streams":  {min: 1, max: 10, run: listingPart(census.Streams)},
	"groups":   {min: 1, max: 10, run: listingPart(census.Groups)},
	"history":  {min: 1, max: maxSeries + 2, run: historyPart},
	"events":   {max: 4, run: eventsPart},
	"digest":   {min: 1, max: 1, run: digestPart},
	"mirrors":  {run: mirrorsPart},
	"open":     {min: 2, max: 2, run: openPart},
	"piece":    {min: 4, max: 4, run: piecePart},
	"log":      {min: 3, max: 3, run: logPart},
	"lease":    {min: 2, max: 2, run: leasePart},
	"archived": {min: 2, max: 2, run: archivedPart},
}

// asksPart reports whether c is a request for a part.
func asksPart(c *call.Call) bool {
	return c.Kind == call.Admin && len(c.Cmds) == 1 && len(c.Cmds[0]) > 1 && string(c.Cmds[0][0]) == partRequest
}

// waitingPart is a request in the queue of serveParts.
type waitingPart struct {
	call     *call.Call
	deadline time.Time
}

// queuePart hands c to serveParts, or refuses it.
func (r *replicas) queuePart(c *call.Call) {
	select {
	case r.parts <- waitingPart{c, time.Now().Add(partTimeout)}:
	default:
		c.Done(call.Result{Err: call.ErrOverloaded})
	}
}

// serveParts answers requests for parts until ctx ends.
func (n *Node) serveParts(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case p := <-n.replicas.parts:
			ctx, cancel := context.WithDeadline(ctx, p.deadline)
			res := call.Result{Err: call.ErrTimeout}
			if v := parts.run(n, ctx, partRequest, p.call.Cmds[0][1:]); ctx.Err() == nil {
				res = call.Result{Reply: resp.Encode(v, int(p.call.Proto))}
			}
			cancel()
			p.call.Done(res)
		}
	}
}

// gather asks all nodes for a part, and answers the JSON of the result of merge. merge gets the parts by node ID, and the
// nodes that did not answer. If a node refuses the request, that is the answer.
func gather[T any](ctx context.Context, n *Node, request []string, merge func(parts map[string]T, missing []string) any) resp.Value {
	if n.dir.ClusterID() == "" {
		return operated(nil, errNoCluster)
	}
	select {
	case n.gathers <- struct{}{}:
		defer func() { <-n.gathers }()
	case <-time.After(partTimeout):
		return resp.Err("OVERLOADED Too many clients ask about the cluster at once.")
	}
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	nodes := n.maps.Table().Nodes()
	replies := make([]resp.Value, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { replies[i] = n.askPart(ctx, node.ID, request) })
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

// askPart returns the reply of a node, or null if none comes.
func (n *Node) askPart(ctx context.Context, node string, request []string) resp.Value {
	v, _, _ := resp.ParseValue(n.askPartEncoded(ctx, node, request)) // null after an error
	return v
}

// askPartEncoded returns the reply of a node in RESP3, or nil if none comes. It asks again if there was no connection,
// because two nodes without a common shard connect only when they have something to say.
func (n *Node) askPartEncoded(ctx context.Context, node string, request []string) []byte {
	for try := 0; try < 3 && n.alive(node); try++ {
		reply, err := n.caller.askEncoded(ctx, node, newCall(placement.MetaShard, 0, call.Admin, words(append([]string{partRequest}, request...))))
		if !errors.Is(err, call.ErrNotSent) {
			return reply
		}
		time.Sleep(leaderCallPause)
	}
	return nil
}
