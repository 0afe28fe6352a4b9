package imports

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

var sourceServer = flag.String("source", "", "the server from which the tests of import read; empty: REDIS86, or redis-server in PATH")

func sourceBinary(t *testing.T) string {
	bin, err := exec.LookPath(cmp.Or(*sourceServer, os.Getenv("REDIS86"), "redis-server"))
	if err != nil && *sourceServer != "" {
		t.Fatal(err)
	}
	if err != nil {
		t.Skip("no redis-server")
	}
	return bin
}

// oldSource reports whether the source is Redis 5 or 6, which lacks some commands, and cannot load an export.
func oldSource(t *testing.T) bool {
	version, _ := exec.Command(sourceBinary(t), "--version").Output()
	return regexp.MustCompile(` v=[56]\.`).Match(version)
}

// startRedis starts a source on the files in dir. It returns a client, and the flag --from.
func startRedis(t *testing.T, dir string, args ...string) (*redis.Client, string) {
	port := cluster.MustFreePort(t)
	cluster.Background(t, sourceBinary(t), append([]string{
		"--bind", "127.0.0.1", "--port", port, "--dir", dir, "--save", "", "--loglevel", "warning",
		"--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb",
	}, args...)...)
	cl := cluster.NewClient("127.0.0.1:" + port)
	t.Cleanup(func() { cl.Close() })
	cluster.Eventually(t, "Redis has loaded its files", func() bool { return cl.DBSize(t.Context()).Err() == nil })
	return cl, "--from=redis://127.0.0.1:" + port
}

// fillRedis writes small and large values of each type. The large stream has pending entries that were trimmed or deleted.
func fillRedis(t *testing.T, cl *redis.Client) {
	var large strings.Builder
	for i := 1; i <= 1200; i++ {
		fmt.Fprintf(&large, "XADD large %d-1 f %0500[1]d; HSET bighash f%[1]d %0500[1]d; ZADD bigzset %[1]d.1 %0300[1]d; SADD bigset %0500[1]d;", i)
	}
	err := cluster.RunLines(cl, "%s"+`XGROUP CREATE large g 0; XREADGROUP GROUP g ann COUNT 900 STREAMS large >; XCLAIM large g bob 0 700-1; XREADGROUP GROUP g idle STREAMS large 0;
		XTRIM large MAXLEN 1150; XDEL large 500-1 1200-1; EXPIRE large 9999; SET text v EX 9999; HSET hash a 1; ZADD zset inf a -0 b; XGROUP CREATE jobs g 0 MKSTREAM`, &large)
	if err != nil {
		t.Fatal(err)
	}
}

// work is one turn of an application. None of its commands may be lost, or done twice.
func work(cl *redis.Client, i int) error {
	return cluster.RunLines(cl, `XADD jobs MAXLEN ~ 150 * n %d; XREADGROUP GROUP g c%d COUNT 1 STREAMS jobs >; INCR count; APPEND log%[2]d x; HINCRBY hash n 1;
		ZINCRBY zset 0.1 m; XACK large g %[1]d-1; SET {a}1 %[1]d PX 999999; RENAME {a}1 {a}2; DEL {a}3 other`, i, i%3)
}

