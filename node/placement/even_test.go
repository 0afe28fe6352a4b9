package placement

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestEvenBytes adds a node to three others, whose shards have very different sizes, and has all steps
// taken. In the end, the nodes have about the same number of bytes, and not only of replicas.
func TestEvenBytes(t *testing.T) {
	for _, c := range []struct {
		what   string
		gib    []uint64 // of each shard
		late   uint64   // GiB of the shards without a replica on the new node, once it has its share
		within uint64   // GiB between the fullest node and the emptiest
	}{
		{"a newcomer does not get the small shards", []uint64{0, 0, 10, 10, 0, 0, 10, 10}, 0, 0},
		{"one shard has almost everything", []uint64{0, 100, 0, 0}, 0, 100},
		{"shards of different sizes", []uint64{8, 8, 1, 1, 8, 8, 1, 1}, 0, 3},
		{"replicas are exchanged", []uint64{1, 1, 1, 1, 1, 1, 1, 1}, 30, 31},
		{"all shards are small", []uint64{0, 0, 0, 0}, 0, 0},
	} {
		w := newWorld(t, len(c.gib), 3, 3, "a")
		for _, n := range []string{"b", "c"} {
			if err := w.join(n); err != nil {
				t.Fatal(err)
			}
		}
		run := func() {
			for range 400 {
				w.tick()
				plan := Plan(w.Map(), w.look(true))
				for _, s := range plan {
					_ = (&Controller{world: w}).take(t.Context(), s)
				}
			}
			if plan := Plan(w.Map(), w.look(true)); len(plan) > 0 || len(w.wrong) > 0 || w.settled() != nil {
				t.Fatalf("%s: the plans do not end: %s; %v; %v", c.what, shorts(plan), w.wrong, w.settled())
			}
		}
		run()
		for i, gib := range c.gib {
			w.shards[uint32(i+1)].bytes = gib << 30
		}
		if err := w.join("d"); err != nil {
			t.Fatal(err)
		}
		run()
		for _, s := range w.Map().Shards {
			if !s.HasReplica(id("d")) && c.late > 0 {
				w.shards[s.ID].bytes = c.late << 30
			}
		}
		run()
		bytes := map[string]uint64{}
		for _, s := range w.Map().Shards {
			for _, id := range s.Replicas {
				bytes[id] += w.shards[s.ID].bytes >> 30
			}
		}
		var all []uint64
		for _, id := range w.Map().Active() {
			all = append(all, bytes[id])
		}
		if slices.Max(all)-slices.Min(all) > c.within {
			t.Errorf("%s: GiB of each node: %v", c.what, all)
		}
	}
}

// TestZones shows that the replicas of each shard are in different zones as far as there are any: from the
// start, after a zone has died and a new one has come, and however uneven the nodes are.
func TestZones(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &simRun{T: t, world: newWorld(t, rapid.IntRange(1, 8).Draw(t, "shards"), 3, 1, "a")}
		r.zones = map[string]string{}
		zones := func(want int) {
			votes, voters := map[string]int{}, r.shards[MetaShard].voters
			for _, id := range voters {
				zone := r.zones[name(id)]
				if votes[zone]++; want == 3 && votes[zone] >= majority(len(voters)) {
					t.Fatalf("%s has a majority of the voters %s of the meta group", zone, names(voters))
				}
			}
			for _, s := range r.Map().Shards {
				in := map[string]bool{}
				for _, id := range s.Replicas {
					in[r.Map().Node(id).Locality] = true
				}
				if len(in) != want {
					t.Fatalf("shard %d at %s is in %d zones, want %d\n%s", s.ID, names(s.Replicas), len(in), want, r.Map())
				}
			}
		}
		join := func(nodes, zone string) {
			for _, n := range nodes {
				r.zones[string(n)] = zone
				if err := r.join(string(n)); err != nil {
					t.Fatal(err)
				}
			}
		}
		join("a", "z=1")
		join("bcd"[:rapid.IntRange(1, 3).Draw(t, "more in zone 1")], "z=1")
		join("ef", "z=2")
		r.finish(r.idle)
		zones(2)
		join("gh"[:rapid.IntRange(1, 2).Draw(t, "in zone 3")], "z=3")
		for shard := range r.shards {
			r.shards[shard].bytes = rapid.SampledFrom([]uint64{0, 1, 3, 20}).Draw(t, "GiB") << 30
		}
		r.finish(r.idle)
		zones(3)
		for _, n := range r.Map().Active() {
			if r.zones[name(n)] == "z=2" {
				r.setAlive(n, false)
			}
		}
		join("xy", "z=4")
		r.finish(r.idle)
		zones(3)
		if r.plan = Plan(r.Map(), r.look(true)); len(r.plan) > 0 {
			t.Fatalf("the plans do not end: %s", shorts(r.plan))
		}
	})
}
