package resources

import (
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"millrace/admin"
	"millrace/resp"
	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// The sizes that must pass with the default settings.
const (
	largeValueBytes = 16 << 20
	largeMultiBytes = 32 << 20
	largeCount      = 100_000 // commands of a MULTI, and watched keys
	defaultMemory   = 512 << 20
)

// sizeRig is a cluster with one shard, which must keep its leader and its memory until the test ends.
type sizeRig struct {
	*cluster.Cluster
	leader, other *cluster.Node
}

func startSizeRig(t *testing.T) sizeRig {
	cluster.SkipIfShort(t)
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--ballast=0", "--memory=512MiB"}})
	cluster.WaitReplicas(t, c, 3)
	terms := func() (sum uint64) {
		for _, s := range c.SettledStatus(c.Nodes[0]).Shards {
			sum += s.Term
		}
		return sum
	}
	before, leader := terms(), c.Leader(c.Nodes[0], 1)
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			peak := peakBytes(t, n.PID())
			if t.Logf("a peak of %d MiB", peak>>20); peak > defaultMemory*5/4 { // the budget leaves out the program, and memory that was just freed
				t.Errorf("a node has taken %d MiB", peak>>20)
			}
		}
		if after := terms(); after != before {
			t.Errorf("the terms went from %d to %d", before, after)
		}
	})
	return sizeRig{c, leader, cluster.Others(c, leader)[0]}
}

// eachRoute runs f with an empty database, through the leader's node and through another one.
func (g sizeRig) eachRoute(t *testing.T, f func(t *testing.T, c *admin.Conn)) {
	for i, n := range []*cluster.Node{g.leader, g.other} {
		t.Run([]string{"leader", "other"}[i], func(t *testing.T) {
			c := cluster.AdminConn(t, n)
			cluster.MustValue(t, c, "SELECT", strconv.Itoa(i+1))
			f(t, c)
		})
	}
}

// holds reports whether a reply has a string anywhere.
func holds(v resp.Value, s string) bool {
	for _, e := range v.Elems {
		if holds(e, s) {
			return true
		}
	}
	return string(v.Str) == s
}

func wantHeld(t *testing.T, c *admin.Conn, s string, words ...string) {
	t.Helper()
	if v, err := c.Do(words...); err != nil || !holds(v, s) {
		t.Errorf("%.20q lacks the value: %.100q, %v", words, v.Str, err)
	}
}

func wantCount(t *testing.T, c *admin.Conn, n int, words ...string) {
	t.Helper()
	if v, err := c.Do(words...); err != nil || max(int(v.Int), len(v.Elems)) != n {
		t.Errorf("%.20q: %d, %d elements, %v; want %d", words[:min(len(words), 4)], v.Int, len(v.Elems), err, n)
	}
}

func wantRefusal(t *testing.T, c *admin.Conn, text string, words ...string) {
	t.Helper()
	if _, err := c.Do(words...); !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("%.20q: %v, want %q", words[:min(len(words), 4)], err, text)
	}
}

// queueAll sends commands in rounds, as admin.Conn reads no reply before it has sent all. It returns the first error reply.
func queueAll(t *testing.T, c *admin.Conn, count int, command func(i int) []string) (refusal string) {
	t.Helper()
	var round [][]string
	for i := range count {
		if round = append(round, command(i)); len(round) < 1000 && i < count-1 {
			continue
		}
		replies, err := c.Pipeline(round...)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range replies {
			if v.IsErr() && refusal == "" {
				refusal = string(v.Str)
			}
		}
		round = nil
	}
	return refusal
}

