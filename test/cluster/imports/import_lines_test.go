package imports

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/test/cluster"
)

// largeLines returns an export with values that no RESTORE makes.
func largeLines() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	pad, later := strings.Repeat("x", 1000), time.Now().Add(24*time.Hour).UnixMilli()
	line(`{"added":5000,"fence":7,"key":"q","last_id":"5001-0","max_deleted_id":"3-0","tickets":1,"type":"stream"}`)
	line(`{"expires_ms":%d,"fields":[["b",{"base64":"/wA="}]],"id":"2-0","key":"q","type":"entry"}`, later)
	for i := 4; i < 5000; i++ {
		line(`{"fields":[["z","%s"],["a","%d"]],"id":"%[2]d-0","key":"q","type":"entry"}`, pad, i)
	}
	line(`{"entries_read":5,"group":"g","key":"q","position":"5-0","type":"group"}`)
	line(`{"consumer":"ann","group":"g","key":"q","seen_ms":1,"type":"consumer"}`)
	line(`{"consumer":"(released)","group":"g","key":"q","seen_ms":0,"type":"consumer"}`)
	for i := 1; i <= 3; i++ { // the first is trimmed, and the third deleted
		line(`{"consumer":"ann","delivered_ms":%d,"deliveries":1,"group":"g","id":"%d-0","key":"q","type":"pending"}`, time.Now().UnixMilli()-1000, i)
	}
	for i := 4; i <= 5; i++ {
		line(`{"consumer":"(released)","delivered_ms":0,"deliveries":2,"group":"g","id":"%d-0","key":"q","release_order":%d,"turn":"retry","turn_ms":%d,"type":"pending"}`, i, 6-i, later)
	}
	line(`{"group":"g","key":"q","options":{"ack-timeout":"3600000","dead-letter":"{q}:dead","max-deliveries":"3"},"type":"retry"}`)
	line(`{"key":"q","options":{"compact":"a","trim-maxlen":"9000","trim-refs":"KEEPREF"},"type":"retention"}`)
	line(`{"fields":[["a","later"]],"key":"q","ticket":"%d-1","ttl_ms":5,"type":"scheduled"}`, later)
	line(`{"at_ms":%d,"key":"q","type":"expiry"}`, later)
	for i := range 1000 {
		line(`{"field":"%d","key":"h","type":"field","value":"%s"}`, i, pad)
	}
	for i := range 1000 {
		line(`{"key":"z","member":"%d%s","score":"%[1]d.5","type":"member"}`, i, pad)
	}
	line(`{"key":"s","type":"string","value":"%s"}`, strings.Repeat("y", 4<<20))
	return b.String()
}

// TestImportOfLargeLines takes such values from a file to a cluster, from there to another one with --scan, and back to a
// file. Each import has a dry run before it.
func TestImportOfLargeLines(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, other, dir, text := cluster.StartSingle(t), cluster.StartSingle(t), t.TempDir(), largeLines()
	in, out := filepath.Join(dir, "in.jsonl"), filepath.Join(dir, "out.jsonl")
	if err := os.WriteFile(in, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	dryRun := func(target *cluster.Cluster, code int, want string, args ...string) {
		t.Helper()
		said := cluster.MustExec(t, code, append([]string{"import", "--dry-run", cluster.AddrFlag(target)}, args...)...)
		if keys := cluster.MustDo(t, cluster.AdminConn(t, target.Nodes[0]), "DBSIZE"); keys != "0" || !regexp.MustCompile(want).MatchString(said) {
			t.Errorf("%s keys after the dry run %v:\n%s", keys, args, said)
		}
	}
	dryRun(c, 0, `would be copied +4 `, "--from", in)
	cluster.MustExec(t, 0, "import", "--from", in, cluster.AddrFlag(c))
	cluster.MustExec(t, 0, "import", "verify", "--from", in, cluster.AddrFlag(c))
	dryRun(other, 0, `would be copied +4 `, "--scan", "--from=redis://"+c.Nodes[0].Addr.Client)
	dryRun(other, 1, `--scan works`, "--from=redis://"+c.Nodes[0].Addr.Client)
	cluster.MustExec(t, 0, "export", out, cluster.AddrFlag(c))
	again, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	sorted := func(s string) []string { return slices.Sorted(strings.Lines(s)) }
	got, want := sorted(regexp.MustCompile(`.*"type":"export_(begin|end)"}\n`).ReplaceAllString(string(again), "")), sorted(text)
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("\n got %.300s\nwant %.300s", got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d lines instead of %d", len(got), len(want))
	}
}

// TestDryRunOfRedis checks that a dry run makes no replica of Redis, no spool and no key.
func TestDryRunOfRedis(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	if err := cluster.RunLines(source, "XADD s 1-0 f v; SET old new; SETRANGE huge 20000000 x"); err != nil {
		t.Fatal(err)
	}
	cluster.MustSend(t, r.target, "SET", "old", "old")
	cluster.MustSend(t, r.target, "SET", "huge", "old")
	spool := filepath.Join(t.TempDir(), "spool")
	r.run(10, `(?s)keys that were refused .* +1 +huge.*would be copied +1 .*would be deleted.* 1 .*would be replaced +1 `, from, "--dry-run", "--replace", "--follow", "--spool", spool)
	r.run(1, `would be refused without --replace +1 `, from, "--dry-run")
	if _, err := os.Stat(spool); err == nil || !strings.Contains(source.Info(t.Context(), "stats").Val(), "sync_full:0") {
		t.Error("the dry run has made a spool or a replica")
	}
	if got := fmt.Sprint(r.target.MGet(t.Context(), "old", "huge").Val(), r.target.DBSize(t.Context()).Val()); got != "[old old] 2" {
		t.Errorf("the cluster has %s", got)
	}
}

// TestImportOfManyPending loads a stream that is small enough for RESTORE, but has more records than that takes.
func TestImportOfManyPending(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	const pending = 34_000
	text := fmt.Appendf(nil, `{"added":%d,"key":"q","last_id":"%[1]d-0","max_deleted_id":"0-0","type":"stream"}
{"entries_read":%[1]d,"group":"g","key":"q","position":"%[1]d-0","type":"group"}
{"consumer":"c","group":"g","key":"q","seen_ms":1,"type":"consumer"}
`, pending)
	for i := 1; i <= pending; i++ {
		text = fmt.Appendf(text, `{"consumer":"c","delivered_ms":1,"deliveries":1,"group":"g","id":"%d-0","key":"q","type":"pending"}`+"\n", i)
	}
	c, file := cluster.StartSingle(t), filepath.Join(t.TempDir(), "in.jsonl")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	cluster.MustExec(t, 0, "import", "--from", file, cluster.AddrFlag(c))
	cluster.MustExec(t, 0, "import", "verify", "--from", file, cluster.AddrFlag(c))
}
