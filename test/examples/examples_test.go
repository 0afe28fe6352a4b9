package examples

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

var (
	installed = flag.Bool("installed", os.Getenv("TEST_INSTALLED") != "", "also run the programs that are not in Go")
	all       = flag.Bool("all", false, "fail if Maven or Cargo cannot fetch the libraries for Java or Rust")
)

func TestMain(m *testing.M) { os.Exit(cluster.RunMain(m)) }

const (
	password = "the password of this test's cluster"
	group    = "workers"
	jobs     = 200 // of each producer
	killAt   = 60  // the XADD of each producer that meets the kill
	patience = 2 * time.Minute
	// deadAddr refuses connections. It comes first in each program's list of nodes.
	deadAddr = "127.0.0.1:1"
	inDoubt  = "INDOUBT The shard did not answer."
)

// TestExamples runs all programs at the same time, so that one kill meets them all.
func TestExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("the programs are processes of their own, in which the race detector finds nothing")
	}
	dirs, errs := make([]string, len(languages)), make([]error, len(languages))
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range languages {
		dirs[i] = t.TempDir()
		wg.Go(func() { errs[i] = languages[i].prepare(dirs[i]) })
	}
	c := start(t)
	wg.Wait()
	first := leader(c)
	others := slices.DeleteFunc(c.Addrs(), func(a string) bool { return a == first.Addr.Client })
	nodes := append([]string{first.Addr.Client}, others...)
	rdb := connect(nodes)
	t.Cleanup(func() { rdb.Close() })

	// Each producer is held at its XADD number killAt until all are there.
	var arrived sync.WaitGroup
	release := make(chan struct{})
	for i, l := range languages {
		arrived.Add(1)
		arrive := sync.OnceFunc(arrived.Done)
		wg.Go(func() {
			defer arrive()
			t.Run(l.name, func(t *testing.T) {
				defer arrive()
				if errors.Is(errs[i], errNotRun) {
					t.Skip(errs[i])
				} else if errs[i] != nil {
					t.Fatal(errs[i])
				}
				r := &rig{t: t, language: l, dir: dirs[i], nodes: nodes, rdb: rdb}
				r.failover(func() { arrive(); <-release })
				r.signals()
				r.refusals()
			})
		})
	}
	arrived.Wait()
	victim := func() *cluster.Node { defer close(release); return leader(c) }()
	c.Kill(victim)
}

// start starts three nodes with a password. They have one shard, so that all streams have the same leader.
func start(t *testing.T) *cluster.Cluster {
	t.Helper()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(rand.Text()+rand.Text()), 0o600); err != nil {
		t.Fatal(err)
	}
	return cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--requirepass", password, "--cluster-secret-file", secret}})
}

// leader returns the leader of shard 1, which has all streams. Shard 0 keeps the map of the cluster.
func leader(c *cluster.Cluster) *cluster.Node {
	return c.Leader(c.Nodes[0], 1)
}

// connect returns the test's own client, which dials the first node that lives.
func connect(nodes []string) *redis.Client {
	return redis.NewClient(&redis.Options{Password: password, ReadTimeout: 20 * time.Second, MaxRetries: 10,
		Dialer: func(context.Context, string, string) (c net.Conn, err error) {
			for _, addr := range nodes {
				if c, err = net.Dial("tcp", addr); err == nil {
					break
				}
			}
			return c, err
		}})
}

func await(t *testing.T, condition string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not after %v: %s", patience, condition)
		}
	}
}

// rig tests the program of one language. Its streams have names that begin with the language's.
type rig struct {
	language
	t     *testing.T
	dir   string
	nodes []string // the leader is the first
	rdb   *redis.Client
}

