package imports

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// onDatabase returns a client of the same server for another database.
func onDatabase(t *testing.T, cl *redis.Client, database int) *redis.Client {
	other := redis.NewClient(&redis.Options{Addr: cl.Options().Addr, DB: database})
	t.Cleanup(func() { other.Close() })
	return other
}

// TestImportFollowsAReplica begins and resumes while the master has database 1 selected. A replica sends no SELECT then.
func TestImportFollowsAReplica(t *testing.T) {
	r := newImportRig(t)
	master, _ := startRedis(t, t.TempDir())
	host, port, _ := net.SplitHostPort(master.Options().Addr)
	replica, from := startRedis(t, t.TempDir(), "--replicaof", host, port)
	cluster.Eventually(t, "a replica", func() bool { return infoHas(t, replica, "master_link_status:up") })
	one := onDatabase(t, master, 1)
	cluster.MustSend(t, master, "XADD", "orders", "1-0", "item", "tea")
	cluster.MustSend(t, one, "SET", "orders", "x")
	cluster.Eventually(t, "the replica has all writes", func() bool { return one.Wait(t.Context(), 1, 0).Val() == 1 })
	kill := r.follow(from)
	cluster.Eventually(t, "the snapshot is loaded", func() bool { return r.target.XLen(t.Context(), "orders").Val() == 1 })
	cluster.MustSend(t, one, "DEL", "orders")
	r.arrives(master, "mark")
	cluster.MustSend(t, one, "SET", "orders", "y")
	kill()
	cluster.MustSend(t, one, "SET", "orders", "z")
	cluster.MustSend(t, one, "FLUSHDB")
	cluster.MustSend(t, one, "SWAPDB", 1, 2)
	r.follow(from)
	r.arrives(master, "mark")
	r.wantReplies(`XLEN orders => 1`)
}

// TestImportOtherDatabase imports database 3 in each way, beside keys of the same names in others.
func TestImportOtherDatabase(t *testing.T) {
	r := newImportRig(t)
	zero, server := startRedis(t, t.TempDir())
	three, from := onDatabase(t, zero, 3), server+"/3"
	cluster.MustSend(t, zero, "MSET", "k", "zero", "only", "zero")
	cluster.MustSend(t, onDatabase(t, zero, 7), "SET", "k", "seven")
	cluster.MustSend(t, three, "SET", "k", "three")
	cluster.MustSend(t, three, "XADD", "s", "1-0", "f", "v")
	r.run(1, "database 99 of the source: DB index is out of range", server+"/99")
	for _, way := range [][]string{{from}, {from, "--scan"}} {
		r.run(10, `(?s)keys +2 .*not imported: database 0 +2 .*not imported: database 7 +1`, way...)
		r.wantReplies("DBSIZE => 2\nGET k => three")
		r.run(0, `equal +2 `, "verify", from)
		cluster.MustSend(t, r.target, "FLUSHALL")
	}

	kill := r.follow(from)
	r.arrives(three, "mark")
	cluster.MustSend(t, zero, "DEL", "k")
	cluster.MustSend(t, zero, "MOVE", "only", 3) // the cut-over copies it
	kill()
	r.run(1, "the spool is for database 3", "--follow", server, r.spool)
	r.follow(from)
	r.arrives(three, "mark")
	r.run(1, "the spool is for database 3", r.cutOver(server)...)
	r.run(10, "has ended", r.cutOver(from)...)
	r.wantReplies("DBSIZE => 4\nGET k => three\nGET only => zero")

	_, node := startRedis(t, t.TempDir(), "--cluster-enabled", "yes", "--cluster-port", cluster.MustFreePort(t))
	r.run(1, "database 3 of the source: (SELECT is not allowed|DB index)", node+"/3", "--replace")
}

// TestImportAppendOnlyParts imports files that flush, and of which one ends in another database.
func TestImportAppendOnlyParts(t *testing.T) {
	r := newRigWithoutRedis(t)
	write := func(base string, increments ...string) (from string) {
		dir := writeDump(t, base)
		manifest := "file dump.rdb seq 1 type b\n"
		for i, commands := range increments {
			manifest += fmt.Sprintf("file %d.aof seq %[1]d type i\n", i+1)
			os.WriteFile(filepath.Join(dir, fmt.Sprint(i+1, ".aof")), encodeCommands(commands), 0o600)
		}
		os.WriteFile(filepath.Join(dir, "aof.manifest"), []byte(manifest), 0o600)
		return "--from=aof:" + dir
	}
	base := rdbFile("\xfe\x00\x00\x04base\x01v", "\xfe\x01\x00\x01n\x01v")
	r.wantReplies("SET before 1 => OK\nSET n 7 => OK")
	r.run(10, "other databases", "--replace", write(base, "SELECT 1; SET a 1; FLUSHDB", "INCR n"))
	r.wantReplies("DBSIZE => 3\nGET base => v\nGET n => 1")
	cluster.MustSend(t, r.target, "DEL", "base")
	r.run(0, `commands +\d+ +n\s*$`, "--replace", write(base, "RPUSH l a; SWAPDB 0 1; FLUSHALL; SET a 1", "SET b 1; MULTI; flushdb; INCR n; EXEC", "INCR n"))
	r.wantReplies("DBSIZE => 2\nGET before => 1\nGET n => 2")
	r.run(10, "other databases", "--replace", write(base, "SELECT 1; FLUSHALL; DEL before"))
	r.wantReplies("DBSIZE => 2\nGET before => 1")
}

