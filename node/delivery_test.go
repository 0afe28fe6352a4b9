package node

import (
	"context"
	"errors"
	"strings"
	"testing"

	"millrace/internal/protocol/call"
	"millrace/node/placement"
)

// TestDelivery sends the same requests to this node, which has a replica of the meta group
// but none of shard 9, and to a node that is not connected.
func TestDelivery(t *testing.T) {
	checkGoroutines(t)
	c := testConfig(t.TempDir())
	c.BootstrapExpect = 3
	n, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
	}()
	other := strings.Repeat("9", 40)
	for node, want := range map[string]error{n.members.ID: call.ErrNoShard, other: call.ErrNotSent} {
		answer := make(chan call.Result, 1)
		c := &call.Call{Shard: 9, Kind: call.Block, Proto: 2, TimeoutMS: 1000, Done: func(r call.Result) { answer <- r }}
		n.shards.Delivery.Submit(node, c)
		if res := <-answer; !errors.Is(res.Err, want) {
			t.Errorf("Submit to %.8s: %v, want %v", node, res.Err, want)
		}
		n.shards.Delivery.Cancel(node, c) // nothing is waiting
	}
	for shard, hosted := range map[uint32]bool{placement.MetaShard: true, 9: false} {
		if p, err := n.shards.Delivery.Probe(context.Background(), n.members.ID, shard); err != nil || p.Hosted != hosted {
			t.Errorf("Probe of shard %d here: %+v, %v", shard, p, err)
		}
	}
	if _, err := n.shards.Delivery.Probe(context.Background(), other, placement.MetaShard); !errors.Is(err, call.ErrNotSent) {
		t.Errorf("Probe of another node: %v", err)
	}
}
