package resources

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

var spaceFor = flag.Duration("space-for", 0, "time for which TestSpace writes to capped streams and queues; 0 skips it")

const (
	spaceEntry = 1 << 10 // bytes
	spaceBatch = 64      // entries in a pipeline
	spaceSlack = 8 << 20 // bytes of the state that are not entries
	// spaceLog is the room for the Raft log and the other files beside the state.
	spaceLog = 160 << 20
	// spaceIdleLog is that room on an idle node: the last 16 MiB of records, in up to three segments.
	spaceIdleLog = 56 << 20
)

// spaceNode is a node of its own, whose directory is watched.
type spaceNode struct {
	t     *testing.T
	dir   string
	cl    *redis.Client
	added map[string]int // entries, by stream
	began time.Time
	shown time.Time
}

func startSpaceNode(t *testing.T) *spaceNode {
	n := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1, Args: []string{"--ballast", "0"}}).Nodes[0]
	cl := redis.NewClient(&redis.Options{Addr: n.Addr.Client, MaxRetries: -1, ReadTimeout: time.Minute})
	t.Cleanup(func() { cl.Close() })
	return &spaceNode{t: t, dir: n.Dir, cl: cl, added: make(map[string]int), began: time.Now()}
}

func (n *spaceNode) do(args ...any) {
	n.t.Helper()
	if err := n.cl.Do(n.t.Context(), args...).Err(); err != nil {
		n.t.Fatalf("%v: %v", args[0], err)
	}
}