// TestImportPassesOverBadKeys imports a file with an inconsistent hash, an array, and a stream whose length is wrong.
func TestImportPassesOverBadKeys(t *testing.T) {
	r := newRigWithoutRedis(t)
	keys := "\x04\x05twice\x02\x01a\x01b\x01a\x01c" + "\x1c\x05array\x01\x00\x00\x00\x01x" +
		"\x0f\x01s\x02" + rdbChunk(1, "a") + rdbChunk(2, "b") + "\x07\x02\x00\x00"
	file := func(keys string) string { return "--from=rdb:" + writeDump(t, rdbFile(keys)) + "/dump.rdb" }
	r.run(1, `key "new" of database 0.*type 99.*import from there`, file(keys+"\x63\x03new"))
	r.run(0, `keys +1 +s`, file(keys), "--match=s")
	r.run(10, `type array +1 +array\s+left out: keys that are inconsistent +1 +twice`, file(keys), "--replace")
	r.wantReplies("DBSIZE => 1\nXLEN s => 2\nXRANGE s - + => 1-0,f,a,2-0,f,b")
}

// TestImportOfAMiscountedStream imports from a server that reports 7 as the length of a stream with two entries.
func TestImportOfAMiscountedStream(t *testing.T) {
	r := newImportRig(t)
	if version, _ := exec.Command(sourceBinary(t), "--version").Output(); !regexp.MustCompile(` v=[5-7]\.`).Match(version) {
		t.Skip("later servers may refuse the file")
	}
	source, from := startRedis(t, writeDump(t, rdbFile("\x0f\x01s\x02"+rdbChunk(1, "a")+rdbChunk(2, "b")+"\x07\x02\x00\x00")))
	r.run(0, `keys +1 +s`, from, "--scan")
	r.wantReplies("XLEN s => 2\nDEL s => 1")
	r.follow(from)
	r.arrives(source, "mark")
	r.run(0, "has ended", r.cutOver(from, "--deep")...)
	r.wantReplies("XLEN s => 2")
}

// TestImportExpiringFields takes a snapshot that Valkey sends only to a replica that has stated its version.
func TestImportExpiringFields(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	cluster.MustSend(t, source, "HSET", "hash", "a", 1)
	cluster.MustSend(t, source, "SET", "k", "v")
	if source.Do(t.Context(), "HEXPIRE", "hash", 3600, "FIELDS", 1, "a").Err() != nil {
		t.Skip("fields expire since Redis 7.4 and Valkey 9")
	}
	r.run(10, `keys +1 +k\s+left out: keys of the type hash with field expiry +1 +hash`, from)
}

// withSnapshot stands before the server at addr, and sends another snapshot to replicas. It returns the flag --from.
func withSnapshot(t *testing.T, addr, snapshot string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serve := func(nc net.Conn) {
		defer nc.Close()
		first := make([]byte, 64)
		n, _ := nc.Read(first)
		if bytes.Contains(first, []byte("REPLCONF")) {
			fmt.Fprintf(nc, "+OK\r\n+OK\r\n+FULLRESYNC %s 0\r\n$%d\r\n%s", oldMasterID, len(snapshot), snapshot)
			io.Copy(io.Discard, nc)
		} else if server, err := net.Dial("tcp", addr); err == nil {
			defer server.Close()
			serving.Go(func() { io.Copy(nc, server) })
			io.Copy(server, io.MultiReader(bytes.NewReader(first[:n]), nc))
		}
	}
	serving.Go(func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			serving.Go(func() { serve(nc) })
		}
	})
	t.Cleanup(func() { l.Close(); serving.Wait() })
	return "--from=redis://" + l.Addr().String()
}

// TestImportOfAnUnknownType goes on key by key, because the keys after such a value cannot be found in a snapshot.
func TestImportOfAnUnknownType(t *testing.T) {
	r := newImportRig(t)
	source, _ := startRedis(t, t.TempDir())
	cluster.MustSend(t, source, "SET", "k", "v")
	from := withSnapshot(t, source.Options().Addr, rdbFile("\x63\x03new?", "\x00\x01k\x01v"))
	r.run(1, `key "new".*type 99.*--scan`, from, "--follow", r.spool)
	r.run(0, `keys +1 +k`, from)
}
