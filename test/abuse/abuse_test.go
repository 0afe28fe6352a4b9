package abuse

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"millrace/test/cluster"
)

var (
	form     = flag.String("abuse", "", "which patterns to run: short, long, or names separated by commas; empty skips the test")
	budget   = flag.Int64("abuse-memory", 256, "--memory of each node, in MiB")
	spell    = flag.Duration("abuse-time", 3*time.Second, "how long each pattern runs")
	cgroups  = flag.String("abuse-cgroup", "", "a directory of cgroup v2 in which the test may make groups with a limit of memory; empty: the resident memory is watched instead")
	niceness = flag.Int("abuse-nice", 0, "niceness of the enemies; with 19, they only get processors that are idle, so that the times of others show the nodes alone")
	cpus     = flag.String("abuse-cpus", "", "processors of the enemies, as taskset takes them; run the test itself on the others, so that the times of others show the nodes alone")
	rate     = flag.String("abuse-large-rate", "0", "--large-rate of each node once the data is there, as CONFIG SET takes it")
	compare  = flag.Bool("abuse-redis", true, "also run each pattern against redis-server, unless -abuse is short")
	maxFiles = flag.Int("abuse-files", 4096, "limit of open files of each node")
)

func TestMain(m *testing.M) {
	if o := os.Getenv(ordersVar); o != "" {
		os.Exit(obey(o))
	}
	os.Exit(cluster.RunMain(m))
}

const (
	// slowest is the longest that the commands of a well-behaved client may take while others
	// do their worst, but for one in a hundred. It is twice the longest time that was seen on a busy machine, because
	// the clients of the test take the processors away from the nodes, and other programs may as well. The
	// table shows what it was, and how long clients of Redis took.
	slowest = 4 * time.Second
	// slowestBehindLong replaces it for long patterns. A command may wait for the call that runs and for one more, and the three
	// replicas share the machine.
	slowestBehindLong = 15 * time.Second
	// free is how long the nodes may take after a pattern to give the memory back, and to serve
	// well-behaved clients again.
	free = time.Minute
)

// TestAbuse runs one pattern after another, then restarts all nodes and looks for the data.
func TestAbuse(t *testing.T) {
	if *form == "" {
		t.Skip("needs minutes and most of a machine: make abuse")
	}
	limit := *budget << 20 * 3 / 2
	args := []string{"--memory", fmt.Sprintf("%dMiB", *budget)}
	if *profiles != "" {
		args = append(args, "--pprof")
	}
	c := cluster.Start(t, cluster.Options{
		Args:  args,
		Hosts: func(i int) cluster.Host { return cluster.Host{Start: confined(t, i, limit)} },
	})
	s := &siege{t: t, c: c, bytes: int(min(*budget<<20/16, 16<<20))}
	s.fill()
	w := watch(c, limit)
	defer w.close()
	g := newGuest(c.Addrs())
	defer g.close()
	g.setRate(t, *rate)
	calm := g.during(func() { time.Sleep(*spell) })
	var other *rival
	if *compare && *form != "short" { // it would take twice as long
		other = newRival(s)
	}
	t.Logf("%-28s %10s %12s %6s %12s %8s %8s %12s", "pattern", "peak MiB", "p99", "times", "worst", "errors", "free MiB", "Redis p99")
	t.Logf("%-28s %10d %12v %6.1f %12v %8d %8d %12s", "none", w.peak()>>20, calm.p99, 1.0, calm.worst, calm.errors, w.now()>>20, other.beside(nil))
	for _, p := range patterns {
		if !p.chosen() {
			continue
		}
		seen := g.during(func() { profiled(c, "", p.name, *spell, func() { s.run(p) }) })
		if p.long {
			worst, err := g.outlast(free)
			if err != nil {
				t.Errorf("%s: %v", p.name, err)
			}
			seen.p99, seen.worst = max(seen.p99, worst), max(seen.worst, worst) // few commands end meanwhile, so each counts
		}
		peak := w.peak()
		held := s.awaitFree()
		t.Logf("%-28s %10d %12v %6.1f %12v %8d %8d %12s", p.name, peak>>20, seen.p99, float64(seen.p99)/float64(calm.p99), seen.worst, seen.errors, w.now()>>20, other.beside(p))
		if err := w.failure(); err != nil {
			t.Fatalf("%s: %v", p.name, err)
		}
		if held != "" {
			t.Errorf("%s: %s", p.name, held)
		}
		if seen.p99 > slowest && !p.long || seen.p99 > slowestBehindLong {
			t.Errorf("%s: of %d commands of well-behaved clients, one in a hundred took %v", p.name, seen.commands, seen.p99)
		}
		if seen.errors > 0 {
			t.Logf("%s: a well-behaved client got %s", p.name, seen.sample)
		}
		if err := g.served(free); err != nil {
			t.Errorf("%s: well-behaved clients are not served afterwards: %v", p.name, err)
		}
		if err := g.servedLarge(2 * free); err != nil {
			t.Errorf("%s: large reads are not served afterwards: %v", p.name, err)
		}
	}
	w.close()
	s.restart(g)
}

// chosen reports whether the flags ask for the pattern.
func (p *pattern) chosen() bool {
	switch *form {
	case "long":
		return true
	case "short":
		return p.short
	}
	return slices.Contains(strings.Split(*form, ","), p.name)
}

// confined returns a function that starts a node with a limit of open files, in a cgroup of its
// own if the flags name a place for it.
func confined(t *testing.T, i int, limit int64) func(*exec.Cmd) error {
	script := fmt.Sprintf("ulimit -n %d; ", *maxFiles)
	if *cgroups != "" {
		dir := filepath.Join(*cgroups, fmt.Sprintf("abuse-%d-%d", os.Getpid(), i+1))
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.Remove(dir) }) // fails while a process is left, which the test reports itself
		for file, value := range map[string]int64{"memory.max": limit, "memory.swap.max": 0} {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(strconv.FormatInt(value, 10)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		script += "echo $$ >" + strconv.Quote(filepath.Join(dir, "cgroup.procs")) + "; "
	}
	return func(cmd *exec.Cmd) error {
		cmd.Args = append([]string{"sh", "-c", script + `exec "$@"`, "sh", cmd.Path}, cmd.Args[1:]...)
		cmd.Path = "/bin/sh"
		return cmd.Start()
	}
}
