package faults

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"millrace/node"
	"millrace/test/cluster"
)

var (
	powerCuts = flag.Int("power-cuts", 0, "least number of cuts of TestPowerCuts, for each file system and size of the cluster")
	powerSeed = flag.Uint64("power-seed", 0, "seed of TestPowerCuts; 0: a new one")
)

// lossAlarm matches the log lines of a node that believes that a disk has forgotten synced records. A power cut takes none of those.
var lossAlarm = regexp.MustCompile(`(lost the end of its log|acknowledged writes may be lost|the shard has halted).*`)

// powerRound is one way to lose the power. run begins with a healthy cluster under load, and leaves some nodes down.
type powerRound struct {
	name       string
	leastNodes int
	run        func(*powerRig)
}

var powerRounds = []powerRound{
	{"under load", 1, (*powerRig).cutAll},
	{"as a table comes or goes", 1, func(r *powerRig) { r.cutAtChange("state/*.sst") }},
	{"as a log segment comes or goes", 1, func(r *powerRig) { r.cutAtChange("raftlog/*.seg") }},
	{"again during the start", 1, func(r *powerRig) { r.cutAll(); r.cutInStart() }},
	{"during the start after kill -9", 1, func(r *powerRig) { r.c.Close(); r.cutInStart() }}, // this start reads unsynced bytes
	{"after a stop", 1, (*powerRig).cutAfterStop},
	{"in a split", 1, (*powerRig).cutInSplit},
	{"while a node catches up", 3, (*powerRig).cutInCatchUp},
	{"one after another", 3, (*powerRig).cutInTurn},
}

// TestPowerCuts cuts the power of real file systems under nodes with clients. After each cut, doctor must find the directories
// sound, all nodes must start without an alarm, and each replica must have all acknowledged writes.
func TestPowerCuts(t *testing.T) {
	if *powerCuts == 0 {
		t.Skip("needs -power-cuts: see make powercut")
	}
	cluster.MustBeIsolated(t)
	seed := cmp.Or(*powerSeed, rand.Uint64())
	t.Logf("seed %d", seed)
	for i, fsType := range []string{"ext4", "xfs"} {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s-%d", fsType, nodes), func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, uint64(10*i+nodes)))
				// Each cluster goes through the rounds once, so that its data stays small.
				for left := *powerCuts; left > 0 && !t.Failed(); {
					made := left // if the subtest does not run to its end
					t.Run("cluster", func(t *testing.T) { made = newPowerRig(t, rng, fsType, nodes).live(left) })
					left -= made
				}
			})
		}
	}
}

// powerRig is a cluster whose nodes each have a loopDisk.
type powerRig struct {
	t     *testing.T
	rng   *rand.Rand
	c     *cluster.Cluster
	disks []*loopDisk // by the index of the node
	load  *powerLoad  // nil until the cluster has been healthy
	cuts  int
	inAIO int // nodes that had begun to use AIO when they lost the power
}

// newPowerRig makes the disks of a cluster, and starts no node.
func newPowerRig(t *testing.T, rng *rand.Rand, fsType string, nodes int) *powerRig {
	bin, err := cluster.ServerBinary()
	if err != nil {
		t.Fatal(err)
	}
	r, logs := &powerRig{t: t, rng: rng}, t.TempDir()
	// With little memory and short logs, a few seconds of load cause flushes, new segments and snapshots.
	args := []string{"--memory=256MiB", "--ballast=1MiB", "--log-records=400"}
	r.c = cluster.New(bin, logs, cluster.Options{Nodes: nodes, Shards: 2, Args: args, Hosts: func(i int) cluster.Host {
		d := newLoopDisk(t, fsType)
		r.disks = append(r.disks, d)
		dir := filepath.Join(d.dir, "data")
		// A node's output lies beside its directory, and must survive the cuts.
		d.run("ln", "--symbolic", filepath.Join(logs, fmt.Sprint(i)), dir+".log")
		d.run("sync", "--file-system", d.dir)
		at := func(port int) string { return fmt.Sprint("127.0.0.1:", port+10*i) }
		return cluster.Host{Dir: dir, Addr: node.Addresses{Client: at(7000), Peer: at(7001), Gossip: at(7002), HTTP: at(7003)}}
	}})
	r.c.ReportTo(t)
	t.Cleanup(r.c.Stop)
	t.Cleanup(r.checkLogs)
	return r
}

