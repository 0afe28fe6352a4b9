package fault

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"millrace/internal/objstore/s3test"
	"millrace/resp"
	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
	"millrace/test/chaos/measure"
	"millrace/test/chaos/netlab"
	"millrace/test/cluster"
)

// World is the cluster with its network, into which faults are injected, and their counts.
// Nodes are counted from 0. Node n is host n+1 of the lab, and a spare host follows the last node.
type World struct {
	Cluster     *cluster.Cluster
	Lab         *netlab.Lab // nil: there are no network faults
	Problems    *check.Problems
	Shards      *measure.Shards
	Clients     *measure.Clients
	Disturbed   *Disturbed
	Password    string // for clients; empty: none
	FaultyDisks bool   // the servers were built with the tag faults
	LongRun     bool   // the run has the time for faults that take half a minute
	// NextVersion is a server that serves the next feature level too; empty: there is none.
	NextVersion string
	// HourJumps allows clock jumps of an hour. A run allows them only at its end, because
	// deadlines stay late for an hour after one.
	HourJumps atomic.Bool
	// Overload, if set, overloads the nodes for the time d and then returns.
	Overload func(rng *rand.Rand, d time.Duration)
	// Giants, if set, sends commands about a large stream for the time d, and returns how many
	// were answered.
	Giants func(rng *rand.Rand, d time.Duration) (answered int)
	// SmallDisk is the node whose data directory is on a file system that can be filled;
	// negative: none.
	SmallDisk int
	// CopyDir is the place for a copy of one data directory.
	CopyDir string
	// SlipDir is the place for the files of a slip, such as the directories of processes that are no members.
	SlipDir string
	// Bucket has the nodes' cold entries; nil: they have no bucket.
	Bucket *s3test.Server
	// LogRecords is the number of records that a shard's log keeps.
	LogRecords int
	// Acked returns the number of XADDs acknowledged so far.
	Acked func() int
	// Lag returns by how much the harness itself ran late since the last call.
	Lag func() time.Duration
	// Logf logs a line.
	Logf func(format string, args ...any)

	// The goroutine of the nemesis owns these two, and lends them to a fault for its round.
	copied *dirCopy   // nil: CopyDir has no copy of this era
	forgot *forgetful // nil: no node forgets in this round

	renewals atomic.Int64 // calls of Renew

	mu      sync.Mutex                 // guards the fields below
	down    map[int]bool               // nodes that were killed and not yet started again
	crashes int                        // nodes that were killed so far, other than held ones
	paused  map[int]int                // number of faults that pause a node now
	held    map[int]bool               // nodes that one fault holds: see hold
	expect  map[int][]int              // exit codes with which a node may end by itself
	counts  map[string]int             // counters of the report
	samples map[string][]time.Duration // measured times by kind
}

// Prepare completes w. It is called before the first use, after Problems is set.
func (w *World) Prepare() {
	w.down, w.paused, w.held = map[int]bool{}, map[int]int{}, map[int]bool{}
	w.expect, w.counts, w.samples = map[int][]int{}, map[string]int{}, map[string][]time.Duration{}
}

// Count adds n to a counter of the report.
func (w *World) Count(name string, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[name] += n
}

// Counts returns a copy of the report's counters.
func (w *World) Counts() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string]int{}
	maps.Copy(out, w.counts)
	return out
}

func (w *World) nodes() int { return len(w.Cluster.Nodes) }

// indexes returns all nodes.
func (w *World) indexes() []int {
	all := make([]int, w.nodes())
	for i := range all {
		all[i] = i
	}
	return all
}

// leadership has the indexes of the node that leads a shard and of the node that should; -1 for none.
type leadership struct{ leader, preferred int }

// unclear reports whether one of nodes may lead the shard by now, although none did when l was read.
func (l leadership) unclear(nodes []int) bool {
	return !slices.Contains(nodes, l.leader) && (l.leader < 0 || slices.Contains(nodes, l.preferred))
}

// led returns the leadership of each shard, the meta group included, by the status of the first
// node that answers.
func (w *World) led() map[uint32]leadership {
	index := func(id string) int {
		return slices.IndexFunc(w.Cluster.Nodes, func(n *cluster.Node) bool { return id != "" && n.ID() == id })
	}
	for _, n := range w.Cluster.Nodes {
		if !n.Running() {
			continue
		}
		st, err := w.Cluster.Status(n)
		if err != nil && len(st.Shards) == 0 {
			continue
		}
		out := map[uint32]leadership{}
		for _, s := range st.Shards {
			out[s.ID] = leadership{leader: index(s.Leader), preferred: index(s.Preferred)}
		}
		return out
	}
	return nil
}

// leader returns a random node among those that lead a shard.
func (w *World) leader(rng *rand.Rand) int {
	led := w.led()
	ids := slices.Sorted(maps.Keys(led))
	for _, i := range rng.Perm(len(ids)) {
		if n := led[ids[i]].leader; n >= 0 {
			return n
		}
	}
	return rng.IntN(w.nodes())
}

// follower returns a random node that probably leads few shards: the best of three draws.
func (w *World) follower(rng *rand.Rand) int {
	led := map[int]int{}
	for _, l := range w.led() {
		led[l.leader]++
	}
	best := rng.IntN(w.nodes())
	for range 2 {
		if n := rng.IntN(w.nodes()); led[n] < led[best] {
			best = n
		}
	}
	return best
}

