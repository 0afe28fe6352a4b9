package books

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/internal/base/wake"
	"millrace/internal/protocol/call"
	"millrace/shard"
)

// network carries calls and Raft's messages to the replicas, and knows their leaders. It implements call.Nodes and call.Leaders.
type network struct {
	t          *testing.T
	replicas   sync.Map // *shard.Shard by place
	forwarded  sync.Map // the *call.Call that a replica has got, by the *call.Call of its sender
	transfers  sync.WaitGroup
	unattended wake.Signal // a shard has work for the courier

	mu         sync.Mutex // guards the fields below
	transports map[place]*raft.InmemTransport
	leaders    map[uint32]leader
	changed    chan struct{} // closed when leaders changes
	untilLoss  int           // counts down the replies to writes, and the one that reaches zero is lost
}

// place names a replica.
type place struct {
	node  string
	shard uint32
}

type leader struct {
	node string
	term uint64
}

func newNetwork(t *testing.T) *network {
	return &network{
		t: t, unattended: wake.NewSignal(), changed: make(chan struct{}),
		transports: make(map[place]*raft.InmemTransport), leaders: make(map[uint32]leader),
	}
}

// replica returns nil while the cluster starts.
func (n *network) replica(node string, id uint32) *shard.Shard {
	r, _ := n.replicas.Load(place{node, id})
	replica, _ := r.(*shard.Shard)
	return replica
}

// transport returns a new transport for a replica, which is connected with those of the other replicas of its shard.
func (n *network) transport(node string, id uint32) raft.Transport {
	n.mu.Lock()
	defer n.mu.Unlock()
	addr, own := raft.NewInmemTransport(raft.ServerAddress(node))
	n.transports[place{node, id}] = own
	for at, other := range n.transports {
		if at.shard == id && other != own {
			own.Connect(other.LocalAddr(), other)
			other.Connect(addr, own)
		}
	}
	return own
}

func (n *network) Probe(_ context.Context, node string, id uint32) (call.Probe, error) {
	if r := n.replica(node, id); r != nil {
		return r.Probe(), nil
	}
	return call.Probe{}, nil
}

func (n *network) Submit(node string, calls ...*call.Call) {
	copies := make([]*call.Call, len(calls))
	for i, c := range calls {
		copies[i] = new(*c)
		copies[i].Done = func(res call.Result) { n.answer(c, res) }
		n.forwarded.Store(c, copies[i])
	}
	n.replica(node, calls[0].Shard).Submit(copies...)
}

func (n *network) Cancel(node string, c *call.Call) {
	if forwarded, ok := n.forwarded.Load(c); ok {
		n.replica(node, c.Shard).Cancel(forwarded.(*call.Call))
	}
}

// answer passes a result to the sender of c. If the reply is to be lost, the sender sees what it would see after the leader's
// death: the outcome is unknown, and another node leads.
func (n *network) answer(c *call.Call, res call.Result) {
	n.forwarded.Delete(c)
	if !n.loses(c, res) {
		c.Done(res)
		return
	}
	n.transfers.Go(func() {
		n.changeLeader(c.Shard)
		c.Done(call.Result{Err: call.ErrInDoubt})
	})
}

// loseReply makes the network lose the nth reply to a write from now on. Zero takes that back.
func (n *network) loseReply(nth int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.untilLoss = nth
}

func (n *network) loses(c *call.Call, res call.Result) bool {
	writes := c.Kind == call.Write || c.Kind == call.Block
	isNull := bytes.HasPrefix(res.Reply, []byte("*-1")) || bytes.HasPrefix(res.Reply, []byte("_"))
	if !writes || res.Err != nil || isNull {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.untilLoss--
	return n.untilLoss == 0
}

// awaitLeaders returns when each shard has had a leader.
func (n *network) awaitLeaders() {
	for id := uint32(1); id <= shardCount; {
		changed := n.Watch(id)
		if node, _ := n.Get(id); node == "" {
			<-changed
		} else {
			id++
		}
	}
}

// changeLeader hands a shard to the next node.
func (n *network) changeLeader(id uint32) {
	from, _ := n.Get(id)
	to := nodeIDs[(slices.Index(nodeIDs, from)+1)%len(nodeIDs)]
	_ = n.replica(from, id).Transfer(n.t.Context(), to) // it fails if another change is under way, which serves as well
}

func (n *network) Get(id uint32) (node string, term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leaders[id].node, n.leaders[id].term
}

func (n *network) Learn(id uint32, node string, term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if node != "" && term > n.leaders[id].term {
		n.leaders[id] = leader{node, term}
		close(n.changed)
		n.changed = make(chan struct{})
	}
}

func (n *network) Watch(uint32) <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}
