package placement

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// mortalRun lets node a leave a cluster of five, and splits a shard. The controller dies after a random step of the given
// kind, so the rest of its plan is dropped, and a split does not reach the map. Kind 0 never dies. It returns the map at rest.
func mortalRun(t *testing.T, kind StepKind, rng *rand.Rand) (m *Map, deaths int) {
	w := newWorld(t, 5, 3, 5, "a")
	for _, n := range "bcde" {
		if err := w.join(string(n)); err != nil {
			t.Fatal(err)
		}
	}
	ctx, c := context.Background(), Controller{world: w}
	rest := func(kind StepKind) {
		for round := 0; ; round++ {
			w.tick()
			plan := Plan(w.Map(), w.look(true))
			if err := w.settled(); len(plan) == 0 && err == nil {
				return
			} else if round > 600 || len(w.wrong) > 0 {
				t.Fatalf("%v, %v\n%s", err, w.wrong, w.Map())
			}
			for _, s := range plan {
				dies := s.Kind == kind && (deaths == 0 || rng.IntN(2) == 0)
				if dies && kind == StepSplit {
					_ = w.Split(ctx, s.Shard, s.End, s.ConfigIndex)
				} else {
					_ = c.take(ctx, s)
				}
				if dies {
					deaths++
					break
				}
			}
		}
	}
	rest(0)
	w.meta.must(t, "NODE.STATE", id("a"), "leaving")
	rest(kind)
	s := w.Map().Shards[0]
	w.meta.must(t, "SHARD.SPLIT", fmt.Sprint(s.ID), fmt.Sprint(s.Version), "1024")
	rest(kind)
	return w.Map(), deaths
}

// TestControllerDies shows that the next controller finishes what the last one began, whichever step was its last.
func TestControllerDies(t *testing.T) {
	layout := func(m *Map) (shards []string) {
		for _, s := range m.Shards {
			shards = append(shards, fmt.Sprintf("%d: %d-%d at %q", s.ID, s.First, s.Last, names(slices.Sorted(slices.Values(s.Replicas)))))
		}
		return shards
	}
	undisturbed, _ := mortalRun(t, 0, nil)
	want := layout(undisturbed)
	for kind := StepPropose; kind <= StepSplit; kind++ {
		for seed := range uint64(100) {
			m, deaths := mortalRun(t, kind, rand.New(rand.NewPCG(seed, 0)))
			if got := layout(m); deaths == 0 || !slices.Equal(got, want) {
				t.Fatalf("%d deaths after %q, seed %d:\n got %v\nwant %v", deaths, kind, seed, got, want)
			}
		}
	}
}

// The log of a shard begins anew after a split or a restore, however large its state is. A replica that still waits for
// its snapshot is then only a few records behind, and must not get a vote.
func TestEmptyReplicaHasNotCaughtUp(t *testing.T) {
	st := &ShardStatus{Commit: 4}
	for applied, want := range map[uint64]bool{0: false, 1: true} {
		if got := st.caughtUp(&Server{Answered: true, LastIndex: applied, Applied: applied}, PromoteWithin); got != want {
			t.Errorf("with %d of 4 records: %v", applied, got)
		}
	}
}