// live cuts the first start of the cluster, and then runs the rounds in a random order until it has made so many cuts.
// It returns the number of cuts.
func (r *powerRig) live(cuts int) int {
	r.cutInStart()
	r.startRest()
	r.load = startPowerLoad(r.t, r.c)
	for _, i := range r.rng.Perm(len(powerRounds)) {
		round := powerRounds[i]
		if len(r.c.Nodes) < round.leastNodes {
			continue
		}
		r.t.Logf("a cut %s", round.name)
		r.load.resume()
		r.work()
		round.run(r)
		r.load.suspend()
		r.startRest()
		r.load.check()
		r.checkLogs()
		if r.cuts >= cuts || r.t.Failed() {
			break
		}
	}
	cluster.WantSameCopies(r.t, r.c)
	r.checkRunning()
	r.t.Logf("%d cuts, %d times of a node that used AIO; %v", r.cuts, r.inAIO, r.load)
	if os.Getenv("TEST_EAGER_AIO") != "" && r.inAIO == 0 && r.cuts > 3 {
		r.t.Error("no node has used AIO")
	}
	return r.cuts
}

// cut takes the power from some nodes at one moment, and lets doctor check their directories. The nodes stay down.
func (r *powerRig) cut(nodes ...*cluster.Node) {
	r.t.Helper()
	r.checkRunning()
	for _, n := range nodes {
		n.Signal(syscall.SIGSTOP) // a process without power sees no errors of its disk
		if usesAIO(n) {
			r.inAIO++
		}
	}
	errs := make([]error, len(nodes))
	var cutting sync.WaitGroup
	for i, n := range nodes {
		cutting.Go(func() { errs[i] = r.disks[n.Index].cut() })
	}
	cutting.Wait()
	for _, n := range nodes {
		r.c.Kill(n)
	}
	if err := errors.Join(errs...); err != nil {
		r.t.Fatal(err)
	}
	r.cuts++
	for _, n := range nodes {
		r.disks[n.Index].remount()
	}
	for _, n := range nodes {
		code, out := cluster.Exec(r.t, "doctor", "--data", n.Dir)
		nothingToCheck := code == 1 && r.load == nil // the first start may not have come far enough
		if code != 0 && !nothingToCheck {
			r.t.Errorf("node %d: doctor exits with %d after a power cut:\n%s", n.Index+1, code, out)
		}
	}
}

// usesAIO reports whether the process of a node has an AIO context.
func usesAIO(n *cluster.Node) bool {
	maps, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", n.PID())) // it fails if there is no process
	return strings.Contains(string(maps), "[aio]")
}

func (r *powerRig) cutAll() { r.cut(r.c.Nodes...) }

// cutAtChange cuts the power just after the first node has made or removed a file that matches a pattern.
func (r *powerRig) cutAtChange(pattern string) {
	files := func() []string {
		names, _ := filepath.Glob(filepath.Join(r.c.Nodes[0].Dir, pattern))
		return names
	}
	before := files()
	r.cutWhen("a change of "+pattern, func() bool { return !slices.Equal(files(), before) })
}

// cutWhen cuts the power of all nodes within a tenth of a second after an event.
func (r *powerRig) cutWhen(event string, happened func() bool) {
	for deadline := time.Now().Add(cluster.HealthyTimeout); !happened(); time.Sleep(2 * time.Millisecond) {
		if r.checkRunning(); time.Now().After(deadline) {
			r.t.Fatalf("%s: not within %v", event, cluster.HealthyTimeout)
		}
	}
	r.sleep(time.Millisecond, 100*time.Millisecond)
	r.cutAll()
}

