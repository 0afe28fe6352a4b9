package features

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// exportedLines returns the JSON lines of a cluster, and their file.
func exportedLines(t *testing.T, c *cluster.Cluster) (text, file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "all.jsonl")
	cluster.MustExec(t, 0, "export", file, cluster.AddrFlag(c))
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(data), file
}

// writeTemp returns a new file with a text.
func writeTemp(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "all.jsonl")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// TestImportOfLargePartitions loads partitions in which each kind of state takes several pieces, and wants the same export from the copy.
func TestImportOfLargePartitions(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source, target := cluster.StartSingle(t), cluster.Start(t, cluster.Options{Nodes: 1, Shards: 3, Args: []string{"--ballast=0"}})
	n, c := source.Nodes[0], cluster.AdminConn(t, source.Nodes[0])
	cluster.MustPlay(t, n, "s", `XPART CREATE KEY 1 BY k
		XCFGSET KEY TRIM-MAXLEN 100000 IDMP-DURATION 3600 IDMP-MAXSIZE 5000
		XGROUP CREATE KEY ordered 0 ORDERED k
		XGROUP CREATE KEY plain 0
		XGROUP CFGSET KEY plain ACK-TIMEOUT 1h BACKOFF 1h MAX-DELIVERIES 5 DEAD-LETTER {s}:dead`)
	add := func(count int, options ...string) {
		cluster.MustPipeline(t, c, count, func(i int) []string {
			return append(append([]string{"XADD", "s"}, options...), "*", "k", fmt.Sprint(i/2), "n", fmt.Sprint(i), "pad", strings.Repeat("x", 1500))
		})
	}
	add(3000, "IDMPAUTO", "till")
	cluster.MustPlay(t, n, "s", "XPART SCALE KEY 2")
	add(20, "PX", "3600000")
	cluster.MustPlay(t, n, "s", "XPART SCALE KEY 4")
	add(20)
	add(800, "DELAY", "1h")
	cluster.MustPipeline(t, c, 1400, func(i int) []string {
		return []string{"XREADGROUP", "GROUP", "ordered", fmt.Sprint("c", i), "COUNT", "1", "STREAMS", "s", ">"}
	})
	var ids []string
	for i := range 5 {
		ids = append(ids, cluster.EntryID.FindAllString(cluster.MustDo(t, c, "XREADGROUP", "GROUP", "plain", fmt.Sprint("c", i), "COUNT", "500", "STREAMS", "s", ">"), -1)...)
	}
	cluster.MustPipeline(t, c, 1200, func(i int) []string { return []string{"XNACK", "s", "plain", "FAIL", "IDS", "1", ids[2000-i]} })
	cluster.MustPlay(t, n, "s", fmt.Sprintf(`XACK KEY plain %s => 1
		XDEL KEY %s => 1
		XNACK KEY plain FATAL IDS 1 %s
		until XLEN {s}:dead => 1`, ids[7], ids[8], ids[9]))

	want, file := exportedLines(t, source)
	for kind, least := range map[string]int{`"type":"parked"`: 1001, `"release_order"`: 1001, `"waits":true`: 6, `"cuts"`: 4} {
		if got := strings.Count(want, kind); got < least {
			t.Fatalf("the export has %s only %d times", kind, got)
		}
	}
	to := cluster.AdminConn(t, target.Nodes[0])
	cluster.MustDo(t, to, "CONFIG", "SET", "stream-policies", "* TRIM-MAXLEN 1") // the stream's own limit comes first, also in a draft
	cluster.MustExec(t, 0, "import", "--dry-run", "--from", file, cluster.AddrFlag(target))
	cluster.MustExec(t, 0, "import", "--from", file, cluster.AddrFlag(target))
	cluster.MustPlay(t, target.Nodes[0], "s", "XLEN KEY => 3039")
	cluster.MustDo(t, to, "CONFIG", "SET", "stream-policies", "")
	cluster.MustExec(t, 0, "import", "--from", file, "--replace", cluster.AddrFlag(target))
	cluster.MustExec(t, 0, "import", "verify", "--from", file, cluster.AddrFlag(target))
	got, _ := exportedLines(t, target)
	gotLines := strings.Split(got, "\n")
	for i, line := range strings.Split(want, "\n") {
		if i >= len(gotLines) || line != gotLines[i] {
			t.Fatalf("line %d is\n%.300s, want\n%.300s", i+1, gotLines[min(i, len(gotLines)-1)], line)
		}
	}
	restored, _ := cluster.ByBackup(t, target) // a restore checks the stored state
	cluster.MustPlay(t, restored, "s", "DBSIZE => 2")
}

