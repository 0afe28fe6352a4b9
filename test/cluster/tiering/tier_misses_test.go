package tiering

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// TestTierMisses sends writes that need cold entries through a node that does not lead their shard. Each case has a stream of
// its own, with the entries 1-0 to 1024-0, so that no block is loaded yet. A block has about 64 entries.
func TestTierMisses(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, _ := tiertest.Start(t, cluster.Options{Shards: 2})
	// The tags b and a are in the shards 1 and 2.
	n := cluster.Others(c, c.Leader(c.Nodes[0], 1))[0]
	t.Run("cases", func(t *testing.T) {
		for name, run := range map[string]func(t *testing.T, n *cluster.Node, key string){
			"pipeline": missInPipeline, "overtaken": missOvertaken, "exec": missInExec, "blocked": missWhileBlocked, "shards": missOverShards,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				key := "{b}" + name
				tiertest.FillCold(t, n, key, 1024)
				cluster.WantReply(t, n, "XGROUP CREATE "+key+" workers 0", "OK")
				run(t, n, key)
			})
		}
	})
	t.Run("partitions", func(t *testing.T) { missInPartitions(t, n) })
	cluster.WantSameCopies(t, c)
}

// pipelined sends the lines of a script at once, with key for KEY. It returns the replies, with "v" for each Value in its entry.
func pipelined(t *testing.T, cl *redis.Client, key, script string) (replies []string) {
	p := cl.Pipeline()
	for line := range strings.Lines(strings.ReplaceAll(script, "KEY", key)) {
		p.Do(t.Context(), cluster.ToAny(strings.Fields(line))...)
	}
	cmds, _ := p.Exec(t.Context()) // each command has its error
	for _, cmd := range cmds {
		text := fmt.Sprint(cmd.(*redis.Cmd).Val())
		if cmd.Err() != nil {
			text = cmd.Err().Error()
		}
		for _, id := range cluster.EntryID.FindAllString(text, -1) {
			ms, _ := cluster.SplitID(id)
			text = strings.Replace(text, id+" [v "+tiertest.Value(int(ms))+"]", id+" v", 1)
		}
		replies = append(replies, strings.ReplaceAll(text, key, "KEY"))
	}
	return replies
}

func wantPipelined(t *testing.T, cl *redis.Client, key, script string, want ...string) {
	t.Helper()
	if got := pipelined(t, cl, key, script); !slices.Equal(got, want) {
		t.Fatalf("%s\n got %.200q\nwant %q", script, got, want)
	}
}

// missInPipeline checks that a connection which has missed once gets no further error, and that its commands keep their order.
func missInPipeline(t *testing.T, n *cluster.Node, key string) {
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	wantPipelined(t, cl, key, "XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY >", "map[KEY:[[1-0 v]]]")
	wantPipelined(t, cl, key, `XDEL KEY 800-0
		XADD KEY 2000-0 a b
		XRANGE KEY 799 801
		XCLAIM KEY workers bob 0 700-0 FORCE
		XADD KEY 2001-0 a b
		XGROUP SETID KEY workers 599-0
		XREADGROUP GROUP workers ann COUNT 2 STREAMS KEY >
		XACK KEY workers 600-0
		XDEL KEY 500-0 800-0 2000-0
		XTRIM KEY MINID 401
		XADD KEY 2002-0 a b
		XLEN KEY
		XPENDING KEY workers`,
		"1", "2000-0", "[[799-0 v] [801-0 v]]", "[[700-0 v]]", "2001-0", "OK", "map[KEY:[[600-0 v] [601-0 v]]]", "1", "2", "400", "2002-0",
		"624", "[3 1-0 700-0 [[ann 2] [bob 1]]]")
}

// missOvertaken checks the first miss of a connection, with a write behind it. The command is done in its place or not at all.
func missOvertaken(t *testing.T, n *cluster.Node, key string) {
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	got := pipelined(t, cl, key, "XDEL KEY 100-0\nXADD KEY 2000-0 a b\nXLEN KEY")
	if strings.HasPrefix(got[0], "TRYAGAIN") && slices.Equal(got[1:], []string{"2000-0", "1025"}) {
		wantPipelined(t, cl, key, "XDEL KEY 100-0\nXDEL KEY 700-0\nXADD KEY 2001-0 a b\nXLEN KEY", "1", "1", "2001-0", "1024")
	} else if !slices.Equal(got, []string{"1", "2000-0", "1024"}) {
		t.Fatalf("%q", got)
	}
}

