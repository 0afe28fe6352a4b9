package features

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"millrace/test/cluster"
)

// A stream goes from database 2 to database 3, by a scan and by a file. Its fair group fills several pieces with one key, its dead
// letters have no tag, and its own limit is harmless only under a rule that the target lacks.
func TestLargeStreamBetweenDatabases(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source, target := cluster.StartSingle(t), cluster.StartSingle(t)
	from, to := cluster.AdminConn(t, source.Nodes[0]), cluster.AdminConn(t, target.Nodes[0])
	cluster.MustDo(t, from, "CONFIG", "SET", "stream-policies", "* TRIM-REFS ACKED")
	cluster.MustDo(t, from, "SELECT", "2")
	cluster.MustDo(t, from, "XGROUP", "CREATE", "jobs", "g", "0", "MKSTREAM", "FAIR", "tenant", "KEY-PENDING", "1500")
	cluster.MustDo(t, from, "XGROUP", "CFGSET", "jobs", "g", "DEAD-LETTER", "failed")
	var adds [][]string
	for range 3000 {
		adds = append(adds, []string{"XADD", "jobs", "*", "tenant", "a", "body", strings.Repeat("x", 1500)})
	}
	if _, err := from.Pipeline(adds...); err != nil {
		t.Fatal(err)
	}
	cluster.Eventually(t, "the key has all its places", func() bool {
		cluster.MustDo(t, from, "XREADGROUP", "GROUP", "g", "ann", "COUNT", "500", "STREAMS", "jobs", ">")
		return strings.HasPrefix(cluster.MustDo(t, from, "XPENDING", "jobs", "g"), "1500,")
	})
	cluster.MustDo(t, from, "XCFGSET", "jobs", "TRIM-MAXLEN", "0")
	check := func(db string) {
		t.Helper()
		cluster.MustDo(t, to, "SELECT", db)
		for _, question := range []string{"XLEN jobs", "XINFO GROUPS jobs", "XPENDING jobs g"} {
			if got, want := cluster.MustDo(t, to, strings.Fields(question)...), cluster.MustDo(t, from, strings.Fields(question)...); got != want {
				t.Errorf("%s answers %s, want %s", question, got, want)
			}
		}
		err := feature{}.run(t, to, "jobs", `XINFO GROUPS KEY POLICY => .*,dead-letter,failed,.*
			XINFO STREAM KEY POLICY => trim-maxlen,0,.*,trim-refs,ACKED,.*
			KEYS millrace-import:* => ()`)
		if err != nil {
			t.Error(err)
		}
	}
	cluster.MustExec(t, 0, "import", "--scan", "--yes", "--match=jobs", fmt.Sprintf("--from=redis://%s/2", source.Nodes[0].Addr.Client),
		fmt.Sprintf("--addr=redis://%s/3", target.Nodes[0].Addr.Client))
	check("3")

	file := filepath.Join(t.TempDir(), "jobs.jsonl")
	cluster.MustExec(t, 0, "export", file, "--match=jobs", cluster.AddrFlag(source))
	cluster.MustDo(t, to, "ACL", "SETUSER", "default", "-xpart")
	if said := cluster.MustExec(t, 1, "import", "--from", file, "--replace", cluster.AddrFlag(target)); !strings.Contains(said, "nothing was changed") {
		t.Errorf("without drafts, the import says %s", said)
	}
	cluster.MustDo(t, to, "ACL", "SETUSER", "default", "+xpart")
	cluster.MustExec(t, 0, "import", "--from", file, "--replace", cluster.AddrFlag(target))
	check("2")
}