func TestLargeValues(t *testing.T) {
	g, value := startSizeRig(t), string(cluster.Noise(largeValueBytes))
	g.eachRoute(t, func(t *testing.T, c *admin.Conn) {
		wantHeld(t, c, "OK", "SET", "string", value)
		wantHeld(t, c, value, "GET", "string")
		wantRefusal(t, c, "maximum allowed size", "APPEND", "string", "x")
		wantCount(t, c, len(value)/2, "APPEND", "appended", value[:len(value)/2])
		wantCount(t, c, len(value), "APPEND", "appended", value[len(value)/2:])
		wantHeld(t, c, "OK", "RESTORE", "restored", "0", string(cluster.MustValue(t, c, "DUMP", "appended").Str))
		wantCount(t, c, 1, "COPY", "restored", "copy")
		wantHeld(t, c, value, "GETDEL", "copy")
		wantCount(t, c, 1, "HSET", "hash", "field", value)
		wantHeld(t, c, value, "HGETALL", "hash")
		wantHeld(t, c, value, "EVAL", "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])", "1", "scripted", value)

		events := []string{"RPUSH", "list"}
		for i := range 2048 {
			events = append(events, value[i<<13:][:8<<10])
		}
		for _, pop := range []string{"LPOP list 2048", "BLMPOP 1 1 list LEFT COUNT 2048"} {
			wantCount(t, c, 2048, events...)
			wantHeld(t, c, events[len(events)-1], strings.Fields(pop)...)
		}
		for i := range 3 {
			wantCount(t, c, i+1, "RPUSH", "list", value)
		}
		wantHeld(t, c, value, "BLMPOP", "1", "1", "list", "LEFT", "COUNT", "3")
		wantCount(t, c, 2, "LLEN", "list") // a lease holds only one of them
		wantHeld(t, c, value, "BLMOVE", "list", "moved", "LEFT", "LEFT", "1")
		wantHeld(t, c, value, "BLPOP", "moved", "1")

		cluster.MustValue(t, c, "XGROUP", "CREATE", "stream", "g", "0", "MKSTREAM")
		wantHeld(t, c, "1-0", "XADD", "stream", "1-0", "field", value)
		wantHeld(t, c, value, "XREAD", "BLOCK", "1000", "STREAMS", "stream", "0")
		wantHeld(t, c, value, "XREADGROUP", "GROUP", "g", "c", "BLOCK", "1000", "STREAMS", "stream", ">")
		wantHeld(t, c, value, "XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream", "0")
		wantHeld(t, c, value, "XAUTOCLAIM", "stream", "g", "d", "0", "0")

		wantRefusal(t, c, "more than 17 MiB", "SET", "string", strings.Repeat(value, 10))
		wantCount(t, c, len(value), "STRLEN", "string")
	})
}

