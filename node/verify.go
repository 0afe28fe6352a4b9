package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"

	"millrace/admin"
	"millrace/call"
	"millrace/command"
	"millrace/placement"
	"millrace/resp"
	"millrace/shard"
)

// MILLRACE DIGEST START shard [MiB a second]: puts a mark into the shard's log, and answers its token.
func digestStart(n *Node, ctx context.Context, argv []string) resp.Value {
	s, err := n.shardNamed(argv[0])
	if err != nil {
		return operated(nil, err)
	}
	mib := uint64(50)
	if len(argv) > 1 {
		if mib, err = strconv.ParseUint(argv[1], 10, 16); err != nil || mib == 0 {
			return command.ErrNotInteger
		}
	}
	token := 1 + rand.Uint64N(1<<52) // clients may keep it in a double
	_, err = n.caller.do(ctx, s.ID, call.Write, words([]string{"_MARK", fmt.Sprint(token), fmt.Sprint(mib << 20)})...)
	return operated(token, err)
}

// MILLRACE DIGEST GET shard token: how far each replica is, and where those that are done differ.
func digestGet(n *Node, ctx context.Context, argv []string) resp.Value {
	s, err := n.shardNamed(argv[0])
	if err != nil {
		return operated(nil, err)
	}
	token, err := strconv.ParseUint(argv[1], 10, 64)
	if err != nil || token == 0 {
		return command.ErrNotInteger
	}
	return gather(ctx, n, []string{"digest", argv[0]}, func(parts map[string]shard.Verification, _ []string) any {
		return compareReplicas(s, token, parts)
	})
}

func digestPart(n *Node, _ context.Context, argv []string) resp.Value {
	id, _ := strconv.ParseUint(argv[0], 10, 32) // digestGet has checked it
	if s := n.replicas.get(uint32(id)); s != nil {
		return operated(s.Verification(), nil)
	}
	return operated(shard.Verification{}, nil)
}

// compareReplicas returns a digest for each replica of s.
func compareReplicas(s *placement.Shard, token uint64, parts map[string]shard.Verification) []admin.Digest {
	out, done := make([]admin.Digest, len(s.Replicas)), make(map[int][]uint64)
	for i, node := range s.Replicas {
		v, answered := parts[node]
		state := admin.DigestReading
		switch {
		case !answered:
			state = admin.DigestSilent
		case v.Token != token:
			state, v = admin.DigestWaiting, shard.Verification{}
		case v.Failed:
			state = admin.DigestFailed
		case len(v.Sums) == int(s.Last-s.First)+1:
			state, done[i] = admin.DigestDone, v.Sums
		}
		out[i] = admin.Digest{Shard: s.ID, Node: node, State: state, Index: v.Index, Keys: v.Keys, Bytes: v.Bytes, Differs: []int{}}
	}
	for i, sums := range done {
		for slot, sum := range sums {
			alike := 0
			for _, other := range done {
				if other[slot] == sum {
					alike++
				}
			}
			if 2*alike <= len(done) {
				out[i].Differs = append(out[i].Differs, int(s.First)+slot)
			}
		}
	}
	return out
}
