package clients

import (
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"millrace/test/cluster"
)

var plannedStops = flag.Int("stops", 0, "run TestPlannedStops with so many stops; it takes redis-py 8 or later from PYTHONPATH")

const (
	maxStopGap = time.Second     // the longest time that a worker may go without a success
	downFor    = 2 * time.Second // exceeds maxStopGap, so that a client that only waits for its node fails
)

// TestPlannedStops restarts three nodes in turn under the pipelines and transactions of go-redis and redis-py.
// Every second stop begins with the preStop hook of the Helm chart.
func TestPlannedStops(t *testing.T) {
	if *plannedStops == 0 {
		t.Skip("needs -stops; see make stops-drill")
	}
	version, err := exec.Command(systemPython, "-c", "import redis; print(redis.__version__, end=''); assert redis.VERSION[0] >= 8").CombinedOutput()
	if err != nil {
		t.Fatalf("PYTHONPATH must lead to redis-py 8 or later: %v\n%s", err, version)
	}
	t.Logf("go-redis %s, redis-py %s", redis.Version(), version)
	logging.Disable() // go-redis logs each failed dial

	c := cluster.Start(t, cluster.Options{Shards: 3})
	balancer := startBalancer(t, c)
	checker := redis.NewClient(&redis.Options{Addr: balancer, ReadTimeout: time.Minute})
	defer checker.Close()
	workers := batchWorkers(map[string][]string{viaBalancer: {balancer}, viaSentinel: c.Addrs(), viaCluster: c.Addrs()})
	startBatchWorkers(t, checker, workers)

	began := time.Now()
	for i := range *plannedStops {
		n, withHook := c.Nodes[i%len(c.Nodes)], i%2 == 1
		awaitLeadership(t, checker, n)
		from := time.Now()
		restartByPlan(t, c, n, withHook)
		t.Logf("stop %d at %s: node %d, hook %t, %.1f s", i+1, from.Format(time.TimeOnly), n.Index+1, withHook, time.Since(from).Seconds())
		for _, w := range workers {
			if gap := w.out.longestGap(from, time.Now()); gap > maxStopGap {
				t.Logf("    %v: no success for %.1f s", w, gap.Seconds())
			}
		}
	}
	ended := time.Now()
	time.Sleep(downFor) // a job that is still pending after that has not reached its consumer
	for _, w := range workers {
		checkBatchWorker(t, checker, w, began, ended)
	}
}

// batchWorkers returns a producer and a consumer for each library, mode and kind of batch. addrs has the addresses for each mode.
func batchWorkers(addrs map[string][]string) (workers []batchWorker) {
	for _, library := range []string{"go-redis", "redis-py"} {
		for _, mode := range []string{viaBalancer, viaSentinel, viaCluster} {
			for _, batch := range []string{pipeline, transaction} {
				tag := fmt.Sprintf("{%s %s %s}", library, mode, batch)
				for _, role := range []string{produce, consume} {
					workers = append(workers, batchWorker{library, mode, batch, role, tag + "jobs", tag + "results", addrs[mode], newProgress()})
				}
			}
		}
	}
	return workers
}

// startBatchWorkers returns once each worker has had a success. The workers end with the test.
func startBatchWorkers(t *testing.T, c redis.UniversalClient, workers []batchWorker) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	began := time.Now()
	for _, w := range workers {
		if w.role == produce {
			if err := (goRedis{c, w.jobs}).create(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		running.Go(func() {
			if err := w.run(t.Context()); t.Context().Err() == nil {
				t.Errorf("%v has ended: %v%s", w, err, w.out.errorList())
			}
		})
	}
	for _, w := range workers {
		await(t, fmt.Sprint("a success of ", w), func() bool { return w.out.movedSince(began) })
	}
}

// awaitLeadership waits until n leads a shard, because otherwise its stop would not concern the cluster clients.
func awaitLeadership(t *testing.T, c *redis.Client, n *cluster.Node) {
	await(t, "a leadership of the next node", func() bool {
		ranges, _ := c.ClusterSlots(t.Context()).Result() //nolint:staticcheck // cluster clients route by it
		return slices.ContainsFunc(ranges, func(r redis.ClusterSlot) bool { return r.Nodes[0].Addr == n.Addr.Client })
	})
}

func restartByPlan(t *testing.T, c *cluster.Cluster, n *cluster.Node, withHook bool) {
	nodeVerb := func(args ...string) {
		if code, out := cluster.Exec(t, slices.Concat([]string{"node"}, args, []string{"--addr", n.Addr.Client})...); code != 0 {
			t.Errorf("node %v exits with %d: %s", args, code, out)
		}
	}
	awaitCanStop(t, n)
	if withHook {
		nodeVerb("drain", "self", "--wait", "--timeout=20s", "--for=15s", "--close-clients=5s")
	}
	if code := c.Terminate(n); code != 0 {
		t.Errorf("node %d exits with %d", n.Index+1, code)
	}
	time.Sleep(downFor)
	c.Restart(n)
	c.WaitHealthy()
	if withHook {
		nodeVerb("undrain", "self") // saves the rest of the 15 s
	}
	await(t, "readiness", func() bool { return answers(c, n, "/readyz?caught-up") })
}

func await(t *testing.T, what string, done func() bool) {
	for deadline := time.Now().Add(cluster.HealthyTimeout); !done(); time.Sleep(pause) {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// checkBatchWorker prints the figures of w, which is still running. Errors that reach the program are listed, but only their duration counts.
func checkBatchWorker(t *testing.T, c redis.UniversalClient, w batchWorker, from, to time.Time) {
	acknowledged := w.out.numbers()
	stored, err := c.XRange(t.Context(), w.target(), "-", "+").Result()
	if err != nil {
		t.Fatal(err)
	}
	copies := map[string]int{}
	for _, n := range numbersOf(stored) {
		copies[n]++
	}
	doubled := len(stored) - len(copies)
	lost := 0
	for _, n := range acknowledged {
		if copies[n] == 0 {
			lost++
		}
	}
	var stranded []redis.XPendingExt // jobs that were taken by a command whose reply the program never saw
	if w.role == consume {
		args := &redis.XPendingExtArgs{Stream: w.jobs, Group: "workers", Idle: downFor, Start: "-", End: "+", Count: 10_000}
		if stranded, err = c.XPendingExt(t.Context(), args).Result(); err != nil {
			t.Fatal(err)
		}
	}
	gap := w.out.longestGap(from, to)
	t.Logf("%v: %5d entries, %d lost, %d doubled, %d jobs stranded, longest gap %.2f s%s",
		w, len(acknowledged), lost, doubled, len(stranded), gap.Seconds(), w.out.errorList())
	if lost+doubled+len(stranded) > 0 || gap > maxStopGap {
		t.Errorf("%v misses its bounds", w)
	}
}
