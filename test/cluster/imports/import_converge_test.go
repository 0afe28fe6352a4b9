package imports

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// lines runs commands that are separated by semicolons, or ends the test.
func lines(t *testing.T, cl *redis.Client, format string, args ...any) {
	t.Helper()
	if err := cluster.RunLines(cl, format, args...); err != nil {
		t.Fatal(err)
	}
}

// addEntries adds n entries of some bytes to a stream. Their IDs count from firstMS.
func addEntries(t *testing.T, cl *redis.Client, key string, firstMS int64, n, bytes int) {
	t.Helper()
	p := cl.Pipeline()
	for i := range int64(n) {
		p.Do(t.Context(), "XADD", key, fmt.Sprint(firstMS+i, "-0"), "n", i, "v", cluster.Noise(bytes))
	}
	if _, err := p.Exec(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// wantLengths waits until the streams of the target have these lengths.
func (r *importRig) wantLengths(lengths map[string]int64) {
	r.t.Helper()
	for key, n := range lengths {
		cluster.Eventually(r.t, fmt.Sprint(key, " has ", n, " entries"), func() bool { return r.target.XLen(r.t.Context(), key).Val() == n })
	}
}

// wantSame checks that the source and the target answer some questions alike.
func (r *importRig) wantSame(source *redis.Client, questions ...[]any) {
	r.t.Helper()
	for _, ask := range questions {
		if a, b := source.Do(r.t.Context(), ask...).String(), r.target.Do(r.t.Context(), ask...).String(); a != b {
			r.t.Errorf("source: %s\ntarget: %s", a, b)
		}
	}
}

func daysAgoMS(days int) int64 { return time.Now().AddDate(0, 0, -days).UnixMilli() }

// TestImportScansMillrace copies from three nodes. A small and a large stream keep all their properties.
func TestImportScansMillrace(t *testing.T) {
	r := newRigWithoutRedis(t)
	c := cluster.Start(t, cluster.Options{Shards: 3})
	source, from := cluster.NewClient(c.Nodes[0].Addr.Client), "--from=redis://"+c.Nodes[0].Addr.Client
	defer source.Close()
	cluster.Eventually(t, "the source takes writes", func() bool { return cluster.RunLines(source, "SET text v; SET b 1; SET c 1; HSET hash a 1") == nil })
	for key, bytes := range map[string]int{"small": 10, "large": 64 << 10} {
		addEntries(t, source, key, 1, 80, bytes)
		lines(t, source, `XCFGSET %[1]s TRIM-MAXLEN 1000 TRIM-MAXAGE OFF COMPACT n IDMP-DURATION 5000; XADD %[1]s IDMP p 1 EX 9999 * f v; XADD %[1]s DELAY 9999999 * f v;
			XGROUP CREATE %[1]s g 0; XREADGROUP GROUP g ann COUNT 9 STREAMS %[1]s >; XNACK %[1]s g FAIL IDS 1 3-0;
			XGROUP CFGSET %[1]s g MAX-DELIVERIES 5 BACKOFF 1d,2d DEAD-LETTER {%[1]s}:dead; XFENCE %[1]s 7`, key)
	}
	if out := cluster.MustExec(t, 1, "import", "--scan", "--replace", from, "--addr="+c.Nodes[1].Addr.Client); !strings.Contains(out, "the same cluster") {
		t.Error(out)
	}
	r.run(0, `keys +6 `, from, "--scan")
	for _, key := range []string{"small", "large"} {
		r.wantSame(source, []any{"XINFO", "GROUPS", key}, []any{"XPENDING", key, "g"}, []any{"XADD", key, "*", "f", "v"})
		r.wantSame(source, []any{"XSCHED", "LIST", key}, []any{"XADD", key, "IDMP", "p", "1", "FENCE", 7, "*", "f", "v"})
	}
	r.wantSame(source, []any{"DBSIZE"})
	r.wantReplies(`
		XINFO GROUPS small POLICY => name,g,ack-timeout,,backoff,86400000,172800000,max-deliveries,5,dead-letter,{small}:dead` + strings.Repeat(",*", 20) + `
		XINFO GROUPS large POLICY => name,g,ack-timeout,,backoff,86400000,172800000,max-deliveries,5,dead-letter,{large}:dead` + strings.Repeat(",*", 20) + `
		PTTL large => -1`)
	r.run(0, `equal +6 `, "verify", from)

	lines(t, source, "XFENCE small 8")
	r.run(12, "the key small is different: .*fence", "verify", from, "--match=small")
	r.run(0, `keys +1 +small`, from, "--scan", "--replace", "--match=small")
	cluster.MustSend(t, source, "CONFIG", "SET", "stream-policies", "s* FULL-BYTES 1gb")
	cluster.Eventually(t, "the rule is in force", func() bool {
		return strings.Contains(source.Do(t.Context(), "XINFO", "STREAM", "small", "POLICY").String(), "1073741824")
	})
	r.run(10, `left out: .*stream-policies.* 1 +small`, from, "--scan", "--replace", "--match=small")

	cluster.MustSend(t, r.target, "CONFIG", "SET", "stream-policies", "small TRIM-REFS ACKED; large TRIM-REFS ACKED")
	lines(t, r.target, "DEL small large")
	r.run(10, `refused \(COMPACT cannot .* 2 `, from, "--scan", "--match=*l*")
	r.wantReplies("EXISTS small large => 0")

	addEntries(t, source, "old", 1, 3, 10)
	lines(t, source, "XCFGSET old TRIM-MAXAGE 1d; XGROUP CREATE old g 0; XREADGROUP GROUP g ann STREAMS old >")
	r.run(0, `keys +1 `, from, "--scan", "--match=old")
	lines(t, source, "XTRIM old MAXLEN 2 DELREF") // as its policy does a moment before that of the copy
	r.run(0, `equal but for .* 1 +old`, "verify", from, "--match=old")
	lines(t, source, "XDEL old 3-0")
	r.run(12, `different +1 +old`, "verify", from, "--match=old")

	addEntries(t, source, "vast", 1, 80, 64<<10)
	lines(t, source, "XADD void MAXLEN 0 * f v; XCFGSET void DELETE-EMPTY 1h")
	r.run(0, `keys +2 `, from, "--scan", "--match=v*")
	r.run(0, `equal +2 `, "verify", from, "--match=v*")
	lines(t, r.target, "DEL void") // as its policy does before that of the source
	r.run(0, `equal but for .* 1 +void`, "verify", from, "--match=void")
	lines(t, source, "XADD void * f v")
	r.run(12, `missing +1 +void`, "verify", from, "--match=void")

	cluster.MustSend(t, source, "CONFIG", "SET", "keyspace-scope", "node")
	r.run(0, `equal +3 `, "verify", from, "--match=[bct]*")
}

// TestImportKeepsOldValueUntilNewIsWhole lets the source fail in the middle of a large stream.
func TestImportKeepsOldValueUntilNewIsWhole(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	addEntries(t, source, "large", 1, 80, 64<<10)
	cluster.MustSend(t, r.target, "SET", "large", "old")
	link := startRelay(t, r.target.Options().Addr)
	link.allowance.Store(2 << 20)
	kill := cluster.Background(t, r.bin, "import", "--scan", "--replace", from, "--addr="+link.addr)
	cluster.Eventually(t, "the allowance is used up", func() bool { return link.allowance.Load() < 0 })
	kill()
	r.wantReplies("GET large => old")
	drafts := r.target.Keys(t.Context(), "millrace-import:*:draft").Val()
	if len(drafts) != 1 || r.target.TTL(t.Context(), drafts[0]).Val() <= 0 {
		t.Errorf("the drafts %q would stay for good", drafts)
	}
	r.run(0, `keys +1 `, from, "--scan", "--replace")
	r.wantReplies("XLEN large => 80\nPTTL large => -1")
}

// TestImportUnderPolicies loads small and large streams that stream-policies trims or bounds, and cuts over.
func TestImportUnderPolicies(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	cluster.MustSend(t, r.target, "CONFIG", "SET", "stream-policies",
		"age:* TRIM-MAXAGE 30d; len:* TRIM-MAXLEN 10; full:* FULL-BYTES 1kb; job:* TRIM-MAXLEN 0 TRIM-REFS ACKED")
	lengths := make(map[string]int64)
	for size, bytes := range map[string]int{"small": 50, "large": 8 << 10} {
		for kind, left := range map[string]int64{"age:": 1, "len:": 10, "full:": 101, "job:": 99} {
			key := kind + size
			addEntries(t, source, key, daysAgoMS(40), 100, bytes)
			ids := source.XRangeN(t.Context(), key, "-", "+", 3).Val()
			lines(t, source, "XADD %[1]s * f v; XGROUP CREATE %[1]s g 0; XREADGROUP GROUP g ann COUNT 50 STREAMS %[1]s >; XACK %[1]s g %s %s", key, ids[0].ID, ids[2].ID)
			lengths[key] = left
		}
	}
	lines(t, source, "XADD own 1-0 k a; XADD own 2-0 k b; XADD own 3-0 k a; XGROUP CREATE own g 0")
	r.follow(from)
	r.arrives(source, "mark")
	lines(t, r.target, "XCFGSET own COMPACT k; XGROUP CFGSET own g MAX-DELIVERIES 5")
	lengths["own"] = 2
	r.wantLengths(lengths)
	r.run(0, `equal +3 .*\s+equal but for .*stream-policies.* 7 `, "verify", from)
	if out := cluster.MustExec(t, 10, "export", filepath.Join(t.TempDir(), "dump.rdb"), "--match=age:*", r.addr); !strings.Contains(out, "retention") {
		t.Error(out)
	}

	// No policy explains these losses.
	lines(t, r.target, "XTRIM len:small MAXLEN 9; XDEL own 2-0; XTRIM job:large MAXLEN 98")
	lines(t, source, "XADD full:large * f v")
	r.arrives(source, "mark")
	r.run(12, `different +4 `, "verify", from)
	r.run(12, "the key len:small is different: it has 9 entries, and 101 .*TRIM-MAXLEN 10 from stream-policies", "verify", from, "--match=len:small")
	r.run(10, `has ended(?s:.*)keys +4 `, r.cutOver(from)...)
	lengths["full:large"]++
	r.wantLengths(lengths)
	r.wantReplies("XINFO GROUPS own POLICY => name,g,ack-timeout,,backoff,,max-deliveries,5" + strings.Repeat(",*", 22))
}

// TestCutOverAfterLimitsWereRaised wants the entries back that an earlier, tighter limit has deleted.
func TestCutOverAfterLimitsWereRaised(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	limits := map[string][2]string{ // the slip, and its correction
		"emptied": {"TRIM-MAXLEN 0", "TRIM-MAXLEN 1000"},
		"by-one":  {"TRIM-MAXLEN 9", "TRIM-MAXLEN 10"},
		"bytes":   {"TRIM-MAXBYTES 2kb", "TRIM-MAXBYTES 4kb"},
		"age":     {"TRIM-MAXAGE 1d", "TRIM-MAXAGE 30d"},
		"other":   {"TRIM-MAXLEN 5", "TRIM-MAXLEN OFF FULL-BYTES 1gb"},
	}
	for key := range limits {
		addEntries(t, source, key, daysAgoMS(2), 100, 100)
	}
	r.follow(from)
	r.arrives(source, "mark")
	for key, limit := range limits {
		lines(t, r.target, "XCFGSET %s %s", key, limit[0])
		cluster.Eventually(t, key+" is trimmed", func() bool { return r.target.XLen(t.Context(), key).Val() < 30 })
	}
	r.run(0, `equal but for .* 5 `, "verify", from)
	for key, limit := range limits {
		lines(t, r.target, "XCFGSET %s %s", key, limit[1])
	}
	r.run(12, `different +5 `, "verify", from)
	r.run(0, `has ended(?s:.*)keys +5 `, r.cutOver(from)...)
	r.wantLengths(map[string]int64{"emptied": 100, "by-one": 10, "age": 100, "other": 100})
}

// TestCutOverWhileKeysExpire ends an import without a pause. The source sends a DEL for each key that expires.
func TestCutOverWhileKeysExpire(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	r.follow(from)
	r.arrives(source, "mark")
	p := source.Pipeline()
	for i := range 1000 {
		p.Set(t.Context(), fmt.Sprint("session:", i), "v", time.Duration(1+i)*10*time.Millisecond)
	}
	if _, err := p.Exec(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.arrives(source, "mark")
	r.run(0, "equal", "verify", from)
	r.run(0, "has ended", "cutover", from, r.spool)
}

// TestCutOverNamesSentinel refuses a pause that Sentinel would take for a failure.
func TestCutOverNamesSentinel(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	_, port, _ := net.SplitHostPort(source.Options().Addr)
	conf := filepath.Join(t.TempDir(), "sentinel.conf")
	if err := os.WriteFile(conf, fmt.Appendf(nil, "port %s\nbind 127.0.0.1\nsentinel monitor m 127.0.0.1 %s 1\n", cluster.MustFreePort(t), port), 0o600); err != nil {
		t.Fatal(err)
	}
	stop := cluster.Background(t, sourceBinary(t), conf, "--sentinel")
	r.follow(from)
	r.arrives(source, "mark")
	cluster.Eventually(t, "Sentinel watches", func() bool { return infoHas(t, source, "pubsub_channels:1") })
	r.run(1, "Sentinel", "cutover", from, r.spool, "--pause-source=5m")
	source.Do(t.Context(), "ACL", "SETUSER", "default", "-pubsub")
	r.run(4, "does not tell whether Sentinel", "cutover", from, r.spool, "--pause-source=5m")
	source.Do(t.Context(), "ACL", "SETUSER", "default", "+pubsub")
	r.arrives(source, "mark")
	stop()
	cluster.Eventually(t, "Sentinel has gone", func() bool { return infoHas(t, source, "pubsub_channels:0") })
	r.run(0, "has ended", r.cutOver(from)...)
}

// TestImportOfCommandsKeepsAges imports old entries from an append-only file, which has them as XADDs.
func TestImportOfCommandsKeepsAges(t *testing.T) {
	r := newRigWithoutRedis(t)
	cluster.MustSend(t, r.target, "CONFIG", "SET", "stream-policies", "* TRIM-MAXAGE 30d")
	file := filepath.Join(t.TempDir(), "appendonly.aof")
	commands := fmt.Sprintf("XADD log %d-0 f v; XADD log %d-0 f v; XADD numbered 1-0 f v", daysAgoMS(40), daysAgoMS(20))
	if err := os.WriteFile(file, encodeCommands(commands), 0o600); err != nil {
		t.Fatal(err)
	}
	cluster.MustSend(t, r.target, "XADD", "backfilled", fmt.Sprint(daysAgoMS(400), "-0"), "f", "v") // its age counts from now, and the import must leave that alone
	r.run(0, "commands", "--from=aof:"+file, "--replace", "--yes")
	r.wantLengths(map[string]int64{"log": 1, "numbered": 1, "backfilled": 1})
}
