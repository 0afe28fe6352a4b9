package node

import (
	"context"
	"encoding/json"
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
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			t.Reset(tick.Until(digestInterval))
		}
		for id, s := range n.replicas.all() {
			found := n.differences(ctx, id, s)
			for node, index := range found {
				if s.Differing()[node] == 0 {
					n.log.Error("a replica has other data than the leader", "shard", id, "replica", node, "index", index)
				}
			}
			s.NoteDiffering(found)
		}
	}
}

// differences asks the other replicas of a shard, if this node leads it. It maps the nodes of those
// that differ to the index of the last record that both had applied.
func (n *Node) differences(ctx context.Context, id uint32, s *shard.Shard) map[string]uint64 {
	own, st := s.Digests(), s.Status()
	if id == placement.MetaShard || st.Leader != n.id || len(own) == 0 {
		return nil
	}
	found := make(map[string]uint64)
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
			found[other] = at
		}
	}
	return found
}

// differing returns the number of replicas that differed at the last comparison.
func (n *Node) differing() (replicas int) {
	for _, s := range n.replicas.all() {
		replicas += len(s.Differing())
	}
	return replicas
}
