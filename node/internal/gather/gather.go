package gather

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"millrace/internal/protocol/call"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// Some subcommands of MILLRACE need a part from each node. The node that the client asks sends an Admin call
// "PART name word …" to all nodes, itself included, and merges their JSON.

const (
	partRequest = "PART"
	// Timeout is how long a node may take for its part.
	Timeout = 3 * time.Second
	// partWorkers make parts, and partQueue requests may wait for them. Others are refused.
	partWorkers = 2
	partQueue   = 32
	// maxGathers bounds the subcommands that hold the parts of all nodes at once. Others wait.
	maxGathers = 4
)

var errManyGathers = resp.Err(fmt.Sprintf("OVERLOADED Too many clients ask about the cluster at once: a node serves %d.", maxGathers))

// Gatherer asks all nodes for their parts, and answers the requests for this node's.
type Gatherer struct {
	members *members.Roster
	caller  *leadercall.Caller
	slots   chan struct{} // holds a value for each gather that runs
	Parts   subcommand.Table
}

// New returns a Gatherer without parts. Its owner sets them before the node takes calls.
func New(ms *members.Roster, caller *leadercall.Caller) *Gatherer {
	return &Gatherer{members: ms, caller: caller, slots: make(chan struct{}, maxGathers)}
}

// SentinelPart names the only part that has a queue of its own.
const SentinelPart = "sentinel"

// AsksPart reports whether c is a request for a part.
func AsksPart(c *call.Call) bool {
	return c.Kind == call.Admin && len(c.Cmds) == 1 && len(c.Cmds[0]) > 1 && string(c.Cmds[0][0]) == partRequest
}

// waitingPart is a request in the queue of Gatherer.work.
type waitingPart struct {
	call     *call.Call
	deadline time.Time
}

// Queues holds the requests for this node's parts until a worker of a Gatherer takes them.
type Queues struct {
	ordinary chan waitingPart
	quick    chan waitingPart // those that clients wait for, and that must not stand behind a backup
}

// NewQueues returns empty queues.
func NewQueues() Queues {
	return Queues{ordinary: make(chan waitingPart, partQueue), quick: make(chan waitingPart, partQueue)}
}

// Add queues c, or refuses it if its queue is full.
func (q Queues) Add(c *call.Call) {
	queue := q.ordinary
	if string(c.Cmds[0][1]) == SentinelPart {
		queue = q.quick
	}
	select {
	case queue <- waitingPart{c, time.Now().Add(Timeout)}:
	default:
		c.Done(call.Result{Err: call.ErrOverloaded})
	}
}

// Serve answers the requests in q with parts until ctx ends.
func (g *Gatherer) Serve(ctx context.Context, q Queues) error {
	var workers sync.WaitGroup
	for range partWorkers {
		workers.Go(func() { g.work(ctx, q.ordinary) })
	}
	workers.Go(func() { g.work(ctx, q.quick) })
	workers.Wait()
	return nil
}

// work answers the requests for parts in a queue until ctx ends.
func (g *Gatherer) work(ctx context.Context, queue <-chan waitingPart) {
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-queue:
			ctx, cancel := context.WithDeadline(ctx, p.deadline)
			res := call.Result{Err: call.ErrTimeout}
			if v := g.Parts.Run(ctx, partRequest, p.call.Cmds[0][1:]); ctx.Err() == nil {
				res = call.Result{Reply: resp.Encode(v, int(p.call.Proto))}
			}
			cancel()
			p.call.Done(res)
		}
	}
}

// All asks all nodes for a part, and answers the JSON of the result of merge. merge gets the parts by node ID, and the
// nodes that did not answer. If a node refuses the request, that is the answer.
func All[T any](ctx context.Context, g *Gatherer, request []string, merge func(parts map[string]T, missing []string) any) resp.Value {
	return AllWith(ctx, g, func(ctx context.Context, node string) resp.Value { return g.AskPart(ctx, node, request) }, merge)
}

// AllWith is All for a part that may take more than one request. ask returns the reply of a node, or null if none comes.
func AllWith[T any](ctx context.Context, g *Gatherer, ask func(ctx context.Context, node string) resp.Value, merge func(parts map[string]T, missing []string) any) resp.Value {
	if g.members.Dir.ClusterID() == "" {
		return subcommand.Reply(nil, members.ErrNoCluster)
	}
	select {
	case g.slots <- struct{}{}:
		defer func() { <-g.slots }()
	case <-time.After(Timeout):
		return errManyGathers
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	nodes := g.members.Table().Nodes()
	replies := make([]resp.Value, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { replies[i] = ask(ctx, node.ID) })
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
	return subcommand.Reply(merge(got, missing), nil)
}

// Arrays asks nodes for a part that is an array, and returns an array of these. It leaves out a node that does not answer within
// Timeout. ctx bounds only the wait for other gathers.
func (g *Gatherer) Arrays(ctx context.Context, nodes []*placement.Node, name string, words []string) resp.Value {
	select {
	case g.slots <- struct{}{}:
		defer func() { <-g.slots }()
	case <-ctx.Done():
		return errManyGathers
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), Timeout)
	defer cancel()
	parts := make([]resp.Value, len(nodes))
	request := append([]string{name}, words...)
	var wg sync.WaitGroup
	for i, node := range nodes {
		if node.ID == g.members.ID {
			parts[i] = g.Parts[name].Run(ctx, words)
			continue
		}
		wg.Go(func() { parts[i] = g.AskPart(ctx, node.ID, request) })
	}
	wg.Wait()
	return resp.Array(slices.DeleteFunc(parts, func(v resp.Value) bool { return v.Kind != resp.KindArray })...)
}

// AskOne returns the part of one node, or NoAnswer if none comes within Timeout.
func (g *Gatherer) AskOne(ctx context.Context, node string, request ...string) resp.Value {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if v := g.AskPart(ctx, node, request); !v.IsNull() {
		return v
	}
	return NoAnswer(node)
}

// NoAnswer returns the reply for a request that a node has not answered.
func NoAnswer(node string) resp.Value {
	return resp.Err(fmt.Sprintf("TRYAGAIN node %.8q does not answer", node))
}

// AskPart returns the reply of a node, or null if none comes.
func (g *Gatherer) AskPart(ctx context.Context, node string, request []string) resp.Value {
	v, _, _ := resp.ParseValue(g.AskPartEncoded(ctx, node, request)) // null after an error
	return v
}

// AskPartEncoded returns the reply of a node in RESP3, or nil if none comes. It asks again if there was no connection,
// because two nodes without a common shard connect only when they have something to say.
func (g *Gatherer) AskPartEncoded(ctx context.Context, node string, request []string) []byte {
	for try := 0; try < 3 && g.members.Alive(node); try++ {
		reply, err := g.caller.AskEncoded(ctx, node, leadercall.NewCall(placement.MetaShard, 0, call.Admin, leadercall.Words(append([]string{partRequest}, request...))))
		if !errors.Is(err, call.ErrNotSent) {
			return reply
		}
		time.Sleep(leadercall.Pause)
	}
	return nil
}
