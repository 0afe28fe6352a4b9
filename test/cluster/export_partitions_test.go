package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestExportOfPartitions follows groups through an export, and lets an import meet a partitioned stream.
func TestExportOfPartitions(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	cluster, f := featureCluster(t), feature{name: "s"}
	c, file := adminConn(t, cluster.Nodes[0]), filepath.Join(t.TempDir(), "all.jsonl")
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
	entries := mustDo(t, c, "XRANGE", "s", "-", "+")
	for i := 1; i <= 5; i++ { // too large for RESTORE
		mustDo(t, c, "XADD", "slarge", fmt.Sprint(i), "k", "a", "pad", strings.Repeat("x", 1<<20))
	}
	run("slarge", `XGROUP CREATE KEY g 0 ORDERED k
		XREADGROUP GROUP g ann STREAMS KEY >
		XACK KEY g 1-0 => 1`)

	mustExec(t, 0, "export", file, "--match=s*", addrFlag(cluster))
	if text, err := os.ReadFile(file); err != nil || strings.Contains(string(text), "{p") {
		t.Errorf("the export names a partition, or %v", err)
	}
	if said := mustExec(t, 1, "import", "--from", file, "--replace", "--match=s", addrFlag(cluster)); !strings.Contains(said, "delete it first") {
		t.Errorf("the import says %s", said)
	}
	run("s", `XPART INFO KEY
		XLEN KEY => 3
		DEL KEY slarge => 2`)
	mustExec(t, 0, "import", "--from", file, addrFlag(cluster))
	mustExec(t, 0, "import", "verify", "--from", file, addrFlag(cluster))
	run("s", `XRANGE KEY - + => `+entries+`
		XREADGROUP GROUP behind ann STREAMS KEY > => KEY,[-\d]+,k,d,n,2,[-\d]+,k,a,n,3
		XREADGROUP GROUP done ann STREAMS KEY > => ()`)
	run("slarge", `XREADGROUP GROUP g ann STREAMS KEY > => KEY,2-0,[^-]*
		XREADGROUP GROUP g ann STREAMS KEY > => ()
		XACK KEY g 2-0 => 1
		until XREADGROUP GROUP g ann STREAMS KEY > => KEY,3-0,[^-]*`)
}