// TestMigration moves an application from Redis to three nodes while it works, and back. On the way the import is killed, its
// link is broken, and a node is killed. make migrate-demo shows its steps.
func TestMigration(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	if oldSource(t) {
		t.Skip("needs Redis 7")
	}
	source, from := startRedis(t, t.TempDir())
	fillRedis(t, source)
	c := cluster.Start(t, cluster.Options{})
	cluster.WaitReplicas(t, c, 3)
	target, addr, spool := cluster.NewClient(c.Nodes[0].Addr.Client), "--addr="+strings.Join(c.Addrs(), ","), "--spool="+t.TempDir()
	defer target.Close()
	var application sync.WaitGroup
	application.Go(func() {
		for i := 0; work(source, i) == nil; i++ { // until the source is paused
			time.Sleep(10 * time.Millisecond)
		}
	})
	follows := func() {
		count := source.Get(t.Context(), "count")
		cluster.Eventually(t, "the import follows", func() bool {
			there, _ := count.Int()
			here, _ := target.Get(t.Context(), "count").Int()
			return here > there+20
		})
	}
	for i := range 4 {
		kill := cluster.Background(t, c.Binary(), "import", "--follow", from, addr, spool)
		if follows(); i < 3 {
			kill()
		}
	}
	if err := cluster.RunLines(source, "CLIENT KILL TYPE replica; MSET x 1 y 2; XADD capped MAXLEN ~ 1 LIMIT 200 * f v; RENAME text renamed; COPY hash copied; SET text new"); err != nil {
		t.Fatal(err)
	}
	c.Kill(c.Nodes[1])
	follows()
	c.Restart(c.Nodes[1])
	c.WaitHealthy()
	if out := cluster.MustExec(t, 1, "import", "cutover", from, addr, spool); !strings.Contains(out, "still write") {
		t.Error(out)
	}
	cluster.Eventually(t, "a key differs", func() bool { return cluster.RunLines(target, "SET x wrong") == nil })
	t.Logf("cut-over:\n%s", cluster.MustExec(t, 0, "import", "cutover", "--pause-source=5m", from, addr, spool))
	t.Logf("all entries:\n%s", cluster.MustExec(t, 0, "import", "verify", from, addr))
	for _, ask := range [][]any{{"DBSIZE"}, {"XINFO", "GROUPS", "large"}, {"XINFO", "GROUPS", "jobs"}} {
		if a, b := source.Do(t.Context(), ask...).String(), target.Do(t.Context(), ask...).String(); a != b {
			t.Errorf("Redis: %s\nMillrace: %s", a, b)
		}
	}
	if info := source.Info(t.Context(), "stats").Val(); !strings.Contains(info, "sync_full:1\r") {
		t.Error("the source has sent more than one snapshot")
	}

	cluster.Eventually(t, "the application goes on", func() bool { return work(target, 0) == nil })
	cluster.MustExec(t, 12, "import", "verify", from, addr)
	source.Close()
	application.Wait()
	back := t.TempDir()
	cluster.MustExec(t, 0, "export", filepath.Join(back, "dump.rdb"), addr)
	_, from = startRedis(t, back)
	t.Logf("back in Redis:\n%s", cluster.MustExec(t, 0, "import", "verify", from, addr))
}

// TestImportSources imports the same data in each other way. Things that Millrace cannot take are counted.
func TestImportSources(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	dir := t.TempDir()
	args, aof := []string{"--appendonly", "yes", "--repl-diskless-sync", "no"}, "--from=aof:"+dir+"/appendonly.aof"
	if !oldSource(t) {
		args, aof = append(args, "--aof-timestamp-enabled", "yes"), "--from=aof:"+dir+"/appendonlydir"
	}
	source, from := startRedis(t, dir, args...)
	fillRedis(t, source)
	if err := errors.Join(work(source, 1), cluster.RunLines(source, "MULTI; SET slides v PX 20; PEXPIRE slides 9999999; EXEC; RPUSH list a; SADD set a; SADD ints 1; SELECT 1; SET text other; SELECT 0; SAVE")); err != nil {
		t.Fatal(err)
	}
	n := cluster.Start(t, cluster.Options{Nodes: 1, Args: []string{"--enable-flush"}}).Nodes[0]
	addr := "--addr=" + n.Addr.Client
	for _, way := range [][]string{{from}, {from, "--scan"}, {"--from=rdb:" + dir + "/dump.rdb"}, {aof}} {
		if _, err := cluster.AdminConn(t, n).Do("FLUSHALL"); err != nil {
			t.Fatal(err)
		}
		if out := cluster.MustExec(t, 10, append([]string{"import", addr}, way...)...); !regexp.MustCompile(`left out: .*other databases`).MatchString(out) || strings.Contains(out, "refused") {
			t.Errorf("%v: %s", way, out)
		}
		cluster.MustExec(t, 0, "import", "verify", from, addr)
	}
	cluster.MustExec(t, 10, "import", aof, addr, "--replace") // INCR and APPEND do not add to the values of the run before
	cluster.MustExec(t, 0, "import", "verify", from, addr)
	cluster.MustExec(t, 1, "import", from, addr) // the keys are there
	cluster.MustExec(t, 1, "import", from, addr, "--replace", "--strict")
	cluster.RunLines(source, "SETRANGE huge 20000000 x")
	if out := cluster.MustExec(t, 10, "import", from, addr, "--match=huge"); !strings.Contains(out, "refused") {
		t.Error(out)
	}
}