// TestImportReplacesPartitions brings a stream back over each kind of value, and lets an import fail in its last partition.
func TestImportReplacesPartitions(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	server := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Args: []string{"--ballast=0"}})
	n := server.Nodes[0]
	cluster.MustPlay(t, n, "s", `XPART CREATE KEY 2 BY k
		XGROUP CREATE KEY g 0
		XGROUP CFGSET KEY g MAX-DELIVERIES 1 DEAD-LETTER {s}:dead
		XADD KEY * k a n 1
		XREADGROUP GROUP g ann STREAMS KEY >
		XNACK KEY g FATAL IDS 1 ID
		until XLEN {s}:dead => 1
		XADD KEY DELAY 1h * k a n 2`)
	text, _ := exportedLines(t, server)
	// The delayed entry is overdue, and the clock of the source was ahead.
	text = regexp.MustCompile(`"ticket":"\d+`).ReplaceAllString(text, `"ticket":"5`)
	text = regexp.MustCompile(`"watermark":"[-\d]+`).ReplaceAllString(text, `"watermark":"9000000000000-0`)
	file := writeTemp(t, text)
	for _, step := range []struct{ before, match string }{
		{"XADD KEY * k d n 3", "*"},
		{"DEL KEY", "s"},
		{"DEL {s}:dead", "{s}:dead"}, // the stream s keeps sending letters there
		{"DEL KEY\nDEL {s}:dead\nSET KEY v\nXPART CREATE {s}:dead 3 BY other", "*"},
	} {
		cluster.MustPlay(t, n, "s", step.before)
		cluster.MustExec(t, 0, "import", "--from", file, "--replace", "--match", step.match, cluster.AddrFlag(server))
		cluster.MustPlay(t, n, "s", `until XRANGE KEY - + => \d+-1,k,a,n,1,9000000000000-1,k,a,n,2
			XLEN {s}:dead => 1
			XINFO GROUPS KEY POLICY => .*,dead-letter,\{s\}:dead,.*
			XPART SCALE {s}:dead 4 => ERR this stream takes the dead letters.*
			DBSIZE => 2`)
	}

	// Only the node notices that a ticket is of another partition.
	damaged := writeTemp(t, strings.NewReplacer(`"ticket":"5-1"`, `"ticket":"5-2"`, `"tickets":1`, `"tickets":2`).Replace(text))
	if said := cluster.MustExec(t, 1, "import", "--from", damaged, "--replace", "--match=s", cluster.AddrFlag(server)); !strings.Contains(said, "key s: partition 1") {
		t.Errorf("the import says %s", said)
	}
	lacking := writeTemp(t, regexp.MustCompile(`(?m)^.*"number":1,.*\n`).ReplaceAllString(text, ""))
	if said := cluster.MustExec(t, 1, "import", "--from", lacking, "--replace", cluster.AddrFlag(server)); !strings.Contains(said, "nothing was changed") {
		t.Errorf("the import says %s", said)
	}
	cluster.MustPlay(t, n, "s", `XLEN KEY => 2
		DBSIZE => 2
		XPART SCALE KEY 4`)
	if said := cluster.MustExec(t, 1, "import", "--from", file, "--replace", "--match={s}:dead", cluster.AddrFlag(server)); !strings.Contains(said, "delete that stream first") {
		t.Errorf("the import says %s", said)
	}
	cluster.MustPlay(t, n, "s", "XLEN {s}:dead => 1")
}