func missInExec(t *testing.T, n *cluster.Node, key string) {
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	wantPipelined(t, cl, key, `MULTI
		XADD KEY 2000-0 a b
		XDEL KEY 300-0
		XRANGE KEY 600 600
		XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY >
		XLEN KEY
		EXEC`, "OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "[2000-0 1 [[600-0 v]] map[KEY:[[1-0 v]]] 1024]")
	wantPipelined(t, cl, key, "MULTI\nXRANGE KEY 800 800\nXRANGE KEY 200 200\nEXEC", "OK", "QUEUED", "QUEUED", "[[[800-0 v]] [[200-0 v]]]")
}

// missWhileBlocked checks a blocking call that misses at once.
func missWhileBlocked(t *testing.T, n *cluster.Node, key string) {
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	wantPipelined(t, cl, key, "XGROUP SETID KEY workers 799-0\nXREADGROUP GROUP workers ann COUNT 1 BLOCK 0 STREAMS KEY >\nXGROUP SETID KEY workers $",
		"OK", "map[KEY:[[800-0 v]]]", "OK")
}

// missOverShards checks transactions over two shards, in which one shard misses, and then both.
func missOverShards(t *testing.T, n *cluster.Node, key string) {
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	tiertest.FillCold(t, n, "{a}other", 1024)
	wantPipelined(t, cl, key, "MULTI\nXADD {a}other 2000-0 a b\nXDEL KEY 300-0\nEXEC", "OK", "QUEUED", "QUEUED", "[2000-0 1]")
	wantPipelined(t, cl, key, "MULTI\nXDEL {a}other 100-0\nXDEL KEY 100-0 700-0\nEXEC", "OK", "QUEUED", "QUEUED", "[1 2]")
	wantPipelined(t, cl, key, "XLEN {a}other\nXLEN KEY\nXRANGE KEY 299 301", "1024", "1021", "[[299-0 v] [301-0 v]]")
}

// missInPartitions reads a stream whose four partitions have cold entries, by XRANGE, by a group and by an ordered group.
func missInPartitions(t *testing.T, n *cluster.Node) {
	const total = 2048
	cl, ctx := cluster.NewClient(n.Addr.Client), t.Context()
	defer cl.Close()
	cluster.MustPlay(t, n, "parts", `XPART CREATE KEY 4 BY k
		XGROUP CREATE KEY plain 0
		XGROUP CREATE KEY ordered 0 ORDERED k
		XCFGSET KEY LOCAL-MAXBYTES 1mb`)
	for first := 0; first < total; first += 128 {
		p := cl.Pipeline()
		for i := first; i < first+128; i++ {
			p.Do(ctx, "XADD", "parts", "*", "k", i%256, "i", i, "v", tiertest.Value(i))
		}
		if _, err := p.Exec(ctx); err != nil {
			t.Fatal(err)
		}
	}
	cluster.Eventually(t, "half of the entries are cold", func() bool { return tiertest.PolicyNumber(n, "parts", "cold-entries") >= total/2 })
	for _, group := range []string{"", "plain", "ordered"} {
		seen, after := make([]int, 256), "0-0" // seen counts the entries of each key
		for count := 0; count < total; {
			var page []redis.XMessage
			var err error
			if group == "" {
				page, err = cl.XRangeN(ctx, "parts", "("+after, "+", 200).Result()
			} else if page, err = pageOf(cl.XReadGroup(ctx, &redis.XReadGroupArgs{
				Group: group, Consumer: "ann", Streams: []string{"parts", ">"}, Count: 200, Block: 5 * time.Second,
			})); len(page) > 0 {
				err = cl.XAck(ctx, "parts", group, messageIDs(page)...).Err()
			}
			if err != nil || len(page) == 0 {
				t.Fatalf("group %q, after %d entries: %v", group, count, err)
			}
			for _, m := range page {
				i, _ := strconv.Atoi(fmt.Sprint(m.Values["i"]))
				if i/256 != seen[i%256] || m.Values["v"] != tiertest.Value(i) {
					t.Fatalf("group %q: entry %d is repeated, out of order or changed", group, i)
				}
				seen[i%256]++
				count, after = count+1, m.ID
			}
		}
	}
}