// some returns n random nodes.
func (w *World) some(rng *rand.Rand, n int) []int { return rng.Perm(w.nodes())[:n] }

// majority returns the smallest number of nodes that is a majority.
func (w *World) majority() int { return w.nodes()/2 + 1 }

// hold reserves the first free one of nodes for one fault: a node is free if no other fault
// has killed, paused or held it. Until release, no other fault kills or pauses it. hold
// returns false when no node is free.
func (w *World) hold(nodes []int) (node int, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range nodes {
		if !w.down[i] && w.paused[i] == 0 && !w.held[i] {
			w.held[i] = true
			return i, true
		}
	}
	return 0, false
}

// release ends a hold.
func (w *World) release(node int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.held, node)
}

// kill kills those of nodes that no other fault has killed or holds, and returns them.
func (w *World) kill(nodes []int) []int {
	return w.fell(nodes, func(i int) { w.Cluster.Kill(w.Cluster.Nodes[i]) })
}

// fell calls end, side by side, for those of nodes that no other fault has killed or holds.
// It returns these nodes, which count as down until revive.
func (w *World) fell(nodes []int, end func(i int)) []int {
	w.mu.Lock()
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(i int) bool { return w.down[i] || w.held[i] })
	for _, i := range nodes {
		w.down[i] = true
	}
	w.crashes += len(nodes)
	w.mu.Unlock()
	w.Disturbed.begin(nodes...)
	var wg sync.WaitGroup
	for _, i := range nodes {
		wg.Go(func() { end(i) })
	}
	wg.Wait()
	w.Count("kills", len(nodes))
	return nodes
}

// revive starts nodes that kill or fell brought down, or that were asked to stop.
func (w *World) revive(nodes []int) error {
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for at, i := range nodes {
		wg.Go(func() {
			logged := w.watchLog(i)
			errs[at] = w.Cluster.Launch(w.Cluster.Nodes[i])
			w.Disturbed.restarted(i, func() bool {
				log, err := logged()
				return err == nil && strings.Contains(log, "msg=leading ")
			})
		})
	}
	wg.Wait()
	w.mu.Lock()
	for _, i := range nodes {
		delete(w.down, i)
	}
	w.mu.Unlock()
	w.Disturbed.end(nodes...)
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// pause pauses those of nodes that no other fault holds, and returns them.
func (w *World) pause(nodes []int) []int {
	w.mu.Lock()
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(i int) bool { return w.held[i] })
	for _, i := range nodes {
		w.paused[i]++
	}
	w.mu.Unlock()
	w.Disturbed.begin(nodes...)
	for _, i := range nodes {
		w.Cluster.Pause(w.Cluster.Nodes[i])
	}
	w.Count("pauses", len(nodes))
	return nodes
}

// proceed continues nodes that pause returned.
func (w *World) proceed(nodes []int) {
	w.mu.Lock()
	for _, i := range nodes {
		w.paused[i]--
	}
	w.mu.Unlock()
	for _, i := range nodes {
		w.Cluster.Resume(w.Cluster.Nodes[i])
	}
	w.Disturbed.end(nodes...)
}

// killedBySignal stands for the exit code of a process that a signal ended.
const killedBySignal = -1

// allow sets the exit codes with which a node may end by itself; none, if there are none.
func (w *World) allow(node int, codes ...int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expect[node] = codes
}

// ended returns the exit code of a node that has ended by itself, and whether that code is
// allowed.
func (w *World) ended(node int) (code int, ok bool) {
	n := w.Cluster.Nodes[node]
	st := n.Exited()
	if st == nil {
		return 0, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return st.ExitCode(), slices.Contains(w.expect[node], st.ExitCode())
}

// WatchProcesses reports nodes that end by themselves with no allowed exit code, and starts
// them again, until stop is closed.
func (w *World) WatchProcesses(stop <-chan struct{}) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		for i, n := range w.Cluster.Nodes {
			st := n.Exited()
			if st == nil {
				continue
			}
			if _, expected := w.ended(i); expected {
				continue // the fault that allowed it starts the node again
			}
			how := fmt.Sprint(st)
			if ws, ok := st.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
				how = ws.Signal().String()
			}
			w.Problems.Add("L0", "node %d ended by itself: %s\n%s", i+1, how, w.Cluster.LogTail(n, 12))
			w.Cluster.Kill(n) // the process has ended; this only notes it
			if err := w.Cluster.Launch(n); err != nil {
				w.Problems.Add("L0", "node %d does not start again: %v", i+1, err)
			}
		}
	}
}

// commandTimeout bounds a command and its connection.
const commandTimeout = 2 * time.Second

// debug sends a DEBUG command to a node.
func (w *World) debug(node int, words ...string) (resp.Value, error) {
	return w.command(node, append([]string{"DEBUG"}, words...)...)
}

// command sends a command to a node. It returns an error reply as an error.
func (w *World) command(node int, words ...string) (resp.Value, error) {
	return w.commandWithin(commandTimeout, node, words...)
}

// commandWithin is command with another wait for the reply.
func (w *World) commandWithin(wait time.Duration, node int, words ...string) (resp.Value, error) {
	c, err := client.Dial(node, w.Cluster.Nodes[node].Addr.Client, client.Options{Password: w.Password, Dial: commandTimeout, Reply: wait})
	if err != nil {
		return resp.Value{}, err
	}
	defer c.Close()
	v, _, err := c.Do(words...)
	if err == nil && v.IsErr() {
		err = errors.New(string(v.Str))
	}
	return v, err
}
