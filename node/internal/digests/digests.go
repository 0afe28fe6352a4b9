package digests

import (
	"context"
	"encoding/json"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"time"

	"millrace/admin"
	"millrace/internal/base/input"
	"millrace/internal/base/tick"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/node/internal/gather"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/shard"
)

const (
	// digestInterval is the time between two comparisons with other replicas, unless there is a new sample.
	digestInterval = 30 * time.Second
	// sampleInterval is the time between two looks whether a shard is idle or has a new sample.
	sampleInterval = 5 * time.Second
	// sampleLooks is the number of looks at which a new sample is compared, because other replicas may finish theirs later.
	sampleLooks = 3
)

// Service finds replicas whose data differs: all the time, and on MILLRACE DIGEST.
type Service struct {
	Log      *slog.Logger
	Members  *members.Roster
	Replicas *replicas.Set
	Caller   *leadercall.Caller
	Gatherer *gather.Gatherer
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

// Watch compares the replicas of the shards that this node leads with its own, until ctx ends.
func (d *Service) Watch(ctx context.Context) error {
	var schedules map[uint32]comparisons
	for tick.Sleep(ctx, tick.Until(sampleInterval)) {
		next := make(map[uint32]comparisons)
		for id, s := range d.Replicas.All() {
			s.SampleIfIdle()
			c := schedules[id]
			if c.due(s.Samples()) {
				d.compare(ctx, id, s)
			}
			next[id] = c
		}
		schedules = next
	}
	return nil
}

// comparisons tells at which looks a shard is compared.
type comparisons struct {
	newest uint64 // the index of the newest sample
	looks  int    // since that sample was first seen
}

// due counts a look at which the replica has samples, and reports whether to compare it.
func (c *comparisons) due(samples []shard.Digest) bool {
	if n := len(samples); n > 0 && samples[n-1].Index != c.newest {
		*c = comparisons{newest: samples[n-1].Index}
	}
	c.looks++
	return c.looks <= sampleLooks || c.looks%int(digestInterval/sampleInterval) == 0
}

// compare notes the replicas that differ from s, and logs those that did not before.
func (d *Service) compare(ctx context.Context, id uint32, s *shard.Shard) {
	found := d.Differences(ctx, id, s)
	for node, index := range found {
		if s.Differing()[node] == 0 {
			d.Log.Error("a replica has other data than the leader", "shard", id, "replica", node, "index", index)
		}
	}
	s.NoteDiffering(found)
}

// Differences asks the other replicas of a shard, if this node leads it. It maps the nodes of those
// that differ to the index of the last record that both had applied.
func (d *Service) Differences(ctx context.Context, id uint32, s *shard.Shard) map[string]uint64 {
	own := s.Samples()
	if id != placement.MetaShard {
		own = append(s.Digests(), own...)
	}
	if s.Probe().Leader != d.Members.ID || len(own) == 0 {
		return nil
	}
	st, found := s.Status(), make(map[string]uint64)
	for _, other := range append(st.Voters, st.Nonvoters...) {
		if other == d.Members.ID || !d.Members.Alive(other) { // a node that is down would hold up the other shards
			continue
		}
		actx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
		v, err := d.Caller.Ask(actx, other, leadercall.NewCall(id, 0, call.Admin, [][]byte{[]byte(replicas.DigestsRequest)}))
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

// MILLRACE DIGEST START shard [MiB a second]: puts a mark into the shard's log, and answers its token.
func (d *Service) start(ctx context.Context, argv []string) resp.Value {
	s, err := d.Members.ShardNamed(argv[0])
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	rate := int64(50 << 20)
	if len(argv) > 1 {
		word := argv[1]
		if _, err := strconv.Atoi(word); err == nil {
			word += "MiB"
		}
		if rate, err = input.Rate(word); err != nil || rate < 1e6 || rate >= 64<<30 {
			return subcommand.NotInteger(argv[1])
		}
	}
	token := 1 + rand.Uint64N(1<<52) // clients may keep it in a double
	_, err = d.Caller.Do(ctx, s.ID, call.Write, op.Mark(token, rate)...)
	return subcommand.Reply(token, err)
}

// MILLRACE DIGEST GET shard token: how far each replica is, and where those that are done differ.
func (d *Service) get(ctx context.Context, argv []string) resp.Value {
	s, err := d.Members.ShardNamed(argv[0])
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	token, err := strconv.ParseUint(argv[1], 10, 64)
	if err != nil || token == 0 {
		return subcommand.NotInteger(argv[1])
	}
	return gather.All(ctx, d.Gatherer, []string{"digest", argv[0]}, func(parts map[string]shard.Verification, _ []string) any {
		return compareReplicas(s, token, parts)
	})
}

func (d *Service) part(_ context.Context, argv []string) resp.Value {
	id, _ := strconv.ParseUint(argv[0], 10, 32) // get has checked it
	if s := d.Replicas.Get(uint32(id)); s != nil {
		return subcommand.Reply(s.Verification(), nil)
	}
	return subcommand.Reply(shard.Verification{}, nil)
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

// Commands returns the subcommands of MILLRACE that d runs.
func (d *Service) Commands() subcommand.Table {
	return subcommand.Table{
		"digest start": {Usage: "DIGEST START shard [MiB/s]", Summary: "Let all replicas of a shard digest their data at the same record.", Min: 1, Max: 2, Run: d.start},
		"digest get":   {Usage: "DIGEST GET shard token", Summary: "Show how far they are, and in which slots they differ.", Min: 2, Max: 2, Run: d.get},
	}
}

// Parts returns the requests that d answers for a gather.Gatherer.
func (d *Service) Parts() subcommand.Table {
	return subcommand.Table{
		"digest": {Min: 1, Max: 1, Run: d.part},
	}
}
