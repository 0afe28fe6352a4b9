package fault

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"millrace/admin"
	"millrace/node"
	"millrace/node/placement"
)

// returningVolume starts a member without its volume, and later with it:
//
//  1. The member stops, and starts with --auto-replace on an empty directory. In half of the cases its copies are slow.
//  2. Some time after the replacement has begun, it stops again, and starts on the old directory.
//  3. The cluster must get healthy with one of the two. If the old node was removed, it ends, and the newer directory goes on.
func returningVolume(w *World, rng *rand.Rand) (*injury, error) {
	// The small disk has no room for two directories.
	candidates := slices.DeleteFunc(rng.Perm(w.nodes()), func(i int) bool { return i == w.SmallDisk })
	i := candidates[0]
	n := w.Cluster.Nodes[i]
	old, aside := n.ID(), n.Dir+".aside"
	usualRate := placement.Settings{}.SnapshotRate()
	rate := []int64{usualRate, slowCopyRate}[rng.IntN(2)]
	if err := w.setSnapshotRate(-1, rate); err != nil {
		return nil, err
	}
	w.stopNode(i)
	defer w.Disturbed.end(i)
	n.SetArgs("--auto-replace")
	defer n.SetArgs()
	if err := os.Rename(n.Dir, aside); err != nil {
		return nil, err
	}
	if err := w.startEmpty(i); err != nil {
		return nil, err
	}
	newer := n.ID()
	if err := w.await(i, joinedWithin, fmt.Sprintf("the empty node %d begins to replace %.8s", i+1, old), func(st admin.Status, _ members) bool {
		return !isActive(&st, old)
	}); err != nil {
		return nil, err
	}
	away := between(rng, 50*time.Millisecond, 10*time.Second)
	time.Sleep(away)
	what := fmt.Sprintf("the volume of node %d returns %v into an auto-replace at %d MiB a second", i+1, away, rate>>20)
	w.stopInOrder(i)
	if err := errors.Join(swap(n.Dir, aside), w.setSnapshotRate(i, usualRate)); err != nil {
		return nil, err
	}
	removed, err := w.startReturned(i, what, old, newer)
	if err != nil {
		return nil, err
	}
	if !removed {
		w.Count("slips: volumes that returned in time", 1)
		return over(what + ", and stays"), os.RemoveAll(aside)
	}
	w.Count("slips: volumes that returned too late", 1)
	if err := errors.Join(swap(n.Dir, aside), os.RemoveAll(aside), w.Cluster.Launch(n)); err != nil {
		return nil, err
	}
	return over(what + ", and is removed"), nil
}

// swap exchanges two directories.
func swap(a, b string) error {
	return errors.Join(os.Rename(a, a+".swap"), os.Rename(b, a), os.Rename(a+".swap", b))
}

func isActive(st *admin.Status, id string) bool {
	return slices.ContainsFunc(st.Nodes, func(n admin.NodeStatus) bool { return n.ID == id && n.State == placement.Active.String() })
}

// startReturned starts node i on the directory of old. It waits until the cluster has given newer up and is healthy, or until
// old has ended because it is removed.
func (w *World) startReturned(i int, what, old, newer string) (removed bool, err error) {
	n := w.Cluster.Nodes[i]
	w.allow(i, node.ExitMisfit)
	defer w.allow(i)
	err = w.Cluster.Launch(n)
	if _, removed = w.ended(i); err != nil && !removed {
		return false, err
	}
	misled := false
	err = w.await(i, healthyWithin, what+", and the cluster is healthy", func(st admin.Status, _ members) bool {
		if _, removed = w.ended(i); removed {
			return true
		}
		misled = misled || w.misleadsRollout(i, what, newer)
		return st.Healthy && isActive(&st, old) && !inMap(st, newer)
	})
	if err != nil || !removed {
		return false, err
	}
	w.Cluster.Kill(n) // the process has ended; this only notes it
	return true, w.await(i, goneWithin, what+", and the node that has ended is off the map", func(st admin.Status, _ members) bool {
		return !inMap(st, old)
	})
}

// misleadsRollout reports whether node i says that it has caught up, although the stop of the next node would cost a
// shard its majority because of the stopped node newer. It then adds a violation.
func (w *World) misleadsRollout(i int, what, newer string) bool {
	r, err := w.Cluster.Get(w.Cluster.Nodes[i], "/readyz?caught-up", commandTimeout)
	if err != nil {
		return false
	}
	r.Body.Close()
	st, _, _ := w.survey(i) // after the answer, so that a shard that was mended before it does not count
	at := slices.IndexFunc(st.Shards, func(s admin.ShardStatus) bool { return sparesNoVoter(&s, newer) })
	if at >= 0 {
		w.Problems.Add("slip", "%s: the node has caught up, but %s can spare no voter beside the stopped %.8s: %+v", what, st.Shards[at].Name(), newer, st.Shards[at].Replicas)
	}
	return at >= 0
}

// sparesNoVoter reports whether the node stopped is a voter of a shard, which would lose its majority with one more.
func sparesNoVoter(s *admin.ShardStatus, stopped string) bool {
	voters := slices.DeleteFunc(slices.Clone(s.Replicas), func(r admin.ReplicaStatus) bool { return !r.Voter })
	votes := slices.ContainsFunc(voters, func(r admin.ReplicaStatus) bool { return r.Node == stopped })
	return votes && len(voters)-2 <= len(voters)/2
}