// TestImportKeepsDeadLetters lets imports fail in each way that could part a stream from its letters, and brings scaled streams back.
func TestImportKeepsDeadLetters(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	server := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Args: []string{"--ballast=0"}})
	n, c := server.Nodes[0], cluster.AdminConn(t, server.Nodes[0])
	cluster.MustPlay(t, n, "s", `XPART CREATE KEY 2 BY k
		XGROUP CREATE KEY g 0
		XGROUP CFGSET KEY g DEAD-LETTER {s}:dead
		XGROUP CREATE jobs g 0 MKSTREAM
		XGROUP CFGSET jobs g DEAD-LETTER {jobs}:dead
		SET text v`)
	text, all := exportedLines(t, server)
	fileOf := func(keys ...string) string {
		var lines []string
		for _, key := range keys {
			lines = append(lines, regexp.MustCompile(`(?m)^.*"key":"`+regexp.QuoteMeta(key)+`".*\n`).FindAllString(text, -1)...)
		}
		return writeTemp(t, strings.Join(lines, ""))
	}
	const linked = `XINFO GROUPS KEY POLICY => .*,dead-letter,\{s\}:dead,.*
		XINFO GROUPS jobs POLICY => .*,dead-letter,\{jobs\}:dead,.*`
	refuses := func(code int, want string, args ...string) {
		t.Helper()
		before, _ := exportedLines(t, server)
		for _, mode := range []string{"--dry-run", "--dry-run=false"} {
			said := cluster.MustExec(t, code, append([]string{"import", mode, "--replace", "--from", all, cluster.AddrFlag(server)}, args...)...)
			if !strings.Contains(said, want) || !strings.Contains(said, "nothing was changed") {
				t.Errorf("%s %v says %s", mode, args, said)
			}
		}
		if after, _ := exportedLines(t, server); after != before {
			t.Fatalf("%v has changed\n%s\nto\n%s", args, before, after)
		}
	}

	cluster.MustPlay(t, n, "s", "XADD jobs * k a")
	cluster.MustDo(t, c, "ACL", "SETUSER", "ann", "on", ">secret", "+@all", "~s", "~jobs", "~millrace-import:*")
	password := writeTemp(t, "secret")
	for _, key := range []string{"s", "jobs"} {
		refuses(4, "NOPERM", "--match", key, "--user=ann", "--password-file", password)
	}

	for _, file := range []string{fileOf("s", "{s}:dead"), fileOf("{s}:dead", "s")} {
		cluster.MustPlay(t, n, "s", "XPART SCALE KEY 4\nXADD KEY * k a")
		refuses(1, "no stream with the same partitions", "--match=s")
		refuses(1, "delete that stream first", "--match={s}:dead")
		cluster.MustExec(t, 0, "import", "--replace", "--dry-run", "--from", file, cluster.AddrFlag(server))
		cluster.MustExec(t, 0, "import", "--replace", "--from", file, cluster.AddrFlag(server))
		cluster.MustExec(t, 0, "import", "verify", "--replace", "--from", file, cluster.AddrFlag(server))
		cluster.MustPlay(t, n, "s", "XLEN KEY => 0\nDBSIZE => 4\n"+linked)
	}

	// The key text fails after s was replaced, and in one pipeline with jobs.
	cluster.MustPlay(t, n, "s", "XADD KEY * k a\nDEL text\nXPART CREATE text 1 BY k")
	cluster.MustExec(t, 1, "import", "--replace", "--from", fileOf("s", "text", "jobs"), cluster.AddrFlag(server))
	cluster.MustPlay(t, n, "s", "XLEN KEY => 0\nXLEN jobs => 0\n"+linked)

	cluster.MustPlay(t, n, "s", `XGROUP CFGSET KEY g DEAD-LETTER OFF
		XPART CREATE {s}:other 2 BY k
		XGROUP CREATE {s}:other g 0
		XGROUP CFGSET {s}:other g DEAD-LETTER {s}:dead`)
	refuses(1, "takes those of another stream", "--match=s")

	name := admin.Plain(admin.Field(admin.Field(cluster.MustValue(t, c, "XPART", "INFO", "s"), "partitions").Elems[1], "name"))
	cluster.MustPlay(t, n, "s", "DEL KEY {s}:other\nXADD KEY * k a\nXADD "+name+" 1-1 k a")
	refuses(1, "the name of partition 1 is taken", "--match=s")
}

// The letter of an entry from before a SCALE stays in the old partition, also in a copy. No later letter of its key could replace it.
func TestImportKnowsLateEntriesOfMovedKeys(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	server := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Args: []string{"--ballast=0"}})
	cluster.MustPlay(t, server.Nodes[0], "s", `XPART CREATE KEY 1 BY k
		XGROUP CREATE KEY g 0
		XGROUP CFGSET KEY g MAX-DELIVERIES 1 DEAD-LETTER {s}:dead
		XADD KEY * k a n 1
		XPART SCALE KEY 2
		XREADGROUP GROUP g ann STREAMS KEY >
		XNACK KEY g FATAL IDS 1 ID
		until XLEN {s}:dead => 1`)
	_, file := exportedLines(t, server)
	cluster.MustExec(t, 0, "import", "--replace", "--from", file, cluster.AddrFlag(server))
	cluster.MustPlay(t, server.Nodes[0], "s", `XCFGSET {s}:dead COMPACT k => ERR COMPACT is not possible.*
		XTRIM {s}:dead MAXLEN 0 => 1
		XCFGSET {s}:dead COMPACT k => OK`)
}
