package features

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestExportOfPartitions follows groups through both kinds of export, and lets an ordinary stream meet a partitioned one.
func TestExportOfPartitions(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	server, f := cluster.StartSingle(t), feature{name: "s"}
	c, file := cluster.AdminConn(t, server.Nodes[0]), filepath.Join(t.TempDir(), "all.jsonl")
	run := func(key, script string) {
		t.Helper()
		if err := f.run(t, c, key, script); err != nil {
			t.Fatal(err)
		}
	}
	run("s", `XPART CREATE KEY 4 BY k
		XGROUP CREATE KEY behind 0
		XADD KEY * k a n 1
		XREADGROUP GROUP behind ann NOACK STREAMS KEY >
		XRANGE KEY - +
		XADD KEY * k d n 2
		XREADGROUP GROUP behind ann STREAMS KEY >
		XRANGE KEY - +
		XADD KEY * k a n 3
		XREADGROUP GROUP behind ann NOACK STREAMS KEY >
		XGROUP CREATE KEY done $`)
	entries := cluster.MustDo(t, c, "XRANGE", "s", "-", "+")
	for i := 1; i <= 5; i++ { // too large for RESTORE
		cluster.MustDo(t, c, "XADD", "slarge", fmt.Sprint(i), "k", "a", "pad", strings.Repeat("x", 1<<20))
	}
	run("slarge", `XGROUP CREATE KEY g 0 ORDERED k
		XREADGROUP GROUP g ann STREAMS KEY >
		XACK KEY g 1-0 => 1`)

	merged := filepath.Join(t.TempDir(), "s.rdb")
	cluster.MustExec(t, 10, "export", merged, "--match=s", cluster.AddrFlag(server))
	cluster.MustExec(t, 0, "export", file, "--match=s*", cluster.AddrFlag(server))
	if text, err := os.ReadFile(file); err != nil || strings.Contains(string(text), "{p") {
		t.Errorf("the export names a partition, or %v", err)
	}
	if said := cluster.MustExec(t, 1, "import", "--from", merged, "--replace", "--match=s", cluster.AddrFlag(server)); !strings.Contains(said, "delete it first") {
		t.Errorf("the import says %s", said)
	}
	run("s", `XPART INFO KEY
		XLEN KEY => 3
		DEL KEY slarge => 2`)
	cluster.MustExec(t, 0, "import", "--from", file, cluster.AddrFlag(server))
	cluster.MustExec(t, 0, "import", "verify", "--from", file, cluster.AddrFlag(server))
	run("s", `XPART INFO KEY => field,k,.*,number,3,.*
		XRANGE KEY - + => `+entries+`
		XREADGROUP GROUP behind ann STREAMS KEY > => ()
		XREADGROUP GROUP behind ann STREAMS KEY 0 => KEY,[-\d]+,k,d,n,2
		XREADGROUP GROUP done ann STREAMS KEY > => ()
		DEL KEY => 1`)
	cluster.MustExec(t, 0, "import", "--from", merged, "--match=s", cluster.AddrFlag(server))
	run("s", `XRANGE KEY - + => `+entries+`
		XINFO GROUPS KEY => name,behind,[^-]*-delivered-id,\d+-\d{1,19},.*
		XREADGROUP GROUP behind ann STREAMS KEY > => KEY,[-\d]+,k,d,n,2,[-\d]+,k,a,n,3
		XREADGROUP GROUP done ann STREAMS KEY > => ()`)
	run("slarge", `XREADGROUP GROUP g ann STREAMS KEY > => KEY,2-0,[^-]*
		XREADGROUP GROUP g ann STREAMS KEY > => ()
		XACK KEY g 2-0 => 1
		until XREADGROUP GROUP g ann STREAMS KEY > => KEY,3-0,[^-]*`)
}

