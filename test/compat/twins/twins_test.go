package twins

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

var (
	seedFlag  = flag.Uint64("seed", 1, "seed of the first cluster; an even one has three nodes, an odd one has one")
	stepsFlag = flag.Int("steps", 200, "steps of each program")
	duration  = flag.Duration("duration", 0, "go on with the next seeds for this time")
)

const (
	programsPerCluster = 6 // and one with many busy keys
	// busyProgram is the number of that one. It stands for twins without a bucket, of which one is converted.
	busyProgram = 11
	// settleTimeout bounds the wait for work in the background, such as an upload or a dead letter.
	settleTimeout = 60 * time.Second
)

func TestMain(m *testing.M) { os.Exit(cluster.RunMain(m)) }

func TestTwins(t *testing.T) {
	if testing.Short() {
		t.Skip("starts servers")
	}
	var total totals
	seed, end := *seedFlag, time.Now().Add(*duration)
	for ; seed == *seedFlag || time.Now().Before(end); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runPrograms(t, seed, &total) })
	}
	t.Logf("%d programs, %d steps, %d commands, %d scales, %d splits", (seed-*seedFlag)*(programsPerCluster+1),
		total.steps.Load(), total.commands.Load(), total.scales.Load(), total.splits.Load())
}

// totals counts the work of all programs.
type totals struct{ steps, commands, scales, splits atomic.Int64 }

// runPrograms runs programs side by side on a new cluster, so that each also meets the splits of the others.
func runPrograms(t *testing.T, seed uint64, total *totals) {
	nodes := 3 - 2*int(seed%2)
	s := &site{total: total, cluster: cluster.Start(t, cluster.Options{Nodes: nodes, Shards: 2, Args: []string{"--ballast=0", "--tier=" + t.TempDir()}})}
	if _, err := s.connect(t)[0].Do("CONFIG", "SET", "stream-policies", "{*-cold:*}:dead LOCAL-MAXAGE 1s"); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	for number := range uint64(programsPerCluster) {
		running.Go(func() { // not t.Parallel, whose limit would make the programs wait for uploads one after another
			t.Run(fmt.Sprint("program=", number), func(t *testing.T) {
				newProgram(t, s, rand.New(rand.NewPCG(seed, number)), number).run(*stepsFlag)
			})
		})
	}
	running.Go(func() {
		t.Run("busy-keys", func(t *testing.T) {
			newProgram(t, s, rand.New(rand.NewPCG(seed, busyProgram)), busyProgram).runBusyKeys()
		})
	})
	running.Wait()
}

// A site is the cluster that some programs share.
type site struct {
	cluster   *cluster.Cluster
	total     *totals
	splitting sync.Mutex // a cluster makes one split at a time
}

// connect returns a connection to each node.
func (s *site) connect(t *testing.T) (conns []*admin.Conn) {
	for _, addr := range s.cluster.Addrs() {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, admin.NewConn(t.Context(), nc, 0))
	}
	return conns
}

// split splits the shard of a key, and waits until the cluster map shows its children.
func (s *site) split(w *twin, key string) {
	s.splitting.Lock()
	defer s.splitting.Unlock()
	slot := int(w.must("CLUSTER", "KEYSLOT", key).Int)
	shardOfKey := func() admin.ShardStatus {
		var shards []admin.ShardStatus
		if err := w.conns[0].Operate(&shards, "SHARD", "LIST"); err != nil {
			w.fatalf("SHARD LIST: %v", err)
		}
		return shards[slices.IndexFunc(shards, func(s admin.ShardStatus) bool { return s.FirstSlot <= slot && slot <= s.LastSlot })]
	}
	parent := shardOfKey().ID
	w.await("the split begins", func() bool { return !w.do("MILLRACE", "SHARD", "SPLIT", fmt.Sprint(parent)).IsErr() })
	w.await("the split ends", func() bool { return shardOfKey().ID != parent })
	s.total.splits.Add(1)
}
