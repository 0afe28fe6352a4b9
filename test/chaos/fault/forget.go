package fault

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"millrace/test/chaos/check"
)

// A node runs for a time between these bounds before it forgets. After heardAfter, every other node has
// heard a position that the node then loses.
const (
	runOnMin   = 200 * time.Millisecond
	runOnMax   = 6 * time.Second
	heardAfter = 2 * time.Second
)

// mostLost bounds the bytes that the end of a log loses.
const mostLost = 4 << 20

// witnessFile is the local witness of the log, in a data directory.
const witnessFile = "raftlog/synced"

// replicaHost returns a node with a replica of a shard that clients write to. Half of the time it is
// the leader, which has all records that were acknowledged.
func (w *World) replicaHost(rng *rand.Rand) int {
	s, ok := w.shard(rng, 0, -1)
	switch {
	case !ok:
		return rng.IntN(w.nodes())
	case rng.IntN(2) == 0:
		return s.leader
	}
	return s.followers[rng.IntN(len(s.followers))]
}

// lostTail returns the plan of a crash after which the log of one node lacks a random part of its end. With all,
// the other nodes crash too. In two of three cases the local witness is gone or old, so that only other nodes can help.
func lostTail(all bool) plan {
	return func(w *World, rng *rand.Rand) (inject, error) {
		i := w.replicaHost(rng)
		dir := w.Cluster.Nodes[i].Dir
		earlier, err := markLog(dir)
		if err != nil {
			return nil, err
		}
		f := w.forgets(i)
		return func(w *World, rng *rand.Rand) (*injury, error) {
			others := w.crash(i, all)
			lost, err := cutTail(dir, rng)
			if err != nil {
				return nil, err
			}
			var how string
			switch rng.IntN(3) {
			case 0:
				how, err = "is gone", os.Remove(filepath.Join(dir, witnessFile))
			case 1:
				how, err = "is old", earlier.restoreWitness(dir)
			case 2:
				how, f.witnessStays = "stays", true
			}
			w.Count("lost ends of logs", 1)
			f.what = fmt.Sprintf("kill -9 %s: the log of node %d loses %d bytes, its witness %s", names(append(others, i)), i+1, lost, how)
			f.mayRefuse = true
			return w.startForgetful(f, others, rng), err
		}, nil
	}
}

// earlierCopy plans a start from an earlier copy of a node's directory. In half of the cases it uses the last copy
// again, which may be minutes old, and older than splits and moves of replicas.
func earlierCopy(w *World, rng *rand.Rand) (inject, error) {
	if again := rng.IntN(2) == 0; !again || w.copied == nil || w.copied.id != w.Cluster.Nodes[w.copied.node].ID() {
		if err := w.takeCopy(w.replicaHost(rng), rng); err != nil {
			return nil, err
		}
	}
	return w.rollBack(rng), nil
}

// otherVoters returns the plan of a start from a copy that was taken while each shard had one of these numbers of replicas.
// With 1, the node was the only voter of its shards.
func otherVoters(numbers ...int) plan {
	return func(w *World, rng *rand.Rand) (inject, error) {
		possible := slices.DeleteFunc(slices.Clone(numbers), func(n int) bool { return n > w.nodes() })
		replicas := possible[rng.IntN(len(possible))]
		if err := w.setReplicas(replicas, true); err != nil {
			return nil, err
		}
		node, _ := w.dataLeader(rng)
		if err := w.takeCopy(node, rng); err != nil {
			return nil, err
		}
		w.copied.how += fmt.Sprintf(", with the setting replicas at %d", replicas)
		if err := w.setReplicas(usualReplicas, true); err != nil {
			return nil, err
		}
		if err := w.awaitHealthy(w.Problems.Now()+healthyWithin, "a change of voters"); err != nil {
			return nil, err
		}
		w.Count("copies from before a change of voters", 1)
		return w.rollBack(rng), nil
	}
}

// rollBack lets the node of the last copy run on for a while, and returns the fault that starts it from this copy.
func (w *World) rollBack(rng *rand.Rand) inject {
	runOn := between(rng, runOnMin, runOnMax)
	time.Sleep(runOn)
	c := w.copied
	f := w.forgets(c.node)
	f.heard = runOn >= heardAfter
	return func(w *World, rng *rand.Rand) (*injury, error) {
		n := w.Cluster.Nodes[c.node]
		if c.orderly {
			f.watch(w) // the node waits for nobody, so the waits of the others count, which may begin earlier
		}
		var others []int
		how := "stop " + names([]int{c.node})
		if way := rng.IntN(3); way == 0 {
			w.Disturbed.begin(c.node)
			w.stopInOrder(c.node)
		} else {
			others = w.crash(c.node, way == 1)
			how = "kill -9 " + names(append(others, c.node))
		}
		if err := copyDir(w.CopyDir, n.Dir); err != nil {
			return nil, err
		}
		w.Count("starts from an earlier copy", 1)
		f.what = fmt.Sprintf("%s: node %d goes back by %v, to a copy of it while %s", how, c.node+1, time.Since(c.at).Round(time.Millisecond), c.how)
		return w.startForgetful(f, others, rng), nil
	}
}