// add appends a pipeline of entries that do not compress.
func (n *spaceNode) add(stream string, maxLen int64) {
	pipe := n.cl.Pipeline()
	for range spaceBatch {
		n.added[stream]++
		pipe.XAdd(n.t.Context(), &redis.XAddArgs{Stream: stream, MaxLen: maxLen, Approx: true, Values: []string{"v", spaceValue(stream, n.added[stream])}})
	}
	if _, err := pipe.Exec(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
}

func spaceValue(stream string, i int) string { return cluster.Payload(int(stream[0]), i)[:spaceEntry] }

// sizes returns the bytes of the state and of the whole directory, and logs them now and then.
func (n *spaceNode) sizes() (state, all int64) {
	state, all = cluster.SizeOf(filepath.Join(n.dir, "state")), cluster.SizeOf(n.dir)
	if time.Since(n.shown) > 20*time.Second {
		n.shown = time.Now()
		n.t.Logf("%4.0f s: state %3d MiB, directory %3d MiB", time.Since(n.began).Seconds(), state>>20, all>>20)
	}
	return state, all
}

// largeFiles lists the files that take a MiB or more.
func (n *spaceNode) largeFiles() string {
	var list strings.Builder
	paths, _ := filepath.Glob(filepath.Join(n.dir, "*", "*")) // the pattern is valid
	for _, path := range paths {
		if size := cluster.SizeOf(path); size >= 1<<20 {
			fmt.Fprintf(&list, "%3d MiB %s\n", size>>20, strings.TrimPrefix(path, n.dir))
		}
	}
	return list.String()
}

// TestSpace watches the directories of nodes that delete entries.
func TestSpace(t *testing.T) {
	if *spaceFor == 0 {
		t.Skip("needs -space-for")
	}
	for name, command := range map[string][]any{
		"XTRIM": {"XTRIM", "gone", "MAXLEN", 10}, "DEL": {"DEL", "gone"}, "retention": {"XCFGSET", "gone", "TRIM-MAXAGE", "1s"},
	} {
		t.Run(name, func(t *testing.T) { t.Parallel(); startSpaceNode(t).comesBack(command) })
	}
	t.Run("capped", func(t *testing.T) {
		t.Parallel()
		const length = 16 << 10
		n := startSpaceNode(t)
		n.staysFlat(length*spaceEntry, func() { n.add("capped", length) })
	})
	t.Run("XDEL", func(t *testing.T) {
		t.Parallel()
		n := startSpaceNode(t)
		n.queue(func(id string) []any { return []any{"XDEL", "queue", id} }, true)
	})
	t.Run("XACKDEL", func(t *testing.T) {
		t.Parallel()
		n := startSpaceNode(t)
		n.queue(func(id string) []any { return []any{"XACKDEL", "queue", "g", "IDS", 1, id} }, false)
	})
}

// comesBack writes two streams in turn, so that they share files. Then it runs a command that empties one, and stays idle.
func (n *spaceNode) comesBack(command []any) {
	const keptBytes = 32 << 20
	for range keptBytes / spaceEntry / spaceBatch {
		n.add("kept", 0)
		n.add("gone", 0)
		n.add("gone", 0)
	}
	if state, _ := n.sizes(); state < 2*keptBytes {
		n.t.Fatalf("the state has only %d MiB before the deletion", state>>20)
	}
	n.do(command...)
	deleted := time.Now()
	for {
		state, all := n.sizes()
		result := fmt.Sprintf("%.0f s after the deletion: state %d MiB, directory %d MiB, for %d MiB of entries", time.Since(deleted).Seconds(), state>>20, all>>20, keptBytes>>20)
		if state <= keptBytes+spaceSlack && all <= keptBytes+spaceIdleLog {
			n.t.Log(result)
			break
		}
		if time.Since(deleted) > 2*time.Minute {
			n.t.Fatalf("%s\n%s", result, n.largeFiles())
		}
		time.Sleep(time.Second)
	}
	kept, err := n.cl.XRange(n.t.Context(), "kept", "-", "+").Result()
	if err != nil || len(kept) != n.added["kept"] {
		n.t.Fatalf("%d entries are kept, %v", len(kept), err)
	}
	for i, m := range kept {
		if m.Values["v"] != spaceValue("kept", i+1) {
			n.t.Fatalf("entry %s has changed", m.ID)
		}
	}
}

// queue reads and deletes each entry, behind a backlog that is long enough for entries to reach the disk.
func (n *spaceNode) queue(remove func(id string) []any, noAck bool) {
	const backlog = 16 << 10
	n.do("XGROUP", "CREATE", "queue", "g", "0", "MKSTREAM")
	for range backlog / spaceBatch {
		n.add("queue", 0)
	}
	n.staysFlat(backlog*spaceEntry, func() {
		n.add("queue", 0)
		ctx := n.t.Context()
		read, err := n.cl.XReadGroup(ctx, &redis.XReadGroupArgs{Group: "g", Consumer: "c", Streams: []string{"queue", ">"}, Count: spaceBatch, Block: -1, NoAck: noAck}).Result()
		if err != nil {
			n.t.Fatal(err)
		}
		pipe := n.cl.Pipeline()
		for _, m := range read[0].Messages {
			pipe.Do(ctx, remove(m.ID)...)
		}
		if _, err := pipe.Exec(ctx); err != nil {
			n.t.Fatal(err)
		}
	})
}

// staysFlat runs step, which adds a pipeline of entries, at a MiB a second. The state may hold the live entries and
// those of a minute.
func (n *spaceNode) staysFlat(liveBytes int64, step func()) {
	const perSecond = 1 << 20 / spaceEntry / spaceBatch
	limit := liveBytes + 60<<20
	ticker := time.NewTicker(time.Second / perSecond)
	defer ticker.Stop()
	var steps, peakState, peakAll int64
	for end := time.Now().Add(*spaceFor); time.Now().Before(end); <-ticker.C {
		step()
		if steps++; steps%perSecond == 0 {
			state, all := n.sizes()
			peakState, peakAll = max(peakState, state), max(peakAll, all)
		}
	}
	n.t.Logf("%d MiB written: state at most %d MiB, directory at most %d MiB, for %d MiB of entries", steps/perSecond, peakState>>20, peakAll>>20, liveBytes>>20)
	if peakState > limit || peakAll > limit+spaceLog {
		n.t.Errorf("the limits are %d and %d MiB", limit>>20, (limit+spaceLog)>>20)
	}
	if steps/perSecond<<20 < 2*limit {
		n.t.Error("too little was written to prove anything")
	}
}
