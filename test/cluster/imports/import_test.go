package imports

import (
	"crypto/rand"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// importRig is a node into which a test imports.
type importRig struct {
	t           *testing.T
	bin         string
	target      *redis.Client
	addr, spool string // flags
}

func newImportRig(t *testing.T) *importRig {
	sourceBinary(t)
	return newRigWithoutRedis(t)
}

// newRigWithoutRedis is newImportRig for a test that makes its own source.
func newRigWithoutRedis(t *testing.T) *importRig {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Args: []string{"--enable-flush"}})
	r := &importRig{t: t, bin: c.Binary(), target: cluster.NewClient(c.Nodes[0].Addr.Client)}
	r.addr, r.spool = "--addr="+c.Nodes[0].Addr.Client, "--spool="+t.TempDir()
	t.Cleanup(func() { r.target.Close() })
	return r
}

func (r *importRig) follow(from string) (kill func()) {
	return cluster.Background(r.t, r.bin, "import", "--follow", from, r.addr, r.spool)
}

// run runs a subcommand of import, and checks its exit code and that its output matches a pattern.
func (r *importRig) run(code int, pattern string, args ...string) {
	r.t.Helper()
	out := cluster.MustExec(r.t, code, append(append([]string{"import"}, args...), r.addr)...)
	if !regexp.MustCompile(pattern).MatchString(out) {
		r.t.Fatalf("%v: no %q in\n%s", args, pattern, out)
	}
}

// arrives waits until all writes so far have come from the source. It writes to key twice, because the first
// write may overtake earlier ones to other slots.
func (r *importRig) arrives(source *redis.Client, key string) {
	r.t.Helper()
	for range 2 {
		mark := rand.Text()
		cluster.MustSend(r.t, source, "SET", key, mark)
		cluster.Eventually(r.t, "the import follows", func() bool { return r.target.Get(r.t.Context(), key).Val() == mark })
	}
}

// cutOver returns the arguments for a cut-over, with a pause if the source has one.
func (r *importRig) cutOver(from string, more ...string) []string {
	if !oldSource(r.t) {
		more = append(more, "--pause-source=5m")
	}
	return append([]string{"cutover", from, r.spool}, more...)
}

func workTurns(t *testing.T, cl *redis.Client, turns int) {
	t.Helper()
	for i := range turns {
		if err := work(cl, i); err != nil {
			t.Fatal(err)
		}
	}
}

func infoHas(t *testing.T, cl *redis.Client, line string) bool {
	return strings.Contains(cl.Info(t.Context(), "all").Val(), "\n"+line+"\r")
}

func wantSnapshots(t *testing.T, cl *redis.Client, n int) {
	t.Helper()
	if !infoHas(t, cl, fmt.Sprint("sync_full:", n)) {
		t.Errorf("the source has not sent %d snapshots:\n%s", n, cl.Info(t.Context(), "stats").Val())
	}
}

// TestImportFailover follows over a link of 1 Mbit/s, whose address moves from a master to its replica.
func TestImportFailover(t *testing.T) {
	r := newImportRig(t)
	first, _ := startRedis(t, t.TempDir())
	host, port, _ := net.SplitHostPort(first.Options().Addr)
	second, fromReplica := startRedis(t, t.TempDir(), "--replicaof", host, port)
	fillRedis(t, first)
	link := startRelay(t, first.Options().Addr)
	link.bytesPerSecond.Store(1_000_000 / 8)
	from := "--from=redis://" + link.addr
	r.follow(from)
	r.arrives(first, "mark")
	r.run(1, "is a replica", r.cutOver(fromReplica)...)

	cluster.MustSend(t, first, "SET", "slow", cluster.Noise(100<<10))
	workTurns(t, first, 100)
	link.point("") // in the middle of a command
	workTurns(t, first, 100)
	cluster.Eventually(t, "the replica has all writes", func() bool { return second.Get(t.Context(), "count").Val() == "200" })
	cluster.MustSend(t, second, "REPLICAOF", "NO", "ONE")
	workTurns(t, second, 100)
	link.point(second.Options().Addr)
	r.arrives(second, "mark")
	link.bytesPerSecond.Store(0)
	cluster.MustSend(t, second, "PERSIST", "{a}2") // Redis 6 has sent its time to live as a duration
	r.arrives(second, "mark")
	r.run(0, "equal", "verify", from) // before the cut-over could mend anything
	r.run(0, "has ended", r.cutOver(from)...)
	wantSnapshots(t, second, 0)
}