// failover runs a producer and a worker through the kill and through every kind of error.
// atKill returns when the leader is about to be killed.
func (r *rig) failover(atKill func()) {
	t, ctx, stream := r.t, r.t.Context(), r.name
	// Another consumer has died with three jobs, which the worker must claim.
	abandoned := r.add(stream, "a", "b", "c")
	must(t, r.rdb.XGroupCreate(ctx, stream, group, "0"))
	must(t, r.rdb.XReadGroup(ctx, &redis.XReadGroupArgs{Group: group, Consumer: "dead", Streams: []string{stream, ">"}, Block: -1}))

	worker := r.run(password, map[step]fault{
		{"XGROUP", 1}:     {doubt: inDoubt},
		{"XAUTOCLAIM", 1}: {refusal: "TRYAGAIN The command was not done."},
		{"XREADGROUP", 2}: {cut: true}, // its jobs stay pending until the worker claims them
		{"XACK", 20}:      {cut: true},
		{"XACK", 30}:      {refusal: "CLUSTERDOWN The command was not done."},
	}, stream, "work", "alice")
	producer := r.run(password, map[step]fault{
		{"XADD", killAt}:      {before: atKill},
		{"XADD", killAt + 20}: {cut: true},
		{"XADD", killAt + 30}: {doubt: inDoubt},
		{"XADD", killAt + 40}: {refusal: "CLUSTERDOWN The command was not done."},
		{"XADD", killAt + 50}: {refusal: "TRYAGAIN The command was not done."},
		{"XADD", killAt + 60}: {refusal: "OVERLOADED The command was not done."},
		{"XADD", killAt + 70}: {refusal: "NOSPACE The command was not done."},
	}, stream, "produce", strconv.Itoa(jobs))

	if out := producer.wait(0); out != fmt.Sprintf("produced %d\n", jobs) {
		t.Errorf("the producer printed %q", out)
	}
	want := append(abandoned, numbers(jobs)...)
	if got := r.jobs(stream); !slices.Equal(got, want) {
		t.Fatalf("the stream has %d jobs, want %d, each once and in order: %v", len(got), len(want), got)
	}
	await(t, "all jobs are acknowledged", func() bool { return worker.ended() || r.finished(stream) })
	worker.terminate() // it is blocked in XREADGROUP, or about to be
	done := strings.Split(worker.wait(0), "\n")
	for _, job := range want {
		if !slices.Contains(done, "job "+job) {
			t.Fatalf("the worker has not done job %s", job)
		}
	}
	if !r.finished(stream) {
		t.Error("the worker has ended before all jobs were acknowledged")
	}
	t.Logf("%s: %d jobs, none lost, none doubled, all acknowledged; %d repetitions", r.name, len(want), producer.repeats()+worker.repeats())
}

// signals sends SIGTERM while a command is on its way.
func (r *rig) signals() {
	t, stream := r.t, r.name+"-signals"
	started := make(chan *process, 1)
	terminate := fault{before: func() { (<-started).terminate() }}

	producer := r.run(password, map[step]fault{{"XADD", 5}: terminate}, stream, "produce", "1000000")
	started <- producer
	if out, n := producer.wait(0), len(r.jobs(stream)); out != fmt.Sprintf("produced %d\n", n) {
		t.Errorf("after SIGTERM the producer printed %q, and the stream has %d jobs", out, n)
	}

	worker := r.run(password, map[step]fault{{"XACK", 1}: terminate}, stream, "work", "bob")
	started <- worker
	worker.wait(0)
	if p := must(t, r.rdb.XPending(t.Context(), stream, group)).Val(); p.Count != 0 {
		t.Errorf("after SIGTERM the worker left %d jobs pending", p.Count)
	}
}

// refusals checks that the program ends with the server's error if a repetition cannot help.
func (r *rig) refusals() {
	key := r.name + "-string"
	must(r.t, r.rdb.Set(r.t.Context(), key, "no stream", 0))
	for word, p := range map[string]*process{
		"WRONGTYPE": r.run(password, nil, key, "produce", "1"),
		"WRONGPASS": r.run("wrong", nil, r.name, "produce", "1"),
	} {
		p.wait(1)
		if lines := strings.Split(strings.TrimSpace(p.stderr.String()), "\n"); !refusedOnce(lines, word) {
			r.t.Errorf("want %s once, in the last line: %q", word, lines)
		}
	}
}

// refusedOnce reports whether only the last line has an error of the server. Some libraries
// replace the word WRONGPASS by a text of their own.
func refusedOnce(lines []string, word string) bool {
	refusal := func(line string) bool {
		return strings.Contains(line, word) || word == "WRONGPASS" && strings.Contains(line, "password")
	}
	return slices.IndexFunc(lines, refusal) == len(lines)-1
}

func (r *rig) add(stream string, jobs ...string) []string {
	for _, job := range jobs {
		must(r.t, r.rdb.XAdd(r.t.Context(), &redis.XAddArgs{Stream: stream, Values: []string{"job", job}}))
	}
	return jobs
}

// jobs returns the jobs of a stream in the order of its entries.
func (r *rig) jobs(stream string) (jobs []string) {
	for _, m := range must(r.t, r.rdb.XRange(r.t.Context(), stream, "-", "+")).Val() {
		jobs = append(jobs, fmt.Sprint(m.Values["job"]))
	}
	return jobs
}

// finished reports whether the group has read and acknowledged all entries.
func (r *rig) finished(stream string) bool {
	groups := r.rdb.XInfoGroups(r.t.Context(), stream).Val()
	return len(groups) == 1 && groups[0].Lag == 0 && groups[0].Pending == 0
}

func numbers(n int) (out []string) {
	for i := range n {
		out = append(out, strconv.Itoa(i+1))
	}
	return out
}

func must[C redis.Cmder](t *testing.T, cmd C) C {
	t.Helper()
	if err := cmd.Err(); err != nil {
		t.Fatalf("%v: %v", cmd.Args(), err)
	}
	return cmd
}
