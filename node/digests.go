package node

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"millrace/call"
	"millrace/internal/tick"
	"millrace/placement"
	"millrace/resp"
	"millrace/shard"
)

const (
	// productionDigestEvery is the DigestEvery of shards, the same on all nodes. At 1,000 records a second, a
	// part of the state is digested each quarter of a minute, or less often if it is large.
	productionDigestEvery = 1 << 14
	// productionDigestBytes is the size of these parts.
	productionDigestBytes = 256 << 20
	// digestInterval is the time between two comparisons with other replicas.
	digestInterval = 30 * time.Second
	// digestsRequest is an Admin call that any replica answers, with its digests as JSON.
	digestsRequest = "DIGESTS"
)

// asksDigests reports whether c asks for the digests of a replica.
func asksDigests(c *call.Call) bool {
	return c.Kind == call.Admin && len(c.Cmds) == 1 && len(c.Cmds[0]) == 1 && string(c.Cmds[0][0]) == digestsRequest
}

func digestsOf(s *shard.Shard) resp.Value {
	b, err := json.Marshal(s.Digests())
	if err != nil {
		return resp.Err("ERR " + err.Error())
	}
	return resp.Bulk(b)
}

// difference is a replica whose state is not that of the leader.
type difference struct {
	shard uint32
	node  string
	index uint64 // of the last record that both had applied
}

// firstDifference returns the index at which two replicas have different digests of the same part, or 0.
func firstDifference(a, b []shard.Digest) uint64 {
	type place struct{ index, part, parts uint64 }
	sums := make(map[place]shard.Digest, len(a))
	for _, d := range a {
		sums[place{d.Index, d.Part, d.Parts}] = d
	}
	for _, d := range b {
		if own, ok := sums[place{d.Index, d.Part, d.Parts}]; ok && own.Sum != d.Sum {
			return d.Index
		}
	}
	return 0
}

// compareDigests compares the replicas of the shards that this node leads with its own, until ctx ends.
func (n *Node) compareDigests(ctx context.Context) error {
	t := time.NewTimer(tick.Until(digestInterval))
	defer t.Stop()
	known := make(map[difference]bool)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			t.Reset(tick.Until(digestInterval))
		}
		found := n.differences(ctx)
		for _, d := range found {
			if !known[d] {
				n.log.Error("a replica has other data than the leader", "shard", d.shard, "replica", d.node, "index", d.index)
			}
		}
		clear(known)
		for _, d := range found {
			known[d] = true
		}
		n.differing.Store(&found)
	}
}

// differences asks the other replicas of all shards that this node leads.
func (n *Node) differences(ctx context.Context) (out []difference) {
	for id, s := range n.replicas.all() {
		own := s.Digests()
		st := s.Status()
		if id == placement.MetaShard || st.Leader != n.id || len(own) == 0 {
			continue
		}
		for _, other := range append(st.Voters, st.Nonvoters...) {
			if other == n.id {
				continue
			}
			actx, cancel := context.WithTimeout(ctx, probeTimeout)
			v, err := n.caller.ask(actx, other, newCall(id, 0, call.Admin, [][]byte{[]byte(digestsRequest)}))
			cancel()
			var theirs []shard.Digest
			if err != nil || v.IsErr() || json.Unmarshal(v.Str, &theirs) != nil {
				continue // the node is down, or has another version
			}
			if at := firstDifference(own, theirs); at != 0 {
				out = append(out, difference{id, other, at})
			}
		}
	}
	return out
}

// differ returns the replicas that differed at the last comparison.
func (n *Node) differ() []difference {
	if d := n.differing.Load(); d != nil {
		return *d
	}
	return nil
}

// String returns the sentence for status.
func (d difference) String() string {
	return fmt.Sprintf("shard %d: the replica on %.8s has other data than the leader at record %d", d.shard, d.node, d.index)
}
