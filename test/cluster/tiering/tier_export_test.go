package tiering

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// fillColdPartitions gives a new stream with four partitions cold entries in each, and then hot ones.
func fillColdPartitions(t *testing.T, n *cluster.Node, key string) {
	t.Helper()
	cluster.MustPlay(t, n, key, `XPART CREATE KEY 4 BY k
		XGROUP CREATE KEY workers 0`)
	addSpread(t, n, key, 400)
	cluster.MustPlay(t, n, key, `XREADGROUP GROUP workers ann COUNT 30 NOACK STREAMS KEY >`)
	tiertest.MakeCold(t, n, key)
	addSpread(t, n, key, 20)
}

// addSpread adds entries of 4 KiB, with as many values of the field k.
func addSpread(t *testing.T, n *cluster.Node, key string, count int) {
	t.Helper()
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	p := cl.Pipeline()
	for i := range count {
		p.Do(t.Context(), "XADD", key, "*", "k", i, "v", tiertest.Value(i))
	}
	if _, err := p.Exec(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// wantSameEntries checks that streams have entries, and the same ones on two nodes.
func wantSameEntries(t *testing.T, source, target *cluster.Node, keys ...string) {
	t.Helper()
	from, to := cluster.AdminConn(t, source), cluster.AdminConn(t, target)
	defer from.Close()
	defer to.Close()
	for _, key := range keys {
		if want, got := cluster.MustDo(t, from, "XRANGE", key, "-", "+"), cluster.MustDo(t, to, "XRANGE", key, "-", "+"); got != want || got == "" {
			t.Errorf("the entries of %s differ: the source has %d bytes, and the target %d", key, len(want), len(got))
		}
	}
}

// TestTierExport exports streams with cold entries in both formats, from the cluster and from a backup. The partitions
// of a stream are in other shards than its root.
func TestTierExport(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source, b := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 3})
	target, n := cluster.StartSingle(t), source.Nodes[0]
	keys := []string{"plain", "partitioned", "two"}
	tiertest.FillCold(t, n, "plain", 512)
	cluster.MustPlay(t, n, "plain", "XDEL KEY 1-0 100-0 => 2")
	fillColdPartitions(t, n, "partitioned")
	cluster.MustPlay(t, n, "two", "XPART CREATE KEY 4 BY k") // some partitions are empty, and no entry is hot
	addSpread(t, n, "two", 2)
	tiertest.MakeCold(t, n, "two")
	cluster.MustPlay(t, n, "hot", "XADD KEY 1-0 v 1")
	repo, whole := filepath.Join(t.TempDir(), "repo"), filepath.Join(t.TempDir(), "whole")
	cluster.MustExec(t, 0, "backup", "init", repo)
	cluster.MustExec(t, 0, "backup", "create", repo, "--without-cold", cluster.AddrFlag(source))
	cluster.MustExec(t, 0, "backup", "init", whole)
	cluster.MustExec(t, 0, "backup", "create", whole, cluster.AddrFlag(source))

	// eachExport calls check with the arguments of each kind of export, and the name of its file.
	eachExport := func(check func(file string, args ...string)) {
		for _, from := range []string{cluster.AddrFlag(source), "--from-backup=" + repo} {
			for _, name := range []string{"all.rdb", "all.jsonl"} {
				file := filepath.Join(t.TempDir(), name)
				check(file, "export", file, from)
			}
		}
	}
	wantFailure := func(code int, text, file string, args ...string) {
		t.Helper()
		said := cluster.MustExec(t, code, args...)
		if left, _ := os.ReadDir(filepath.Dir(file)); !strings.Contains(said, text) || len(left) > 0 {
			t.Errorf("%v leaves %v, and says %s", args, left, said)
		}
	}
	eachExport(func(file string, args ...string) {
		for _, key := range keys {
			wantFailure(1, "with --tier", file, append(args, "--match", key)...)
		}
		cluster.MustExec(t, 0, append(args, "--match=hot")...) // the other keys need no bucket then
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		code := map[string]int{".rdb": 10, ".jsonl": 0}[filepath.Ext(file)] // only JSON lines keep the partitions
		if said := cluster.MustExec(t, code, append(args, b.Flag)...); !regexp.MustCompile(`local limits are not copied +3 `).MatchString(said) {
			t.Errorf("%v says %s", args, said)
		}
		cluster.MustExec(t, 0, "import", "--from", file, cluster.AddrFlag(target))
		wantSameEntries(t, n, target.Nodes[0], keys...)
		cluster.MustPlay(t, target.Nodes[0], "plain", `XINFO STREAM KEY POLICY => .*,local-maxbytes,,local-maxage,,.*
			DEL plain partitioned two hot => 4`)
	})

	cluster.MustExec(t, 0, "import", "--scan", "--yes", "--from=redis://"+n.Addr.Client, cluster.AddrFlag(target))
	wantSameEntries(t, n, target.Nodes[0], "plain")

	for _, object := range b.Segments() { // the other partitions must not hide the loss of one
		content, file := b.Read(object), filepath.Join(t.TempDir(), "all.rdb")
		b.Remove(object)
		wantFailure(12, object, file, "export", file, "--from-backup="+repo, b.Flag)
		b.Write(object, content)
	}

	file := filepath.Join(t.TempDir(), "all.jsonl")
	cluster.MustExec(t, 0, "export", file, "--from-backup="+whole) // it needs no bucket
	cluster.MustExec(t, 0, "import", "--from", file, "--replace", cluster.AddrFlag(target))
	wantSameEntries(t, n, target.Nodes[0], keys...)
}