// TestImportSparesTheSource shows that an import which cannot go on says why, and does not make the source fork again and again.
func TestImportSparesTheSource(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir(), "--repl-backlog-size", "16kb")
	cluster.MustSend(t, source, "SET", "k", cluster.Noise(1<<20))
	link := startRelay(t, source.Options().Addr)
	link.connectionBytes.Store(512 << 10)
	r.run(1, "after 3 tries.*client-output-buffer-limit", "--follow", "--from=redis://"+link.addr, r.spool)
	wantSnapshots(t, source, 3)

	kill := r.follow(from)
	r.arrives(source, "mark")
	kill()
	cluster.Eventually(t, "the source has noticed", func() bool { return infoHas(t, source, "connected_slaves:0") })
	for range 64 {
		cluster.MustSend(t, source, "SET", "k", cluster.Noise(16<<10))
	}
	r.run(1, "repl-backlog-size is too small", "--follow", from, r.spool)
	wantSnapshots(t, source, 4)
}

// TestImportResumesItsLoad lets each run of an import send a third of a snapshot. Most of that is one stream.
func TestImportResumesItsLoad(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	for i := range 1500 {
		cluster.MustSend(t, source, "XADD", "long", "*", "v", cluster.Noise(4<<10))
		cluster.MustSend(t, source, "SET", fmt.Sprint("key", i), i)
	}
	cluster.MustSend(t, source, "XGROUP", "CREATE", "long", "g", "0")
	for i := range 200 {
		cluster.MustSend(t, source, "XREADGROUP", "GROUP", "g", fmt.Sprint("c", i%3), "COUNT", 7, "STREAMS", "long", ">")
	}
	link := startRelay(t, r.target.Options().Addr)
	direct := r.addr
	r.addr = "--addr=" + link.addr
	length := int64(0)
	for range 2 {
		link.allowance.Store(2 << 20)
		kill := r.follow(from)
		cluster.Eventually(t, "the allowance is used up", func() bool { return link.allowance.Load() < 0 })
		kill()
		before := length
		if length = r.target.XLen(t.Context(), "long").Val(); length < before+100 || length == 1500 {
			t.Fatalf("%d entries after a run that began with %d", length, before)
		}
	}
	r.addr = direct
	r.follow(from)
	r.arrives(source, "mark")
	r.run(0, `equal +1,?502 `, "verify", from)
	r.run(0, "has ended", r.cutOver(from)...)
	if n := r.target.DBSize(t.Context()).Val(); n != 1502 {
		t.Errorf("%d keys with those of positions", n)
	}
}

