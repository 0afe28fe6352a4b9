package placement

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestGrow changes the number of replicas of a cluster that grows from one node to five, and back to one
// replica. Each time, every shard has the new number of replicas in the end, and so has the meta group as
// far as nodes allow. The number of voters is odd, except for a moment.
func TestGrow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &simRun{T: t, world: newWorld(t, 3, 1, 1, "a")}
		r.finish(r.settled)
		for _, c := range []struct {
			join     string
			replicas int
		}{{"bc", 1}, {"", 3}, {"de", 3}, {"", 5}, {"", 3}, {"", 1}, {"", 3}} {
			for _, n := range c.join {
				if err := r.join(string(n)); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := r.command([]string{"SETTINGS.SET", "replicas", fmt.Sprint(c.replicas), "1"}); err != nil {
				t.Fatal(err)
			}
			r.grow()
			if err := r.settled(); err != nil {
				t.Fatalf("%d replicas: %v\n%s", c.replicas, err, r.Map())
			}
		}
	})
}

// grow takes the steps of all plans, while replicas catch up. It fails if a shard has an even number of
// voters while there is nothing to do but wait.
func (r *simRun) grow() {
	for idle := 0; idle < 6; {
		r.tick()
		idle++
		if slow := rapid.SampledFrom(r.Map().Nodes).Draw(r.T, "slow").ID; idle < 3 {
			for _, s := range r.shards {
				if slices.Contains(s.nonvoters, slow) && s.behind[slow] > PromoteWithin {
					s.behind[slow] = 5000
				}
			}
		}
		r.plan = Plan(r.Map(), r.look(true))
		for _, s := range r.plan {
			r.take(s)
		}
		r.checkSafe("while the cluster grows")
		if len(r.plan) > 0 {
			idle = 0
			continue
		}
		for id, s := range r.shards {
			m := r.Map().Shard(id)
			if len(s.voters)%2 == 0 && (m == nil || len(m.Replicas) >= len(s.voters)) {
				r.Fatalf("shard %d waits with the voters %q, non-voters %q", id, names(s.voters), names(s.nonvoters))
			}
		}
	}
}
