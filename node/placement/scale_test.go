package placement

import (
	"fmt"
	"slices"
	"testing"
)

// rest takes every step of every plan until the cluster is at rest, and returns how many replicas of data shards were copied.
func (w *world) rest(t *testing.T) (copies int) {
	t.Helper()
	for quiet, plans := 0, 0; quiet < 5; plans++ { // a new replica catches up within five ticks
		w.tick()
		plan := Plan(w.Map(), w.look(true))
		if quiet++; len(plan) > 0 {
			quiet = 0
		}
		for _, s := range plan {
			if (&Controller{world: w}).take(t.Context(), s) == nil && s.Kind == StepAddNonvoter && s.Shard != MetaShard {
				copies++
			}
		}
		if len(w.wrong) > 0 || plans > 10_000 {
			t.Fatalf("after %d plans: %v; next: %s", plans, w.wrong, shorts(plan))
		}
	}
	return copies
}

// replicasOn returns the number of replicas that the map gives a node.
func (w *world) replicasOn(node string) int {
	return len(slices.DeleteFunc(slices.Clone(w.Map().Shards), func(s Shard) bool { return !s.HasReplica(id(node)) }))
}

// zonedWorld returns a cluster at rest whose nodes n0, n1 and so on are in three zones in turn.
func zonedWorld(t *testing.T, nodes, shards, replicas int) *world {
	t.Helper()
	w := newWorld(t, shards, replicas, nodes, "n0")
	w.zones = map[string]string{}
	for i := range nodes {
		w.joinZone(t, i)
		if meta := w.shards[MetaShard]; i > 0 { // otherwise each node takes a plan of its own
			meta.nonvoters = append(meta.nonvoters, id(fmt.Sprint("n", i)))
		}
	}
	w.rest(t)
	return w
}

func (w *world) joinZone(t *testing.T, i int) (name string) {
	t.Helper()
	name = fmt.Sprint("n", i)
	w.zones[name] = fmt.Sprint("zone=", i%3)
	if err := w.join(name); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestMovesAreMinimal lets a node join, leave and die in clusters up to the greatest size. No step is unsafe, the plans
// end, and no replica is copied but those that the node gets or had.
func TestMovesAreMinimal(t *testing.T) {
	for _, c := range []struct{ nodes, shards int }{{9, 24}, {60, MaxShards}, {MaxNodes - 1, MaxShards}} {
		if testing.Short() && c.nodes > 9 {
			continue
		}
		t.Run(fmt.Sprint(c.nodes, " nodes"), func(t *testing.T) {
			w := zonedWorld(t, c.nodes, c.shards, 3)
			newcomer := w.joinZone(t, c.nodes)
			if copies, has := w.rest(t), w.replicasOn(newcomer); copies != has || has < c.shards/(c.nodes/3+1) {
				t.Errorf("%d copies for a new node, which has %d replicas", copies, has)
			}
			for _, gone := range []string{"n1", "n2"} {
				had := w.replicasOn(gone)
				if gone == "n1" {
					w.meta.must(t, "NODE.LEAVE", id(gone), "0")
				} else {
					w.setAlive(id(gone), false)
				}
				if copies := w.rest(t); had == 0 || copies != had || w.replicasOn(gone) > 0 {
					t.Errorf("%s had %d replicas and has %d, after %d copies", gone, had, w.replicasOn(gone), copies)
				}
			}
		})
	}
}

// TestFewerReplicasKeepZones goes from five replicas to three while no replica may move. Each shard stays in three zones.
func TestFewerReplicasKeepZones(t *testing.T) {
	w := zonedWorld(t, 6, 12, 5)
	w.meta.must(t, "SETTINGS.SET", "moves", "paused", "0")
	w.meta.must(t, "SETTINGS.SET", "replicas", "3", "1")
	w.joinZone(t, 6)
	if copies := w.rest(t); copies > 0 {
		t.Errorf("%d copies while moves are paused", copies)
	}
	for _, s := range w.Map().Shards {
		zones := map[string]bool{}
		for _, id := range s.Replicas {
			zones[w.zones[name(id)]] = true
		}
		if len(s.Replicas) != 3 || len(zones) != 3 {
			t.Errorf("shard %d is at %s", s.ID, names(s.Replicas))
		}
	}
}
