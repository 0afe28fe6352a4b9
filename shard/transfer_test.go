package shard

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
)

// hangingEndpoint lets some messages to one node hang until the endpoint is closed.
type hangingEndpoint struct {
	*testEndpoint
	*hangs
}

// hangs names the nodes whose messages hang. nil stands for none.
type hangs struct {
	ack        atomic.Pointer[string] // this node stores records, but its answer hangs
	timeoutNow atomic.Pointer[string] // TimeoutNow hangs on its way to this node
}

func (e hangingEndpoint) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if node := e.ack.Load(); node == nil || *node != string(id) || len(args.Entries) == 0 {
		return e.testEndpoint.AppendEntries(id, to, args, resp)
	}
	args.LeaderCommitIndex = 0 // a node that applies the records would prove that it has them
	_ = e.testEndpoint.AppendEntries(id, to, args, resp)
	<-e.closed
	return errCut
}

func (e hangingEndpoint) TimeoutNow(id raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if node := e.timeoutNow.Load(); node != nil && *node == string(id) {
		<-e.closed
		return errCut
	}
	return e.testEndpoint.TimeoutNow(id, to, args, resp)
}

// hangingCluster starts three replicas, which all have one element in the list k.
func hangingCluster(t *testing.T) (*testCluster, *hangs) {
	t.Helper()
	c, h := newTestCluster(t, "a", "b", "c"), new(hangs)
	c.tune = func(id string, cfg *Config) {
		cfg.Transport = func() raft.Transport { return hangingEndpoint{c.net.endpoint(id).(*testEndpoint), h} }
	}
	c.startAll()
	c.leader().mustDo(t, call.Write, "APPEND", "k", "first")
	c.converge()
	return c, h
}

// A log of the right length may end with records of another term, so a target must have acknowledged
// the last record. Otherwise the transfer is refused, and the leader goes on writing.
func TestTransferWithoutAck(t *testing.T) { onFakeClock(t, testTransferWithoutAck) }

func testTransferWithoutAck(t *testing.T) {
	c, h := hangingCluster(t)
	old := c.leader()
	target := c.nodes[c.others(old.id)[0]]
	h.ack.Store(&target.id)
	old.mustDo(t, call.Write, "APPEND", "k", "second")
	c.eventually("the target has the record", func() bool { return target.shard.Probe().LastIndex == old.shard.Probe().LastIndex })

	if err := old.shard.Transfer(background(t), target.id); !errors.Is(err, ErrNotCaughtUp) {
		t.Fatalf("error %v, want ErrNotCaughtUp", err)
	}
	if got := old.mustDo(t, call.Write, "APPEND", "k", "third"); got != ":3\r\n" {
		t.Fatalf("reply %q, want 3", got)
	}
}

// While a TimeoutNow still hangs, the leader writes again in the same term, and can choose another target.
func TestTransferToSilentTarget(t *testing.T) { onFakeClock(t, testTransferToSilentTarget) }

func testTransferToSilentTarget(t *testing.T) {
	c, h := hangingCluster(t)
	old := c.leader()
	term, others := old.shard.leads(), c.others(old.id)
	h.timeoutNow.Store(&others[0])

	if err := old.shard.Transfer(background(t), others[0]); !errors.Is(err, ErrTransfer) {
		t.Fatalf("error %v, want ErrTransfer", err)
	}
	if got := old.mustDo(t, call.Write, "APPEND", "k", "second"); got != ":2\r\n" || old.shard.leads() != term {
		t.Fatalf("reply %q in term %d, want 2 in term %d", got, old.shard.leads(), term)
	}
	c.converge()
	if err := old.shard.Transfer(background(t), others[1]); err != nil {
		t.Fatal(err)
	}
	c.eventually("the second target leads", func() bool { return c.leader().id == others[1] })
}