// intactAway plans to reach the limit at which a cluster may lose writes:
//
//  1. All nodes are killed but the leader of a shard and one follower, which go on.
//  2. The leader is paused. The follower is killed, and loses all that it has written since, with its witness.
//  3. The killed nodes start. None has a later position of the follower, and the leader stays away beyond their wait.
func intactAway(w *World, rng *rand.Rand) (inject, error) {
	s, ok := w.shard(rng, 0, -1)
	if !ok {
		return func(*World, *rand.Rand) (*injury, error) { return noNode("intact copy away"), nil }, nil
	}
	i := s.followers[rng.IntN(len(s.followers))]
	dir := w.Cluster.Nodes[i].Dir
	f := w.forgets(i)
	return func(w *World, rng *rand.Rand) (*injury, error) {
		others := w.kill(slices.DeleteFunc(w.indexes(), func(n int) bool { return n == s.leader }))
		earlier, err := markLog(dir)
		if err != nil {
			return nil, err
		}
		time.Sleep(between(rng, 100*time.Millisecond, time.Second))
		intact := w.pause([]int{s.leader})
		w.crash(i, false)
		if err := errors.Join(earlier.cutBack(), earlier.restoreWitness(dir)); err != nil {
			return nil, err
		}
		f.what = fmt.Sprintf("node %d loses what only it and node %d have of shard %d, and that node is paused", i+1, s.leader+1, s.id)
		f.mayRefuse, f.verdict.LeaderIntact = true, true
		hurt := w.startForgetful(f, others, rng)
		start := hurt.heal
		hurt.heal = func() error {
			err := start()
			time.Sleep(check.VoteWait + 2*TimersWithin)
			w.proceed(intact)
			return err
		}
		return hurt, nil
	}, nil
}

// crash kills a node that the caller holds. With all, it kills the other nodes at the same moment, and returns them.
func (w *World) crash(i int, all bool) (others []int) {
	w.Disturbed.begin(i)
	var wg sync.WaitGroup
	wg.Go(func() { w.Cluster.Kill(w.Cluster.Nodes[i]) })
	if all {
		others = w.kill(w.indexes())
	}
	wg.Wait()
	w.Count("kills", 1)
	return slices.Clip(others)
}

// stopInOrder stops a node with SIGTERM. It has to exit with 0.
func (w *World) stopInOrder(i int) {
	n := w.Cluster.Nodes[i]
	if code := w.Cluster.Terminate(n); code != 0 {
		w.Problems.Add("L0", "node %d was asked to stop and exited with code %d\n%s", i+1, code, w.Cluster.LogTail(n, 12))
	}
}

// startForgetful returns the injury of a node that is down and has forgotten something. Healing starts it together
// with others. One time in four it is killed again at once, because what it has learned must outlive that.
func (w *World) startForgetful(f *forgetful, others []int, rng *rand.Rand) *injury {
	what, again := f.what, time.Duration(0)
	if rng.IntN(4) == 0 {
		again = between(rng, 20*time.Millisecond, time.Second)
		what += fmt.Sprintf(", and is killed again %v after its start", again)
	}
	return &injury{what: what, nodes: append(others, f.node), hold: between(rng, 50*time.Millisecond, 3*time.Second), heal: func() error {
		defer w.release(f.node)
		defer w.Disturbed.end(f.node)
		f.watch(w)
		revived := make(chan error, 1)
		go func() { revived <- w.revive(others) }()
		return errors.Join(w.launchForgetful(f, again), <-revived)
	}}
}

// launchForgetful starts a node that has forgotten something, and once more after again unless that is 0.
// A node whose other files contradict its cut log may exit with exitCorrupt instead. It is rebuilt then.
func (w *World) launchForgetful(f *forgetful, again time.Duration) error {
	n := w.Cluster.Nodes[f.node]
	if f.mayRefuse {
		w.allow(f.node, exitCorrupt)
		defer w.allow(f.node)
	}
	err := w.Cluster.Launch(n)
	if _, refused := w.ended(f.node); refused {
		w.Logf("node %d does not start with its cut log, and is rebuilt: %s", f.node+1, w.Cluster.LogTail(n, 1))
		w.Count("lost ends of logs: exits with 12", 1)
		w.Cluster.Kill(n) // the process has ended; this only notes it
		return w.rebuild(f.node, n.ID())
	}
	if err != nil || again == 0 {
		return err
	}
	time.Sleep(again)
	w.Cluster.Kill(n)
	w.Count("kills", 1)
	return w.Cluster.Launch(n)
}