func TestLargeMessages(t *testing.T) {
	g, value := startSizeRig(t), string(cluster.Noise(largeValueBytes))
	nc, err := net.Dial("tcp", g.other.Addr.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	in := resp.NewValueReader(nc, 0)
	next := func(want string) {
		t.Helper()
		if v, err := in.ReadValue(); err != nil || !holds(v, want) {
			t.Fatalf("no message %.10q: %v", want, err)
		}
	}
	nc.Write(admin.AppendCommand(nil, "SUBSCRIBE", "news"))
	next("subscribe")
	for _, n := range g.Nodes {
		messages := []string{"before", value, "after"}
		cluster.MustPipeline(t, cluster.AdminConn(t, n), len(messages), func(i int) []string { return []string{"PUBLISH", "news", messages[i]} })
		for _, m := range messages {
			next(m)
		}
	}
}

func TestLargeTransactions(t *testing.T) {
	g := startSizeRig(t)
	value := string(cluster.Noise(largeMultiBytes/largeCount + 1))
	key := func(i int) string { return fmt.Sprintf("rq:job:%036d", i) }
	set := func(i int) []string { return []string{"HSET", key(i), "data", value} }
	watch := func(count int) []string {
		words := []string{"WATCH"}
		for i := range count {
			words = append(words, key(i))
		}
		return words
	}
	g.eachRoute(t, func(t *testing.T, c *admin.Conn) {
		cluster.MustValue(t, c, "MULTI")
		if refusal := queueAll(t, c, 10*largeCount, set); !strings.Contains(refusal, "its commands have more than 40 MiB") {
			t.Errorf("ten times the commands: %q", refusal)
		}
		wantRefusal(t, c, "EXECABORT", "EXEC")
		wantRefusal(t, c, "at most 131072 keys", watch(2*largeCount)...)
		wantRefusal(t, c, "more than 17 MiB", watch(10*largeCount)...)
		wantCount(t, c, 0, "DBSIZE")

		cluster.MustValue(t, c, watch(largeCount)...)
		cluster.MustValue(t, c, "MULTI")
		queueAll(t, c, largeCount, set)
		wantCount(t, c, largeCount, "EXEC")
		wantCount(t, c, largeCount, "DBSIZE")

		four := func(i int) []string { return []string{"WATCH", key(4 * i), key(4*i + 1), key(4*i + 2), key(4*i + 3)} }
		if refusal := queueAll(t, c, largeCount/4, four); refusal != "" {
			t.Fatal(refusal)
		}
		cluster.MustValue(t, c, "DEL", key(largeCount-1))
		cluster.MustValue(t, c, "MULTI")
		cluster.MustValue(t, c, "DEL", key(0))
		if !cluster.MustValue(t, c, "EXEC").IsNull() {
			t.Error("EXEC ran although the last watched key has changed")
		}

		large := strings.Repeat("x", largeValueBytes)
		cluster.MustValue(t, c, "MULTI")
		queueAll(t, c, largeMultiBytes/largeValueBytes, func(i int) []string { return []string{"SET", key(i), large} })
		wantCount(t, c, largeMultiBytes/largeValueBytes, "EXEC")
	})
}

// Together, these clients send more than a node's memory. They are slowed, and none is closed or refused.
func TestLargeCommandsAtOnce(t *testing.T) {
	g, value := startSizeRig(t), string(cluster.Noise(largeValueBytes))
	var clients sync.WaitGroup
	for i := range 30 {
		c, key := cluster.AdminConn(t, g.Nodes[i%3]), fmt.Sprint("key", i)
		commands := [][]string{{"SET", key, value}, {"GET", key}}
		if i%5 == 0 {
			commands = [][]string{{"MULTI"}, {"SET", key, value}, {"SET", key, value}, {"EXEC"}}
		}
		clients.Go(func() {
			for _, words := range commands {
				if _, err := c.Do(words...); err != nil {
					t.Errorf("client %d, %s: %v", i, words[0], err)
					return
				}
			}
		})
	}
	clients.Wait()
}

// The largest values pass through everything that copies data.
func TestLargeValuesAreCopied(t *testing.T) {
	cluster.SkipIfShort(t)
	value, tmp := string(cluster.Noise(largeValueBytes)), t.TempDir()
	source, b := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	n, repo := source.Nodes[0], filepath.Join(tmp, "repo")
	c := cluster.AdminConn(t, n)
	cluster.MustValue(t, c, "XADD", "cold", "1-0", "field", value)
	cluster.MustValue(t, c, "XADD", "cold", "2-0", "field", value)
	tiertest.MakeCold(t, n, "cold")
	cluster.MustValue(t, c, "XADD", "hot", "1-0", "field", value)
	cluster.MustValue(t, c, "SET", "string", value)
	cluster.MustValue(t, c, "HSET", "hash", "field", value)
	cluster.MustValue(t, c, "RPUSH", "list", value)
	wantStreams := func(t *testing.T, n *cluster.Node) {
		t.Helper()
		c := cluster.AdminConn(t, n)
		wantHeld(t, c, value, "XRANGE", "cold", "-", "+")
		wantHeld(t, c, value, "XRANGE", "hot", "-", "+")
	}
	wantAll := func(t *testing.T, n *cluster.Node) {
		t.Helper()
		wantStreams(t, n)
		c := cluster.AdminConn(t, n)
		wantHeld(t, c, value, "GET", "string")
		wantHeld(t, c, value, "HGET", "hash", "field")
		wantHeld(t, c, value, "LINDEX", "list", "0")
	}
	single := cluster.Options{Nodes: 1, Shards: 1, Args: []string{"--ballast=0"}}

	source.Kill(n)
	source.Restart(n)
	source.WaitHealthy()
	wantAll(t, n)
	c = cluster.AdminConn(t, n)
	cluster.MustValue(t, c, "XGROUP", "CREATE", "cold", "g", "0")
	for range 2 {
		wantHeld(t, c, value, "XREADGROUP", "GROUP", "g", "c", "STREAMS", "cold", ">")
	}
	t.Run("backup", func(t *testing.T) {
		dir := filepath.Join(tmp, "restored")
		cluster.MustExec(t, 0, "backup", "init", repo)
		cluster.MustExec(t, 0, "backup", "create", repo, cluster.AddrFlag(source))
		cluster.MustExec(t, 0, "backup", "restore", repo, dir, b.Flag)
		wantAll(t, cluster.StartOn(t, dir, "--ballast=0", b.Flag).Nodes[0])
	})
	for _, name := range []string{"all.rdb", "all.jsonl"} {
		t.Run(name, func(t *testing.T) {
			target, file := cluster.Start(t, single), filepath.Join(tmp, name)
			cluster.MustExec(t, 0, "export", file, cluster.AddrFlag(source), b.Flag)
			cluster.MustExec(t, 0, "import", "--from", file, cluster.AddrFlag(target))
			wantAll(t, target.Nodes[0])
		})
	}
	t.Run("scan", func(t *testing.T) {
		target := cluster.Start(t, single)
		cluster.MustExec(t, 0, "import", "--scan", "--yes", "--from=redis://"+n.Addr.Client, cluster.AddrFlag(target))
		wantAll(t, target.Nodes[0])
	})
	t.Run("mirror", func(t *testing.T) {
		target := cluster.Start(t, single)
		cluster.MustExec(t, 0, "mirror", "create", "dc", "--from", n.Addr.Client, "--yes", cluster.AddrFlag(target))
		cluster.AwaitMirrored(t, target.Nodes[0])
		wantStreams(t, target.Nodes[0])
	})
	t.Run("split and snapshots", func(t *testing.T) { // the replicas of a shard that was split off begin with a snapshot
		cluster.MustExec(t, 0, "shard", "split", "1", cluster.AddrFlag(source))
		for range 2 {
			source.Add()
		}
		cluster.WaitReplicas(t, source, 3)
		source.Kill(n)
		cluster.Eventually(t, "the others lead", func() bool { return cluster.Reply(source.Nodes[1], "EXISTS cold hot string hash list") == "5" })
		wantAll(t, source.Nodes[1])
	})
}
