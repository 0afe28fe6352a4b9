package streams

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"millrace/test/cluster"
)

// TestWrongClock gives the leaderships back to a node whose clock is an hour ahead. Nothing expires early, and the IDs
// of entries rise.
func TestWrongClock(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 4, Args: []string{"--enable-debug"}})
	n := c.Nodes[0]
	rest := cluster.Others(c, n)
	cl, own := cluster.NewClient(rest[0].Addr.Client), cluster.NewClient(n.Addr.Client)
	ctx := context.Background()
	const names = 20
	last := make([]int64, names)
	add := func(when string) {
		for i := range names {
			id, err := cl.Do(ctx, "XADD", fmt.Sprint("s", i), "*", "f", "v").Text()
			if err != nil {
				t.Fatal(err)
			}
			var ms, seq int64
			if _, err := fmt.Sscanf(id, "%d-%d", &ms, &seq); err != nil {
				t.Fatal(err)
			}
			if now := time.Now().UnixMilli(); ms < last[i] || ms > now+2000 {
				t.Errorf("%s, an entry has the time %d, after %d and at %d", when, ms, last[i], now)
			}
			last[i] = ms
			if v, err := cl.Get(ctx, fmt.Sprint("k", i)).Result(); err != nil {
				t.Errorf("%s, a value that lives for half an hour is %q, %v", when, v, err)
			}
		}
	}
	for i := range names {
		if err := cl.Set(ctx, fmt.Sprint("k", i), "v", 30*time.Minute).Err(); err != nil {
			t.Fatal(err)
		}
	}
	add("at first")
	cluster.Eventually(t, "the node can be drained", func() bool { return cluster.NodeAction(cl, "DRAIN", n.ID()) == nil })
	cluster.Eventually(t, "the drained node leads nothing", func() bool { return cluster.Leads(t, c, rest[0], n) == 0 })
	if err := own.Do(ctx, "DEBUG", "CLOCK-OFFSET", 3_600_000).Err(); err != nil {
		t.Fatal(err)
	}
	add("while others lead")
	if err := cluster.NodeAction(cl, "UNDRAIN", n.ID()); err != nil {
		t.Fatal(err)
	}
	cluster.Eventually(t, "the node leads again", func() bool { return cluster.Leads(t, c, rest[0], n) > 0 })
	add("with the wrong clock")
	r, err := c.Get(n, "/metrics", cluster.HealthyTimeout)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	page, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`millrace_clock_skew_seconds\{shard="1"\} (3600|3599|3601)`).Match(page) {
		t.Errorf("the metrics do not show the skew:\n%s", strings.Join(regexp.MustCompile("(?m)^millrace_clock.*").FindAllString(string(page), -1), "\n"))
	}
}

// The clock was an hour ahead for a moment, and one shard has kept that time. Transactions and changes of partitioned
// streams go on in both directions, and the other shard keeps the right time.
func TestTransactionsAfterTheClockWasSetBack(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	n := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Args: []string{"--enable-debug", "--ballast=0"}}).Nodes[0]
	cluster.MustPlay(t, n, "p", `XADD b * f v
		DEBUG CLOCK-OFFSET 3600000
		XADD a * f v
		DEBUG CLOCK-OFFSET 0
		SET lock{b} v EX 600
		MULTI
		XADD a * f v
		XADD b * f v
		EXEC
		MULTI
		XADD b * f v
		XADD a * f v
		EXEC
		XLEN b => 3
		XPART CREATE KEY 2 BY k
		XGROUP CREATE KEY workers 0
		XGROUP CFGSET KEY workers MAX-PENDING 10
		XPART SCALE KEY 4
		TTL lock{b} => [56]\d\d`)
}

// While one shard is an hour ahead, a backup and an archive hold the newest writes of all shards, and no key has expired in them.
func TestBackupsAfterTheClockWasSetBack(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Args: []string{"--enable-debug", "--ballast=0"}})
	n, repo := c.Nodes[0], filepath.Join(t.TempDir(), "repo")
	cluster.MustExec(t, 0, "backup", "init", repo)
	cluster.MustPlay(t, n, "", `XADD b * f v
		DEBUG CLOCK-OFFSET 3600000
		XADD a * f v
		DEBUG CLOCK-OFFSET 0
		SET lock{b} v EX 600`)
	stop := cluster.Background(t, c.Binary(), "backup", "archive", repo, cluster.AddrFlag(c), "--every=200ms")
	cluster.Eventually(t, "the archive has its backup", func() bool {
		return strings.Contains(cluster.MustExec(t, 0, "backup", "list", repo, "-o", "json"), `"time"`)
	})
	cluster.MustPlay(t, n, "", "MULTI\nXADD a * f joint\nXADD b * f joint\nEXEC\nXADD a * f last\nXADD b * f last")
	exported := func(args ...string) string {
		file := filepath.Join(t.TempDir(), "out.jsonl")
		cluster.MustExec(t, 0, append([]string{"export", file, "--from-backup", repo}, args...)...)
		lines, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(lines)
	}
	cluster.Eventually(t, "the archive has all writes", func() bool {
		text := exported()
		if strings.Count(text, `"joint"`) == 1 || !strings.Contains(text, "lock{b}") {
			t.Fatalf("the moment has half a transaction, or lacks the lock:\n%s", text)
		}
		return strings.Count(text, `"last"`) == 2
	})
	between := time.Now()
	time.Sleep(300 * time.Millisecond) // the archive learns the time from a reply of the node, so it may be a little behind
	cluster.MustPlay(t, n, "", "SET later{a} v")
	cluster.Eventually(t, "the archive has the later write", func() bool { return strings.Contains(exported(), "later{a}") })
	stop()
	if text := exported("--at", fmt.Sprint(between.UnixMilli())); strings.Count(text, `"last"`) != 2 || strings.Contains(text, "later{a}") {
		t.Errorf("at a time of the clocks, the archive has:\n%s", text)
	}
	cluster.MustExec(t, 10, "backup", "list", repo, "--max-age=1ms")
	restored := restoredAhead(t, c)
	for _, node := range []*cluster.Node{n, restored} {
		cluster.MustPlay(t, node, "", "XLEN a => 3\nXLEN b => 3\nTTL lock{b} => [56]\\d\\d")
	}
}