// TestDryRunMeetsPartitions wants the same refusal from a dry run as from the import, for each way in which a key arrives.
func TestDryRunMeetsPartitions(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source, target, dir := cluster.StartSingle(t), cluster.StartSingle(t), t.TempDir()
	from, to := cluster.AdminConn(t, source.Nodes[0]), cluster.AdminConn(t, target.Nodes[0])
	cluster.MustDo(t, from, "SET", "text", "v")
	cluster.MustDo(t, from, "XADD", "small", "1", "k", "a")
	for i := 1; i <= 5; i++ { // too large for RESTORE
		cluster.MustDo(t, from, "XADD", "large", fmt.Sprint(i), "k", strings.Repeat("x", 1<<20))
		cluster.MustDo(t, from, "XADD", "ordered", fmt.Sprint(i), "k", "a", "pad", strings.Repeat("x", 1<<20))
	}
	cluster.MustDo(t, from, "XGROUP", "CREATE", "ordered", "g", "0", "ORDERED", "k")
	cluster.MustDo(t, from, "XGROUP", "CREATE", "jobs", "g", "0", "MKSTREAM")
	cluster.MustDo(t, from, "XGROUP", "CFGSET", "jobs", "g", "DEAD-LETTER", "{jobs}:dead")
	lines, snapshot, commands := filepath.Join(dir, "all.jsonl"), filepath.Join(dir, "all.rdb"), filepath.Join(dir, "all.aof")
	cluster.MustExec(t, 0, "export", lines, cluster.AddrFlag(source))
	cluster.MustExec(t, 10, "export", snapshot, cluster.AddrFlag(source))
	if err := os.WriteFile(commands, admin.AppendCommand(nil, "XADD", "small", "1-0", "k", "a"), 0o600); err != nil {
		t.Fatal(err)
	}
	names := []string{"text", "small", "large", "ordered", "{jobs}:dead"}
	for _, name := range names {
		cluster.MustDo(t, to, "XPART", "CREATE", name, "2", "BY", "k")
	}
	refuses := func(want string, args ...string) {
		t.Helper()
		for _, mode := range []string{"--dry-run", "--dry-run=false"} {
			code, said := cluster.Exec(t, append([]string{"import", mode, "--replace", cluster.AddrFlag(target)}, args...)...)
			if code != 1 || !strings.Contains(said, want) || strings.Count(said, ": key ") != 1 {
				t.Errorf("%s %v: exit code %d\n%s", mode, args, code, said)
			}
		}
	}
	for _, name := range names[:4] {
		want := "key " + name + ": the cluster has a partitioned stream"
		refuses(want, "--match", name, "--from", lines)
		refuses(want, "--match", name, "--from", "rdb:"+snapshot)
		refuses(want, "--match", name, "--from", "redis://"+source.Nodes[0].Addr.Client, "--scan")
	}
	refuses("key small: the cluster has a partitioned stream", "--from", "aof:"+commands)
	refuses("key jobs: BUSYKEY DEAD-LETTER names a partitioned stream", "--match=jobs", "--from", lines)
	for _, name := range names {
		cluster.MustDo(t, to, "XPART", "INFO", name)
	}
	if said := cluster.MustExec(t, 0, "import", "--dry-run", "--replace", "--match=jobs", "--from", "rdb:"+snapshot, cluster.AddrFlag(target)); !strings.Contains(said, "would be copied") {
		t.Errorf("of an ordinary stream the dry run says %s", said)
	}
}

// TestVerifyOfPartitions compares a partitioned stream with its exports. Each step changes the stream, so that only a new export is equal.
func TestVerifyOfPartitions(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	server, dir := cluster.StartSingle(t), t.TempDir()
	c, before := cluster.AdminConn(t, server.Nodes[0]), ""
	for i, script := range []string{
		`XPART CREATE KEY 4 BY k
		XCFGSET KEY TRIM-MAXLEN 50
		XGROUP CREATE KEY g 0
		XGROUP CREATE KEY ordered 0 ORDERED k`,
		`XADD KEY * k a n 1
		XRANGE KEY - +
		XADD KEY * k d n 2
		XRANGE KEY - +
		XADD KEY * k a n 3
		XREADGROUP GROUP g ann STREAMS KEY >`,
		`XPENDING KEY g - + 1
		XACK KEY g ID => 1`,
		`XREADGROUP GROUP ordered ann STREAMS KEY >
		XPENDING KEY ordered - + 1
		XACK KEY ordered ID => 1`,
		`XPENDING KEY ordered - + 1
		XACK KEY ordered ID => 1`, // the third entry is parked, and none is pending
		`XCFGSET KEY TRIM-MAXLEN 100 FULL-BYTES 1000000`,
		`XPART SCALE KEY 8`,
		`XPENDING KEY g - + 1
		XDEL KEY ID => 1`,
		`XPENDING KEY g - + 1
		XACK KEY g ID => 1
		XPENDING KEY g - + 1
		XACK KEY g ID => 1
		XADD KEY * k b n 4
		XDEL KEY ID => 1`,
		`XGROUP SETID KEY g 0`,
		`XGROUP CREATE KEY late $`,
	} {
		if err := (feature{name: "s"}).run(t, c, "s", script); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, fmt.Sprint(i, ".jsonl"))
		cluster.MustExec(t, 0, "export", file, cluster.AddrFlag(server))
		if code, said := cluster.Exec(t, "import", "verify", "--from", file, cluster.AddrFlag(server)); code != 0 {
			t.Errorf("step %d differs from its export: %s", i, said)
		}
		if before != "" {
			if _, said := cluster.Exec(t, "import", "verify", "--from", before, cluster.AddrFlag(server)); !strings.Contains(said, "is different") {
				t.Errorf("step %d against the export before it: %s", i, said)
			}
		}
		before = file
	}
}
