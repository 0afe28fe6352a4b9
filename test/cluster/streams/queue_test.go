package streams

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/test/cluster"
)

// TestPromotionsSurviveTheLeader lets 100,000 entries fall due in one millisecond, and kills the leader after the first ones. All
// are added once, in the order of their tickets.
func TestPromotionsSurviveTheLeader(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	const entries, batch = 100_000, 1000
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--enable-debug"}})
	ctx, cl := t.Context(), cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	dueMS := cl.Time(ctx).Val().UnixMilli() + 3_000_000
	cluster.Eventually(t, "the entries are scheduled", func() bool {
		pipe := cl.Pipeline()
		pipe.Del(ctx, "s")
		for i := range entries {
			if pipe.Do(ctx, "XADD", "s", "AT", dueMS, "*", "n", i); i%batch == batch-1 {
				if _, err := pipe.Exec(ctx); err != nil {
					return false
				}
			}
		}
		return true
	})
	leader := c.Leader(c.Nodes[0], 1)
	for _, n := range c.Nodes {
		debug := cluster.NewClient(n.Addr.Client)
		defer debug.Close()
		if err := debug.Do(ctx, "DEBUG", "CLOCK-OFFSET", 3_600_000).Err(); err != nil {
			t.Fatal(err)
		}
	}
	cluster.Eventually(t, "the first entry is added", func() bool { return cl.Do(ctx, "XREAD", "COUNT", 1, "BLOCK", 1000, "STREAMS", "s", 0).Err() == nil })
	t.Logf("%d entries before the kill", cl.XLen(ctx, "s").Val())
	c.Kill(leader)

	other := cluster.NewClient(c.Nodes[(slices.Index(c.Nodes, leader)+1)%len(c.Nodes)].Addr.Client)
	defer other.Close()
	read, from := 0, "-"
	cluster.Eventually(t, "all entries are read", func() bool {
		for _, e := range other.XRangeN(ctx, "s", from, "+", 10*batch).Val() {
			if e.Values["n"] != fmt.Sprint(read) {
				t.Fatalf("entry %d is %v", read, e)
			}
			read, from = read+1, "("+e.ID
		}
		return read == entries && fmt.Sprint(other.Do(ctx, "XSCHED", "LIST", "s").Val()) == "[]"
	})
}

// TestTimeWakesBlockedReaders blocks on a shard without other traffic. A promotion that matches ends the wait, and so does a time-out.
func TestTimeWakesBlockedReaders(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	for _, step := range [][2]string{
		{"XGROUP CREATE s g 0 MKSTREAM", "OK"},
		{"XGROUP CFGSET s g ACK-TIMEOUT 300ms MAX-DELIVERIES 2 DEAD-LETTER {s}:dead FILTER f.k=='group'", "OK"},
		{"XADD s DELAY 100 * k miss", "@"},
		{"XADD s DELAY 700 * k reader", "@"},
		{"XREAD BLOCK 0 FILTER f.k=='reader' STREAMS s 0", "reader"},
		{"XADD s DELAY 100 * k miss", "@"},
		{"XADD s DELAY 700 * k group", "@"},
		{"XREADGROUP GROUP g a BLOCK 0 STREAMS s >", "group"},
		{"XREADGROUP GROUP g b BLOCK 0 STREAMS s >", "group"},
		{"XREAD BLOCK 0 FIELDS 2 _dead-consumer _dead-reason STREAMS {s}:dead 0", "[_dead-consumer b _dead-reason timeout]"},
	} {
		var words []any
		for word := range strings.FieldsSeq(step[0]) {
			words = append(words, word)
		}
		v, err := cl.Do(t.Context(), words...).Result()
		if got := fmt.Sprint(v); err != nil || !strings.Contains(got, step[1]) || strings.Contains(got, "miss") {
			t.Fatalf("%s answers %s, %v", step[0], got, err)
		}
	}
}
