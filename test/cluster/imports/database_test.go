package imports

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"millrace/test/cluster"
)

// wantIn runs lines of the form "command => reply" in a database of the target.
func (r *importRig) wantIn(database int, lines string) {
	r.t.Helper()
	other := *r
	other.target = onDatabase(r.t, r.target, database)
	other.wantReplies(lines)
}

// TestImportAllDatabases takes three databases from Redis in each way, and then through both kinds of export.
func TestImportAllDatabases(t *testing.T) {
	r := newImportRig(t)
	dir := t.TempDir()
	source, from := startRedis(t, dir, "--databases", "20")
	cluster.MustSend(t, source, "SET", "k", "zero")
	cluster.MustSend(t, onDatabase(t, source, 1), "SET", "k", "one", "EX", 3600)
	cluster.MustSend(t, onDatabase(t, source, 15), "RPUSH", "k", "a", "b")
	cluster.MustSend(t, onDatabase(t, source, 15), "XADD", "s", "1-0", "f", "v")
	cluster.MustSend(t, source, "SAVE")
	arrived := func() {
		t.Helper()
		r.wantIn(0, "DBSIZE => 1\nGET k => zero")
		r.wantIn(1, "DBSIZE => 1\nGET k => one")
		r.wantIn(15, "DBSIZE => 2\nLRANGE k 0 -1 => a,b\nXLEN s => 1")
		r.run(0, `equal +4 `, "verify", from, "--all-databases")
	}
	for _, way := range [][]string{{from}, {from, "--scan"}, {"--from=rdb:" + dir + "/dump.rdb"}} {
		cluster.MustSend(t, r.target, "FLUSHALL")
		r.run(0, `keys +4 `, append(way, "--all-databases")...)
		arrived()
	}

	for _, file := range []string{filepath.Join(dir, "all.rdb"), filepath.Join(dir, "all.jsonl")} {
		cluster.MustExec(t, 0, "export", file, r.addr)
		cluster.MustSend(t, r.target, "FLUSHDB")
		r.run(1, "database 1: .*has keys already", "--from="+file, "--all-databases")
		r.wantIn(0, "DBSIZE => 0\nFLUSHALL => OK")
		r.run(0, `keys +4 `, "--from="+file, "--all-databases")
		arrived()
	}

	cluster.MustSend(t, onDatabase(t, r.target, 1), "SET", "k", "other")
	cluster.MustSend(t, onDatabase(t, r.target, 15), "LPOP", "k")
	r.run(12, `(?s)database 1: .*database 15: `, "verify", from, "--all-databases")

	cluster.MustSend(t, onDatabase(t, source, 17), "SET", "k", "beyond")
	r.run(10, `not imported: database 17 +1 `, from, "--all-databases", "--replace")

	// Redis refuses SAVE until its timer has noticed the end of the process that sent the import's snapshot.
	cluster.Eventually(t, "the snapshot ends", func() bool { return infoHas(t, source, "rdb_bgsave_in_progress:0") })
	cluster.MustSend(t, source, "SAVE")
	for _, way := range [][]string{{from}, {from, "--scan"}, {"--from=rdb:" + dir + "/dump.rdb"}} {
		cluster.MustSend(t, r.target, "FLUSHALL")
		way = append(way, "--all-databases")
		r.run(1, "database 17 of the source has keys", append(way, "--renumber=0=2")...)
		r.run(0, `would be copied +5 `, append(way, "--renumber=0=2,17=3", "--dry-run")...)
		r.run(0, `keys +5 `, append(way, "--renumber=0=2,17=3")...)
		r.wantIn(0, "DBSIZE => 0")
		r.wantIn(2, "GET k => zero")
		r.run(0, `equal +5 `, "verify", from, "--all-databases", "--renumber=0=2,17=3")
	}
}

// TestImportIntoADatabase follows database 3 of Redis into database 2, and lists its streams there.
func TestImportIntoADatabase(t *testing.T) {
	r := newImportRig(t)
	zero, server := startRedis(t, t.TempDir())
	source, from, whole := onDatabase(t, zero, 3), server+"/3", r.addr
	cluster.MustSend(t, r.target, "XADD", "other", "1-0", "f", "v")
	cluster.MustSend(t, source, "XADD", "orders", "1-0", "f", "v")
	r.addr, r.target = fmt.Sprintf("--addr=redis://%s/2", r.target.Options().Addr), onDatabase(t, r.target, 2)
	r.follow(from)
	r.arrives(source, "mark")
	cluster.MustSend(t, source, "RENAME", "mark", "moved")
	r.run(0, "has ended", r.cutOver(from)...)
	r.wantReplies("DBSIZE => 2\nXLEN orders => 1")
	if out := cluster.MustExec(t, 0, "export", filepath.Join(t.TempDir(), "two.jsonl"), r.addr); !regexp.MustCompile(`keys +2 `).MatchString(out) {
		t.Errorf("the export of database 2 has\n%s", out)
	}
	cluster.Eventually(t, "the census has both streams", func() bool {
		out := cluster.MustExec(t, 0, "stream", "list", whole)
		return strings.Contains(out, "{millrace-db-2}orders") && strings.Contains(out, "other")
	})
	if out := cluster.MustExec(t, 0, "stream", "list", r.addr); !strings.Contains(out, "\norders ") || strings.Contains(out, "other") {
		t.Errorf("the streams of database 2 are\n%s", out)
	}
}

// TestDatabasesAgainstMoves keeps the keys of databases, and their counts, through a split, a snapshot and a backup.
func TestDatabasesAgainstMoves(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	for _, m := range []struct {
		name string
		move func(*testing.T, *cluster.Cluster) (*cluster.Node, string)
		args []string
	}{{"snapshot", cluster.BySnapshot, []string{"--replicas=1"}}, {"backup", cluster.ByBackup, nil}} {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			source := cluster.StartSingle(t, m.args...)
			on := func(n *cluster.Node) *importRig {
				r := &importRig{t: t, target: cluster.NewClient(n.Addr.Client)}
				t.Cleanup(func() { r.target.Close() })
				return r
			}
			for db := range 3 {
				on(source.Nodes[0]).wantIn(db, fmt.Sprintf("SET k %d EX 3600 => OK\nRPUSH only%[1]d a => 1", db))
			}
			target, _ := m.move(t, source)
			for db := range 3 {
				on(target).wantIn(db, fmt.Sprintf("GET k => %d\nKEYS o* => only%[1]d\nDBSIZE => 2\nDEL k => 1\nDBSIZE => 1", db))
			}
		})
	}
}