// cutInStart starts the nodes that are down, and cuts the power of all between the first file and the first elections.
func (r *powerRig) cutInStart() {
	var launches sync.WaitGroup
	defer launches.Wait()
	for _, n := range r.down() {
		launches.Go(func() { r.c.Launch(n) }) // the cut may fail it; checkRunning finds a node that ends by itself
	}
	cluster.Eventually(r.t, "all processes exist", func() bool { return len(r.down()) == 0 })
	r.sleep(5*time.Millisecond, 3*time.Second)
	r.cutAll()
}

// cutAfterStop cuts the power just after the nodes have stopped in order.
func (r *powerRig) cutAfterStop() {
	for _, n := range r.c.Nodes {
		if code := r.c.Terminate(n); code != 0 {
			r.t.Errorf("node %d stops with exit code %d", n.Index+1, code)
		}
	}
	r.cutAll()
}

// cutInSplit cuts the power when the first node logs the beginning or the end of a split.
func (r *powerRig) cutInSplit() {
	kill := cluster.Background(r.t, r.c.Binary(), "shard", "split", "1", "--yes", cluster.AddrFlag(r.c))
	defer kill()
	step := []string{"SHARD.SPLIT", "the shard was split"}[r.rng.IntN(2)]
	r.cutWhen(step, func() bool { return strings.Contains(r.c.LogTail(r.c.Nodes[0], math.MaxInt), step) })
}

// cutInCatchUp cuts the power of one node, and then of all while that node makes up for the writes that it has missed.
func (r *powerRig) cutInCatchUp() {
	n := r.c.Nodes[r.rng.IntN(len(r.c.Nodes))]
	r.cut(n)
	r.work()
	r.c.Restart(n)
	r.sleep(50*time.Millisecond, 3*time.Second)
	r.cutAll()
}

// cutInTurn cuts one node and then the others, so that the newest writes are on two disks. One of these stays away
// during a check, so that the other disk must have them all.
func (r *powerRig) cutInTurn() {
	early := r.c.Nodes[r.rng.IntN(2)]
	r.cut(early)
	r.work()
	r.cut(cluster.Others(r.c, early)...)
	r.load.suspend()
	r.c.Restart(r.c.Nodes[0])
	r.c.Restart(r.c.Nodes[1])
	r.load.check()
}

// work waits until the cluster has acknowledged some more writes, and then for a random time.
func (r *powerRig) work() {
	goal := r.load.acked() + 200
	cluster.Eventually(r.t, "writes are acknowledged", func() bool { return r.load.acked() >= goal })
	r.sleep(300*time.Millisecond, 3*time.Second)
}

// sleep waits for a random time between two bounds. Each order of magnitude is as likely as the others.
func (r *powerRig) sleep(least, most time.Duration) {
	time.Sleep(time.Duration(float64(least) * math.Pow(float64(most)/float64(least), r.rng.Float64())))
}

func (r *powerRig) down() []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(r.c.Nodes), (*cluster.Node).Running)
}

// startRest starts the nodes that are down, and waits until the cluster is healthy.
func (r *powerRig) startRest() {
	for _, n := range r.down() {
		r.c.Restart(n)
	}
	r.c.WaitHealthy()
}

// checkRunning ends the test if a node has ended by itself.
func (r *powerRig) checkRunning() {
	for _, n := range r.c.Nodes {
		if state := n.Exited(); state != nil {
			r.t.Fatalf("node %d has ended by itself: %v", n.Index+1, state)
		}
	}
}

// checkLogs fails the test if a node has ever claimed that a disk has forgotten something.
func (r *powerRig) checkLogs() {
	for _, n := range r.c.Nodes {
		if alarm := lossAlarm.FindString(r.c.LogTail(n, math.MaxInt)); alarm != "" {
			r.t.Errorf("node %d gives a false alarm: %s", n.Index+1, alarm)
		}
	}
}