// TestImportLargeCommands follows commands that fit into no transaction, and some that Millrace cannot take at all.
func TestImportLargeCommands(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	r.follow(from)
	r.arrives(source, "mark")
	cluster.MustSend(t, source, "SET", "text", cluster.Noise(2<<20))
	cluster.MustSend(t, source, "XADD", "s", "*", "v", cluster.Noise(2<<20))
	cluster.MustSend(t, source, "RENAME", "s", "t")
	many := []any{"MSET"}
	for i := range 10_001 {
		many = append(many, fmt.Sprint("{one}", i), fmt.Sprint("{one}", i))
	}
	cluster.MustSend(t, source, many...)
	cluster.MustSend(t, source, append([]any{"DEL"}, many[3:]...)...)
	r.arrives(source, "mark")
	r.run(0, `equal +4 `, "verify", from)

	cluster.MustSend(t, source, "SET", "text", cluster.Noise(17<<20))
	cluster.MustSend(t, source, "SADD", "set", "a")
	cluster.MustSend(t, source, "SUNIONSTORE", "t", "set")
	cluster.MustSend(t, source, "ZUNIONSTORE", "ranks", 1, "set")
	r.run(12, `missing +1 +text`, r.cutOver(from)...)
	cluster.MustSend(t, source, "SET", "mark", "the pause is over")
	r.run(10, `not compared: left out +1 +text`, r.cutOver(from, "--allow-left-out")...)
	r.wantReplies(`
		EXISTS text => 0
		SMEMBERS t => a
		ZCARD ranks => 1`)
	r.run(1, "has ended with a cut-over", r.cutOver(from)...)
}

// TestImportWithoutPSYNC imports from a server that has renamed PSYNC, as managed ones do.
func TestImportWithoutPSYNC(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir(), "--rename-command", "PSYNC", "hidden")
	fillRedis(t, source)
	for range 100 {
		cluster.MustSend(t, source, "XADD", "large", "*", "v", cluster.Noise(64<<10))
	}
	cluster.MustSend(t, source, "XGROUP", "CREATE", "large", "late", "$")
	r.run(1, "--scan works", from)
	r.run(0, `keys +8 `, from, "--scan")
	if strings.Contains(source.Info(t.Context(), "commandstats").Val(), "cmdstat_dump:calls=8,") {
		t.Error("the large stream was read with DUMP")
	}
	sameGroups := func() {
		t.Helper()
		describe := func(cl *redis.Client) string { return cl.Do(t.Context(), "XINFO", "GROUPS", "large").String() }
		if a, b := describe(source), describe(r.target); a != b && !oldSource(t) {
			t.Errorf("Redis: %s\nMillrace: %s", a, b)
		}
	}
	sameGroups()
	cluster.MustSend(t, source, "XREADGROUP", "GROUP", "g", "bob", "STREAMS", "large", "0") // changes only a count of deliveries
	r.run(0, `keys +1 +large\s+keys that were equal +7 `, from, "--scan", "--replace")
	r.run(0, `equal +8 `, "verify", from)
	sameGroups()
}

// TestImportScansLargeValues imports a hash, a set and a sorted set that are too large for DUMP, and a hash whose field expires.
func TestImportScansLargeValues(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	for i := range 600 {
		cluster.MustSend(t, source, "HSET", "hash", i, cluster.Noise(10<<10))
		cluster.MustSend(t, source, "SADD", "set", cluster.Noise(10<<10))
		cluster.MustSend(t, source, "ZADD", "zset", float64(i)/3, cluster.Noise(10<<10))
	}
	cluster.MustSend(t, source, "ZADD", "zset", "-inf", "least")
	cluster.MustSend(t, source, "EXPIRE", "hash", 3600)
	r.run(0, `keys +3 `, from, "--scan")
	r.run(0, `equal +3 `, "verify", from)
	if strings.Contains(source.Info(t.Context(), "commandstats").Val(), "cmdstat_dump:") {
		t.Error("a large value was read with DUMP")
	}
	if source.Do(t.Context(), "HEXPIRE", "hash", 3600, "FIELDS", 1, 7).Err() != nil {
		return // fields expire since Redis 7.4
	}
	cluster.MustSend(t, r.target, "DEL", "hash")
	for _, tc := range []struct {
		rule, output string
		code         int
	}{{"-hpttl", "NOPERM", 4}, {"+hpttl", `hash with field expiry +1 `, 10}} {
		cluster.MustSend(t, source, "ACL", "SETUSER", "default", tc.rule)
		r.run(tc.code, tc.output, from, "--scan", "--replace")
		if r.target.Exists(t.Context(), "hash").Val() != 0 {
			t.Errorf("with %s, a part of the hash has stayed", tc.rule)
		}
	}
}

