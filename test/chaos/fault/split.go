package fault

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"millrace/admin"
)

// mostShards is the number of shards from which on none is split any more. Each costs the nodes a little.
const mostShards = 16

// splitShard splits a random shard while clients use it. Other faults of the round strike in the middle
// of that. If replicas are away, the shard is split when they are back.
func splitShard(w *World, rng *rand.Rand) (*injury, error) {
	const what = "split"
	healed := func() error { return nil }
	st, _, ok := w.survey(-1)
	wide := slices.DeleteFunc(slices.Clone(st.Shards), func(s admin.ShardStatus) bool { return s.LastSlot-s.FirstSlot < 128 })
	if !ok || len(wide) == 0 || len(st.Shards) > mostShards {
		return &injury{what: what + ": there is no shard for it", heal: healed}, nil
	}
	s := wide[rng.IntN(len(wide))]
	n := rng.IntN(w.nodes())
	if _, err := w.command(n, "MILLRACE", "SHARD", "SPLIT", fmt.Sprint(s.ID)); err != nil {
		return &injury{what: fmt.Sprintf("split of shard %d refused: %v", s.ID, err), heal: healed}, nil
	}
	w.Count("shards split", 1)
	return &injury{what: fmt.Sprintf("split shard %d", s.ID), hold: between(rng, 10*time.Millisecond, 2*time.Second), heal: healed}, nil
}
