package imports

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

var (
	importMiB     = flag.Int("import-mib", 0, "run TestImportAtSize, with so many MiB in entries of 1 KiB")
	importStreams = flag.Int("import-streams", 1000, "streams of TestImportAtSize")
	importPending = flag.Int("import-pending", 100, "percent of its entries that are pending")
	importNodes   = flag.Int("import-nodes", 3, "its nodes")
	importRate    = flag.Int("import-rate", 5000, "its writes a second")
	importWrite   = flag.Int("import-write-bytes", 1<<10, "bytes in each of these writes")
	importKill    = flag.Duration("import-kill", 0, "time after which it kills the import again and again; 0: never")
)

// TestImportAtSize moves a large Redis, checks the result, and prints rates, memory, lag and pause. make migrate-size runs it.
func TestImportAtSize(t *testing.T) {
	if *importMiB == 0 {
		t.Skip("needs -import-mib: see make migrate-size")
	}
	source, from := startRedis(t, t.TempDir(), "--repl-backlog-size", "256mb", "--rdbcompression", "no")
	fillStreams(t, source)
	c := cluster.Start(t, cluster.Options{Nodes: *importNodes})
	cluster.WaitReplicas(t, c, min(*importNodes, 3))
	target := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer target.Close()
	flags := []string{from, "--addr=" + strings.Join(c.Addrs(), ",")}
	dir := t.TempDir()
	spool := "--spool=" + dir
	tool := &watchedImport{t: t, spool: dir, args: append([]string{c.Binary(), "import", "--follow", spool}, flags...)}
	defer tool.stop()

	ctx, stopWriting := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() { writeSteadily(ctx, t, source) })
	defer writer.Wait()
	defer stopWriting()
	began := time.Now()
	tool.lag(source, target)
	took := time.Since(began)
	t.Logf("loaded after %v and %d kills: %.1f MiB/s", took.Round(time.Second/10), tool.kills, float64(*importMiB)/took.Seconds())
	t.Logf("processor time of the tool: %v", tool.spent+processorTime(t, tool.cmd.Process.Pid))
	for _, n := range c.Nodes {
		t.Logf("processor time of node %d: %v", n.Index, processorTime(t, n.PID()))
	}

	for began := time.Now(); tool.lag(source, target) > time.Second; { // the writes of the meantime
		if time.Since(began) > 10*took {
			t.Fatalf("the import does not catch up with %d writes a second", *importRate)
		}
	}
	t.Logf("caught up %v after the start", time.Since(began).Round(time.Second/10))
	var longest, sum time.Duration
	samples := 0
	for began := time.Now(); time.Since(began) < 45*time.Second; samples++ {
		lag := tool.lag(source, target)
		longest, sum = max(longest, lag), sum+lag
	}
	stopWriting()
	writer.Wait()
	t.Logf("lag: %v on average, %v at most", (sum / time.Duration(samples)).Round(time.Millisecond), longest.Round(time.Millisecond))
	t.Logf("memory of the tool, without the mapped snapshot: %d MiB at most", tool.mostBytes>>20)
	if tool.mostBytes > 512<<20 {
		t.Error("the tool has used more than 512 MiB")
	}
	for range 2 { // the first write may overtake earlier ones to other slots
		tool.lag(source, target)
	}

	for _, args := range [][]string{{"import", "verify"}, {"import", "cutover", "--pause-source=10m", spool}} {
		began := time.Now()
		out, err := exec.Command(c.Binary(), append(args, flags...)...).CombinedOutput()
		if t.Logf("%s after %v:\n%s", args[1], time.Since(began).Round(time.Second/10), out); err != nil {
			t.Fatal(err)
		}
	}
	wantSnapshots(t, source, 1)
}

// fillStreams writes the entries, and delivers some of them ten at a time.
func fillStreams(t *testing.T, source *redis.Client) {
	entries := *importMiB << 10 / *importStreams
	p := source.Pipeline()
	flush := func(least int) {
		if p.Len() < least {
			return
		}
		if _, err := p.Exec(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for s := range *importStreams {
		key := fmt.Sprint("stream", s)
		p.XGroupCreateMkStream(t.Context(), key, "g", "0")
		for range entries {
			p.Do(t.Context(), "XADD", key, "*", "v", cluster.Noise(1<<10))
			flush(500)
		}
		for i := range entries * *importPending / 100 / 10 {
			p.Do(t.Context(), "XREADGROUP", "GROUP", "g", fmt.Sprint("c", i%4), "COUNT", 10, "STREAMS", key, ">")
			flush(100)
		}
	}
	flush(1)
}

// writeSteadily writes at -import-rate until ctx ends. One write in fifty is an INCR.
func writeSteadily(ctx context.Context, t *testing.T, source *redis.Client) {
	began := time.Now()
	for n := 0; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		p := source.Pipeline()
		for due := int(time.Since(began).Seconds() * float64(*importRate)); n < due; n += 50 {
			p.Incr(t.Context(), "count")
			for i := range 49 {
				p.Do(t.Context(), "XADD", fmt.Sprint("stream", (n+i)%*importStreams), "*", "v", cluster.Noise(*importWrite))
			}
		}
		if _, err := p.Exec(t.Context()); err != nil {
			t.Error(err)
			return
		}
	}
}

// watchedImport is an import that a test measures, and kills each -import-kill.
type watchedImport struct {
	t         *testing.T
	args      []string
	spool     string
	cmd       *exec.Cmd
	out       bytes.Buffer
	startedAt time.Time
	kills     int
	spent     time.Duration // processor time of the killed runs
	mostBytes int64
	marks     int
}

// lag writes to the source, and returns the time until the write is in the target. Meanwhile it looks after the import.
func (w *watchedImport) lag(source, target *redis.Client) time.Duration {
	if w.cmd == nil {
		w.start()
		cluster.Eventually(w.t, "the snapshot has begun", func() bool { return infoHas(w.t, source, "sync_full:1") })
	}
	w.marks++
	began := time.Now()
	cluster.MustSend(w.t, source, "SET", "mark", w.marks)
	for target.Get(w.t.Context(), "mark").Val() != fmt.Sprint(w.marks) {
		time.Sleep(cluster.Poll)
		w.mostBytes = max(w.mostBytes, cluster.MemoryOf(w.t, w.cmd.Process.Pid, "RssAnon:"))
		if _, err := os.Stat(filepath.Join(w.spool, "state.json")); err != nil {
			w.startedAt = time.Now() // Redis cannot continue a snapshot, so kills begin once that is on disk
		}
		if *importKill > 0 && time.Since(w.startedAt) > *importKill {
			w.spent += processorTime(w.t, w.cmd.Process.Pid)
			w.kills++
			w.stop()
			w.start()
		}
	}
	return time.Since(began)
}

func (w *watchedImport) start() {
	w.cmd = exec.Command(w.args[0], w.args[1:]...)
	w.cmd.Stdout, w.cmd.Stderr = &w.out, &w.out
	if err := w.cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	w.startedAt = time.Now()
}

func (w *watchedImport) stop() {
	w.cmd.Process.Kill()
	w.cmd.Wait()
	if w.t.Failed() {
		w.t.Logf("the import:\n%s", &w.out)
	}
}

// processorTime returns the time that a process has run, in user and in system mode.
func processorTime(t *testing.T, pid int) time.Duration {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Fields(string(b))
	user, _ := strconv.Atoi(fields[13])
	system, _ := strconv.Atoi(fields[14])
	return time.Duration(user+system) * 10 * time.Millisecond
}