// TestImportRedisCluster imports from two masters, of which one fails over, by the address of one node.
func TestImportRedisCluster(t *testing.T) {
	r := newImportRig(t)
	if oldSource(t) {
		t.Skip("needs Redis 7")
	}
	var nodes [3]*redis.Client
	var from string
	for i := range nodes {
		bus := cluster.MustFreePort(t)
		nodes[i], from = startRedis(t, t.TempDir(), "--cluster-enabled", "yes", "--cluster-port", bus, "--cluster-node-timeout", "5000")
		cluster.MustSend(t, nodes[i], "CLUSTER", "SET-CONFIG-EPOCH", i+1)
		if host, port, _ := net.SplitHostPort(nodes[i].Options().Addr); i > 0 {
			cluster.MustSend(t, nodes[0], "CLUSTER", "MEET", host, port, bus)
		}
	}
	low, heir, high := nodes[0], nodes[1], nodes[2] // {b} is in a low slot, and {a} in a high one
	cluster.MustSend(t, low, "CLUSTER", "ADDSLOTSRANGE", 0, 8191)
	cluster.MustSend(t, high, "CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
	cluster.Eventually(t, "a replica", func() bool {
		return heir.ClusterReplicate(t.Context(), low.ClusterMyID(t.Context()).Val()).Err() == nil
	})
	write := func(cl *redis.Client, tag string) {
		cluster.Eventually(t, "the master takes writes", func() bool { return cl.Incr(t.Context(), tag+"count").Err() == nil })
		cluster.MustSend(t, cl, "XADD", tag+"stream", "*", "f", "v")
	}
	write(low, "{b}")
	write(high, "{a}")
	kill := r.follow(from)
	r.arrives(low, "{b}mark")
	r.arrives(high, "{a}mark")
	write(low, "{b}")
	kill()
	cluster.Eventually(t, "the replica has all writes", func() bool { return low.Wait(t.Context(), 1, 0).Val() == 1 })
	r.follow(from)
	r.arrives(low, "{b}mark")
	// heir needs the vote of high. Redis repeats a lost election only after 20 s.
	cluster.Eventually(t, "heir and high know each other", func() bool {
		return strings.Contains(high.ClusterNodes(t.Context()).Val(), "slave "+low.ClusterMyID(t.Context()).Val()) &&
			strings.Contains(heir.ClusterNodes(t.Context()).Val(), "connected 8192-16383")
	})
	var asked time.Time
	cluster.Eventually(t, "a failover", func() bool {
		// Redis gives up a failover that takes longer than 5 s.
		if time.Since(asked) > 6*time.Second {
			heir.ClusterFailover(t.Context())
			asked = time.Now()
		}
		return infoHas(t, heir, "role:master") && infoHas(t, low, "role:slave")
	})
	write(heir, "{b}")
	write(high, "{a}")
	r.arrives(heir, "{b}mark")
	r.arrives(high, "{a}mark")
	cluster.Eventually(t, "all nodes know the new master", func() bool {
		return strings.Contains(high.ClusterNodes(t.Context()).Val(), "slave "+heir.ClusterMyID(t.Context()).Val())
	})
	r.run(0, `equal +6 `, "verify", from)
	r.run(0, `equal +6 `, r.cutOver(from)...)
	if n := r.target.DBSize(t.Context()).Val(); n != 6 {
		t.Errorf("%d keys with those of positions", n)
	}
}

// TestExportCountsLosses exports a stream with a property that no RDB file has.
func TestExportCountsLosses(t *testing.T) {
	r := newImportRig(t)
	cluster.MustSend(t, r.target, "XADD", "s", "IDMP", "p", "1", "*", "f", "v")
	if out := cluster.MustExec(t, 10, "export", filepath.Join(t.TempDir(), "all.rdb"), r.addr); !strings.Contains(out, "idempotent IDs") {
		t.Error(out)
	}
}
