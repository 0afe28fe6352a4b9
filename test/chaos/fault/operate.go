package fault

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"millrace/admin"
)

// drain does the maintenance of a node: drain, restart, undrain. It measures the stalls of writes.
func drain(w *World, rng *rand.Rand) (*injury, error) {
	i := w.leader(rng)
	id := w.Cluster.Nodes[i].ID()
	w.Lag()
	w.Shards.Watch()
	if err := w.operate(-1, "MILLRACE", "NODE", "DRAIN", id); err != nil {
		return nil, err
	}
	if err := w.await(-1, healthyWithin, fmt.Sprintf("node %d is drained and leads nothing", i+1), func(st admin.Status, _ members) bool {
		return !slices.ContainsFunc(st.Shards, func(s admin.ShardStatus) bool { return s.Leader == id })
	}); err != nil {
		return nil, err
	}
	w.sampleStalls(samplePlanned)
	if err := w.restart(i, rng); err != nil {
		return nil, err
	}
	w.Count("drains", 1)
	return &injury{what: fmt.Sprintf("drain and restart node %d", i+1), heal: func() error { return w.operate(-1, "MILLRACE", "NODE", "UNDRAIN", id) }}, nil
}

// moreReplicas gives each shard five replicas, and then three again. In half of the cases the cluster
// has to turn back on its way.
func moreReplicas(w *World, rng *rand.Rand) (*injury, error) {
	if err := w.setReplicas(5, rng.IntN(2) == 0); err != nil {
		return nil, err
	}
	w.Count("changes of the number of replicas", 2)
	return &injury{what: "five replicas, then three", hold: between(rng, 200*time.Millisecond, 3*time.Second), heal: func() error { return w.setReplicas(usualReplicas, true) }}, nil
}

// usualReplicas is the number of replicas of each shard between rounds.
const usualReplicas = 3

// setReplicas sets the number of replicas. With wait, it returns when each shard has them.
func (w *World) setReplicas(replicas int, wait bool) error {
	if err := w.operate(-1, "MILLRACE", "CLUSTER", "SET", "replicas", fmt.Sprint(replicas), "FEWER"); err != nil || !wait {
		return err
	}
	return w.awaitReplicas(replicas)
}

// awaitReplicas returns when each shard has a number of replicas, and none of them moves.
func (w *World) awaitReplicas(replicas int) error {
	return w.await(-1, movedWithin, fmt.Sprintf("all shards have %d replicas", replicas), func(st admin.Status, _ members) bool {
		return !slices.ContainsFunc(st.Shards[1:], func(s admin.ShardStatus) bool { return s.Unsettled != "" || len(s.Replicas) != replicas })
	})
}
